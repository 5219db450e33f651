"""Three operators and two guests on machines that share no files, behind NAT, firewalls and a proxy.

The tests build on each other, in the order of this file.
"""

from __future__ import annotations

import json
import shlex
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from companies import FOUNDERS, MASKED, Companies, Company, lists_of
from fabric_programs import needs_fabric
from machines import Machine, machines, why_not
from operators_page import example
from task_processes import finish
from waiting import wait_for

from fabric_fl.network.directory import Home
from fabric_fl.network.supervision import Supervisor

_WHY_NOT = why_not("nft", "tcpdump", "tinyproxy")
pytestmark = [
    *needs_fabric,
    pytest.mark.skipif(bool(_WHY_NOT), reason=f"several machines were not tried: {_WHY_NOT}"),
    pytest.mark.timeout(1200),
]

HERE = Path(__file__).parent
GUESTS = ("org4", "org5")
EVERYBODY = (*FOUNDERS, *GUESTS)
MSP_IDS = [f"Org{name[-1]}MSP" for name in EVERYBODY]
PROXY = "http://proxy.example:3128"
ALL_FIVE = {"min_updates": 5, "patience_s": 120}


@pytest.fixture(scope="module")
def hosts(tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict[str, Machine]]:
    """org3, the operator of org4, is behind NAT. The guests accept no connection, and org5 reaches only a proxy."""
    names = [*(f"node.{name}.example" for name in EVERYBODY), "router.example", "proxy.example"]
    with machines(tmp_path_factory.mktemp("m"), names) as made:
        hosts = dict(zip([*EVERYBODY, "router", "proxy"], made, strict=True))
        hosts["org3"].hide_behind(hosts["router"], {7050: 7050, 7051: 7051, 7053: 7053, 443: 9443})
        hosts["org4"].close_ports()
        hosts["org5"].close_ports(only_to=hosts["proxy"])
        (hosts["proxy"].folder / "tinyproxy.conf").write_text("Port 3128\nMaxClients 500\nTimeout 600\n")
        with hosts["proxy"].start("sh", "-c", "exec tinyproxy -d -c tinyproxy.conf > proxy.log") as proxy:
            try:
                yield hosts
            finally:
                proxy.kill()


@pytest.fixture(scope="module")
def companies(hosts: dict[str, Machine]) -> Iterator[Companies]:
    """The founders have a channel, and the guests have joined it, all as the page says."""
    with ExitStack() as stack:
        made = Companies(
            {name: Company(name, hosts[name], variables={"HOME": str(hosts[name].folder)}) for name in EVERYBODY}
        )
        made["org5"].variables["https_proxy"] = PROXY
        for company in made.values():
            stack.callback(company.shell, "fabric-fl network down", check=False)
            stack.callback(company.end_jobs)
        for name in FOUNDERS:
            made[name].agree(example())
        made.carry_out("Founding by exchange")
        for name in GUESTS:
            instead = {
                "--host node.org4.example": "--guest",
                **({"org1": "org3"} if name == "org4" else {"org4": name}),
            }
            made.carry_out("Adding an organisation", **instead)
        yield made


def blobs_in(capture: Path, company: Company, *digests: str) -> list[str]:
    """Return those of a company's blobs of which a capture holds any 16 bytes of the last 48, which are numbers."""
    traffic, visible = capture.read_bytes(), []
    for digest in digests:
        numbers = (company.machine.folder / ".network" / company.name / "blobs" / digest).read_bytes()[-48:]
        pieces = [piece for at in range(33) if len(set(piece := numbers[at : at + 16])) > 8]
        assert pieces, digest
        visible += [digest] if any(piece in traffic for piece in pieces) else []
    return visible


def digests_of(company: Company, task: str) -> list[str]:
    """Return the digests of a task's models and updates."""
    models = [model["digest"] for model in company.query("models:List", task)]
    updates = [update for number in ("1", "2") for update in company.query("updates:List", task, number)]
    return [*models, *(update["reveal"]["digest"] for update in updates)]


def status_of(company: Company, url: str, msp: str | None) -> str:
    """Return the HTTP status, or the kind of error, that a caller with the certificate in an MSP folder gets."""
    return company.shell(f"python {HERE / 'store_caller.py'} {shlex.quote(url)} {msp or ''}").stdout.strip()


def test_a_guest_runs_nothing_opens_no_port_and_has_no_vote(companies: Companies) -> None:
    for name in GUESTS:
        assert companies[name].status()["processes"] == []
        assert companies[name].shell("ss --no-header --listening --tcp --udp").stdout == ""
        assert companies[name].members() == MSP_IDS[:3]
    assert companies["org1"].lists() == lists_of(2, [1, 2, 3], guests=[4, 5])
    refused = companies["org4"].shell("fabric-fl invite org9 --profile .network/org4", check=False)
    assert "guests do not decide who is a member" in refused.stderr


@pytest.mark.parametrize("port", [7052, 7054], ids=["contract", "CA"])
def test_the_contract_and_the_ca_listen_on_loopback_only(companies: Companies, port: int) -> None:
    for name in FOUNDERS:
        listening = companies[name].shell(f"ss --no-header --listening --tcp --numeric sport = {port}").stdout
        assert "127.0.0.1" in listening
        assert f"*:{port}" not in listening


def test_doctor_is_content_except_that_nat_hides_the_own_address(companies: Companies) -> None:
    said = {name: companies[name].doctor() for name in EVERYBODY}

    (warning,) = said.pop("org3")
    assert warning.startswith("warning  blob stores: your store works, but this machine cannot try its published")
    assert said == {name: [] for name in said}


def test_all_five_train_are_paid_and_audit_and_the_line_shows_no_blob(
    companies: Companies, hosts: dict[str, Machine], tmp_path: Path
) -> None:
    org1 = companies["org1"]
    for name in FOUNDERS[:2]:
        companies[name].shell("fabric-fl tokens issue Org1MSP 1000 --request-id first --profile .network/$ORG")
    with hosts["proxy"].all_traffic_captured(tmp_path / "traffic"):
        assert len(companies.train("scored", EVERYBODY, budget=1000, **ALL_FIVE)) == 1
        assert len(companies.train("masked", EVERYBODY, **MASKED, **ALL_FIVE)) == 1

    for task in ("scored", "masked"):
        assert [model["included"] for model in org1.query("models:List", task)[1:]] == [MSP_IDS, MSP_IDS]
        assert len(digests := digests_of(org1, task)) == 13
        assert blobs_in(tmp_path / "traffic", org1, *digests) == []
        assert companies["org5"].shell(f"fabric-fl audit {task} --profile .network/org5").stdout.count("identical") == 2
        for company, recomputed in ((companies["org5"], 0), (org1, 2)):  # Only a validator exports blobs.
            company.shell(f"fabric-fl audit export {task} {task}.tar --profile .network/$ORG")
            answer = json.loads(company.shell(f"fabric-fl audit verify {task}.tar --format json").stdout)
            assert answer["holds"], answer["findings"]
            assert sum(round_["identical"] is True for round_ in answer["rounds"]) == recomputed
    companies["org5"].shell("fabric-fl models export scored --out scored.npz --profile .network/org5")
    verdict = json.loads(companies["org5"].shell("fabric-fl models verify scored.npz --format json").stdout)
    assert sorted(verdict["roots"]) == MSP_IDS[:3], "a guest gets a proof, in which guests do not count"
    assert sum(org1.query("tokens:BalanceOf", guest)["balance"] for guest in MSP_IDS[3:]) > 0
    assert "CONNECT node.org2.example:7053" in (hosts["proxy"].folder / "proxy.log").read_text()
    log = companies["org3"].shell("fabric-fl network logs blobs-org3 --lines 1000").stdout
    assert f"Org1MSP 'client' from {hosts['org1'].address}: GET '/" in log


def test_two_operators_of_three_are_still_a_majority_beside_two_guests(companies: Companies) -> None:
    companies["org3"].shell("fabric-fl network down")
    try:
        companies["org5"].shell('fabric-fl participant register "Clinic 5" --profile .network/org5')
        # A release with the same number and other rules, which only `network upgrade` approves.
        other = (
            "cp -r \"$(python -c 'import fl_chaincode as c; print(c.__path__[0])')\" . && echo > fl_chaincode/new.py"
        )
        said = [
            companies[name].shell(f"mkdir lib; (cd lib; {other}); PYTHONPATH=$PWD/lib fabric-fl network upgrade").stdout
            for name in FOUNDERS[:2]
        ]
        assert "is approved by org1, and needs 1 more of org2 and org3" in said[0]
        assert "approved by org1 and org2. Not yet approved by org3" in said[1]
    finally:
        late = companies["org3"].shell("fabric-fl network up").stderr
    assert "Your peers do not endorse until you install the channel's release" in late
    assert len(companies.train("late", EVERYBODY, **ALL_FIVE)) == 1, "org3 and its guest still find every store"
    companies["org3"].shell(f"mkdir lib; (cd lib; {other}); PYTHONPATH=$PWD/lib fabric-fl network upgrade")
    wait_for(lambda: [companies[name].problem for name in EVERYBODY] == [""] * 5, 90)


def test_stores_move_during_a_task_and_nobody_else_edits_a_file(companies: Companies) -> None:
    org1, org3 = companies["org1"], companies["org3"]
    companies.create("moving", EVERYBODY, rounds=5000, horizon_rounds=5000, **ALL_FIVE)
    running = [companies[name].takes_part("moving", 2) for name in EVERYBODY]
    before = org1.shell("cat network/consortium.yaml .network/org1/participant.json").stdout

    def await_models(more: int) -> None:
        wanted = org1.query("models:Latest", "moving")["j"] + more
        wait_for(lambda: org1.query("models:Latest", "moving")["j"] >= wanted, 240)

    await_models(1)
    companies.carry_out("The store")
    org3.shell("fabric-fl network up --listen 443=9443")
    org3.shell("fabric-fl store move https://node.org3.example --profile .network/org3")
    companies["org4"].end_jobs()  # Its operator's store has moved.
    running[3] = companies["org4"].takes_part("moving", 2)
    await_models(3)
    org1.shell("fabric-fl task cancel moving --profile .network/org1")

    assert len(finish(running, 170)) == 1
    assert {tuple(model["included"]) for model in org1.query("models:List", "moving")[1:]} == {tuple(MSP_IDS)}
    assert org1.shell("cat network/consortium.yaml .network/org1/participant.json").stdout == before
    assert status_of(org1, "https://node.org2.example:7053/", None) == "ConnectionRefusedError"
    assert companies["org5"].doctor() == []


def test_a_stranger_a_revoked_certificate_and_a_dismissed_member_are_refused(companies: Companies) -> None:
    org1, org2, org4 = (companies[name] for name in ("org1", "org2", "org4"))
    url = f"https://node.org1.example:7053/{digests_of(org1, 'scored')[0]}"
    org2.shell(f"python {HERE / 'enrol_process.py'} .network/org2 ward-7 ward/msp")
    (store,) = [process["pid"] for process in org1.status()["processes"] if process["name"] == "blobs-org1"]
    assert [status_of(org2, url, "ward/msp"), status_of(org4, url, ".network/org4/msp")] == ["200", "200"]
    assert not status_of(org2, url, None).isdecimal()

    companies.carry_out("Revocation")
    wait_for(lambda: status_of(org2, url, "ward/msp") == "403", 60)
    companies.carry_out("Leaving")
    wait_for(lambda: status_of(org4, url, ".network/org4/msp") == "403", 60)

    assert org1.lists() == lists_of(2, [1, 2, 3], guests=[5])
    assert status_of(org2, url, ".network/org2/msp") == "200"
    assert store in [process["pid"] for process in org1.status()["processes"]]
    assert (
        "refused 'organizationalUnitName=client,commonName=ward-7'"
        in org1.shell("fabric-fl network logs blobs-org1").stdout
    )


def test_a_company_moves_to_another_host_and_port_behind_a_proxy(
    companies: Companies, hosts: dict[str, Machine]
) -> None:
    """org2 gets a new name and new ports, and can no longer connect to anything but the proxy."""
    for name in ("org1", "org2", "org3", "proxy"):
        with (hosts[name].folder / "hosts").open("a") as known:
            known.write(f"{hosts['org2'].address} new.org2.example\n")
    change = r"sed -i -E 's/node.org2.example:705/new.org2.example:905/' network/consortium.yaml"
    org2 = companies["org2"]
    org2.shell(change)
    allowed = f'oifname "lo" accept; ct state established accept; ip daddr {hosts["proxy"].address} accept;'
    hosts["org2"].filter(f"chain out {{ type filter hook output priority 0; policy drop; {allowed} }}")
    org2.variables["https_proxy"] = PROXY

    companies.carry_out("Moving a node")
    for name in ("org1", "org3", "org5"):
        companies[name].shell(f"{change}; fabric-fl network up")

    # Without org1's orderer, the other two have to reach each other.
    with Supervisor(Home.at(hosts["org1"].folder / ".network"))._rpc() as rpc:
        rpc.stopProcess("orderer0-org1")
    assert len(companies.train("moved", (*FOUNDERS, "org5"), min_updates=4, patience_s=120)) == 1
    companies["org1"].shell("fabric-fl network up")
    del org2.variables["https_proxy"]
    org2.shell("fabric-fl network down; fabric-fl network up")


def test_the_same_search_finds_the_blobs_of_an_http_store_and_doctor_warns(
    companies: Companies, hosts: dict[str, Machine], tmp_path: Path
) -> None:
    org1 = companies["org1"]
    refused = org1.shell("fabric-fl store move http://node.org1.example:8080 --profile .network/org1", check=False)
    assert "org5 could not upload to" in refused.stderr
    companies.carry_out("Leaving", Org4MSP="Org5MSP")
    assert org1.lists() == lists_of(2, [1, 2, 3])
    org1.shell("fabric-fl store move http://node.org1.example:8080 --profile .network/org1")
    for name in FOUNDERS[1:]:  # They follow to an unencrypted store only if they name it.
        named = r"sed -i '/ca: node.org1.example/a\    blobs: http://node.org1.example:8080' network/consortium.yaml"
        companies[name].shell(f"{named}; fabric-fl network up")
    companies["org2"].variables |= {"https_proxy": PROXY, "http_proxy": PROXY}
    with org1.serving(), hosts["proxy"].all_traffic_captured(tmp_path / "traffic"):
        assert len(companies.train("open", FOUNDERS, patience_s=120)) == 1
        warnings = org1.doctor()

    own = [
        update["reveal"]["digest"]
        for update in org1.query("updates:List", "open", "1")
        if update["update"]["participant"] == "Org1MSP"
    ]
    assert own == blobs_in(tmp_path / "traffic", org1, *own) != []
    assert any("can read Org1MSP's updates there, without being a member" in line for line in warnings)
    assert any("the store of Org1MSP is not encrypted" in line for line in warnings)


def test_a_store_whose_own_certificate_is_revoked_closes(companies: Companies) -> None:
    org1, org3 = companies["org1"], companies["org3"]
    (store,) = [record["url"] for record in org3.query("stores:List") if record["msp_id"] == "Org3MSP"]
    url = f"{store}/{digests_of(org3, 'open')[0]}"
    assert status_of(org1, url, ".network/org1/msp") == "200"

    companies.carry_out("Revocation", org2="org3", **{"ward-7": "client"})

    wait_for(lambda: status_of(org1, url, ".network/org1/msp") == "403", 60)
    assert "the store is closed" in org3.shell("fabric-fl network logs blobs-org3").stdout
