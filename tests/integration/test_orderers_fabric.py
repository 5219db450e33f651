"""Orderers come and go on Hyperledger Fabric, at sites that run no service and share no folder.

The tests build on each other, in the order of this file.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

import pytest
from companies import FOUNDERS, MASKED, OWN, Companies, Company, Folder, finish_all, lists_of
from fabric_programs import needs_fabric
from pages import ROOT, Page, Shell, activated
from waiting import wait_for

from fabric_fl.network.directory import Home
from fabric_fl.network.supervision import Supervisor

pytestmark = [*needs_fabric, pytest.mark.timeout(900)]


@pytest.fixture(scope="module")
def sites(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Companies]:
    with ExitStack() as stack:
        made = Companies()
        for name in ("org1", "org2", "org3", "org4"):
            folder = tmp_path_factory.mktemp(name)
            made[name] = Company(name, Folder(folder), variables={"HOME": str(folder)})
            stack.callback(made[name].shell, "fabric-fl network down", check=False)
            stack.callback(made[name].end_jobs)
        yield made


def admit(host: Company, newcomer: Company, *voters: Company) -> None:
    request = f"{newcomer.name}-request.fl"
    host.shell(f"fabric-fl invite {newcomer.name} --out {newcomer.name}.fl {OWN}")
    host.send(newcomer, f"{newcomer.name}.fl")
    join = f"fabric-fl join {newcomer.name}.fl --out {request}"
    newcomer.shell(f"{join} --no-wait")
    newcomer.send(host, request)
    host.shell(f"yes | fabric-fl consortium agree {request} --inside --no-wait {OWN}")
    agree = f"exec fabric-fl consortium agree {newcomer.name} --inside {OWN} < <(yes)"
    finish_all(newcomer.begin(join), *(each.begin(agree) for each in (host, *voters)))


@contextmanager
def following(*sites: Company) -> Iterator[None]:
    """Have sites follow the members' decisions, as their services would."""
    script = (
        f"while [ ! -e enough ]; do fabric-fl consortium follow --no-wait {OWN} || true; sleep 2; done 2>> follow.log"
    )
    running = [site.begin(f"rm -f enough; {script} >&2") for site in sites]
    try:
        yield
    finally:
        for site in sites:
            (site.machine.folder / "enough").touch()
        finish_all(*running)
    for site in sites:
        site.shell(f"fabric-fl consortium follow {OWN}")


def orderers(site: Company) -> list[str]:
    return sorted(each["member"] for each in json.loads(site.shell("fabric-fl orderer list --format json").stdout))


def commits(writer: Company, name: str) -> None:
    wait_for(lambda: writer.shell(f"fabric-fl participant register '{name}' {OWN}", check=False).returncode == 0, 90)


def commits_without(stopped: Company, writer: Company, name: str) -> None:
    """Check that a transaction commits while one site's orderer is stopped, so that all the others take part."""
    supervisor = Supervisor(Home.at(stopped.machine.folder / ".network"))
    supervisor.stop(f"orderer0-{stopped.name}")
    try:
        commits(writer, name)
    finally:
        supervisor.restart(f"orderer0-{stopped.name}")


def test_the_founder_starts_alone_and_is_told_that_one_orderer_is_too_few(sites: Companies) -> None:
    org1 = sites["org1"]

    said = org1.shell("fabric-fl network up --host localhost --name Org1").stdout

    assert "the channel has one orderer" in said
    assert org1.query("participants:Read", "Org1MSP")["name"] == "Org1"
    assert "holds another network" in org1.shell("fabric-fl network up --host localhost --name X", check=False).stderr
    assert "no member but org1 runs an orderer" in org1.shell("fabric-fl orderer remove", check=False).stderr
    assert "must take these over first" in org1.shell(f"fabric-fl consortium leave --yes {OWN}", check=False).stderr
    org1.shell("fabric-fl network backup alone")
    assert "with --rewind" in org1.shell("fabric-fl network restore alone", check=False).stderr
    assert "The ledger is back" in org1.shell("fabric-fl network restore alone --rewind; rm -r .network.damaged").stdout


def test_the_founder_of_two_is_restored_without_starting_a_second_chain(sites: Companies) -> None:
    org1, org2 = sites["org1"], sites["org2"]
    admit(org1, org2)
    assert orderers(org1) == orderers(org2) == ["org1", "org2"]
    assert org2.lists() == lists_of(2, [1, 2])
    assert org2.doctor() == ["warning  members: the channel has two orderers: it stops when either fails"]
    assert "peer0-org2 has newer blocks" in org1.shell("fabric-fl network restore alone --rewind", check=False).stderr
    org1.shell("fabric-fl network backup backup")
    org2.shell(f"fabric-fl participant register 'After the backup' {OWN}")
    org1.shell("fabric-fl network down; rm -r .network network")

    org1.shell("fabric-fl network restore backup")

    assert org1.query("participants:Read", "Org2MSP")["name"] == "After the backup"
    org1.shell(f"fabric-fl participant register 'Restored' {OWN}")
    wait_for(lambda: org2.query("participants:Read", "Org1MSP")["name"] == "Restored", 30)


def test_a_backup_from_before_a_newcomer_follows_the_ledger_and_rejoins(sites: Companies) -> None:
    org1, org2, org3 = (sites[name] for name in ("org1", "org2", "org3"))
    admit(org1, org3, org2)
    org1.shell("fabric-fl network down")

    with following(org2, org3):
        said = org1.shell("fabric-fl network restore backup").stderr

    assert "is now .network.damaged" in said
    assert orderers(org1) == ["org1", "org2", "org3"]
    assert org1.lists() == lists_of(2, [1, 2, 3])
    assert org1.doctor() == []
    commits_without(org2, org1, "Restored again")


def test_up_and_status_fail_while_a_copied_orderer_crashes_and_rejoin_cures_it(sites: Companies) -> None:
    org1, org2, org3 = (sites[name] for name in ("org1", "org2", "org3"))
    org3.shell("fabric-fl network down; cp -a .network copy")
    # Wait until another orderer is the Raft leader. The outdated copy crashes only if the leader knows that it had
    # more blocks, and a newly elected leader would not.
    commits(org1, "Another leads")
    org3.shell("fabric-fl network up")
    org3.shell(f"fabric-fl participant register 'After the copy' {OWN}")
    org3.shell("fabric-fl network down; rm -r .network; mv copy .network")

    up = org3.shell("fabric-fl network up", check=False)

    assert (up.returncode, "orderer0-org3" in up.stderr, "fabric-fl orderer rejoin" in up.stderr) == (1, True, True)
    log = org3.machine.folder / ".network" / "logs" / "supervisord.log"
    wait_for(lambda: log.read_text().count("exited: orderer0-org3") >= 3, 60)
    status = org3.shell("fabric-fl network status", check=False)
    assert (status.returncode, "orderer0-org3 keeps crashing" in status.stdout) == (1, True)
    assert "no answer from orderer0-org3" in org1.shell("fabric-fl orderer rejoin", check=False).stderr
    with following(org1, org2):
        org3.shell("fabric-fl orderer rejoin")
    commits_without(org1, org3, "Rejoined")


def test_the_three_members_peers_sign_a_model_file(sites: Companies) -> None:
    assert len(sites.train("earlier", FOUNDERS, rounds=1, patience_s=120, **MASKED)) == 1

    def is_signed_by_all() -> bool:  # An export waits only briefly once it has a majority.
        sites["org2"].shell(f"rm -f earlier.npz; fabric-fl models export earlier --out earlier.npz {OWN}")
        return len(sites.verdict("org2", "earlier.npz", FOUNDERS).get("signed_by", ())) == 3

    wait_for(is_signed_by_all, 120)


def test_a_newcomer_reads_the_whole_chain_after_the_only_founder_has_left(sites: Companies) -> None:
    org1, org2, org3, org4 = sites.values()
    org1.shell(f"fabric-fl consortium leave --yes {OWN}")
    finish_all(*(site.begin(f"fabric-fl consortium dismiss Org1MSP {OWN}") for site in (org2, org3)))
    org1.shell("fabric-fl network down")
    assert orderers(org2) == ["org2", "org3"]
    assert org2.lists() == lists_of(2, [2, 3])

    admit(org2, org4, org3)

    assert org4.lists() == lists_of(2, [2, 3, 4])
    assert orderers(org4) == ["org2", "org3", "org4"]
    assert len(sites.train("later", ("org2", "org3", "org4"))) == 1
    org4.shell(f"fabric-fl audit export later later.tar {OWN}")
    answer = json.loads(org4.shell("fabric-fl audit verify later.tar --format json").stdout)
    assert answer["holds"], answer["findings"]


@pytest.mark.parametrize("roots", [("org2", "org3"), ("org2", "org3", "org4")], ids=["left", "replaced"])
def test_the_earlier_model_file_verifies_without_the_founders_root(sites: Companies, roots: tuple[str, ...]) -> None:
    verdict = sites.verdict("org2", "earlier.npz", roots)

    assert verdict["holds"], verdict
    assert (verdict["signed_by"], verdict["members_without_root"]) == (["Org2MSP", "Org3MSP"], ["Org1MSP"])


def test_the_newcomers_auditor_follows_the_audit_page_after_the_founder_has_left(sites: Companies) -> None:
    org4 = sites["org4"]  # It did not take part, so the masked updates come from the others' stores.
    enrolment, *steps = Page.read("audit.md").replacing({"task-1": "earlier", ".network/org3": ".network/org4"}).steps
    for name in ("examples", "chaincode", "hlf"):
        (org4.machine.folder / name).symlink_to(ROOT / name)

    with Shell(org4.machine.folder, activated() | org4.environment) as auditor:
        printed = [auditor.run(step.text) for step in (enrolment, *steps)]

    assert [each.errors for each in printed[1:]] == [""] * len(steps)
    said = "".join(each.out for each in printed)
    assert "withdrawn, written by Org1MSP" in said
    assert said.count("signer.pem: OK") == 4
    assert "every update matches" in said
    assert "Quorums hold; 4 files match their digests" in said
    assert re.findall(r"^peer0-(org\d) \d+ ", said, re.MULTILINE) == ["org2", "org3", "org4"]


def test_a_member_removes_its_orderer_and_needs_the_others_agreement_for_a_new_one(sites: Companies) -> None:
    _, org2, org3, org4 = sites.values()
    port = json.loads(org4.shell("fabric-fl orderer list --format json").stdout)[-1]["address"].partition(":")[2]
    with following(org2, org3):
        org4.shell("fabric-fl orderer remove")
    assert "orderer0-org4" not in [process["name"] for process in org4.status()["processes"]]

    taken = json.loads(org4.shell("fabric-fl orderer list --format json").stdout)[0]["address"].partition(":")[2]
    before = (org4.machine.folder / "network" / "consortium.yaml").read_text()
    assert org4.shell(f"fabric-fl orderer add --port {taken}", check=False).returncode == 1
    assert (org4.machine.folder / "network" / "consortium.yaml").read_text() == before

    org4.shell(f"fabric-fl orderer add --port {port} --no-wait")

    assert "fabric-fl orderer agree org4" in org2.shell(f"fabric-fl consortium follow {OWN}").stderr
    assert "fabric-fl orderer agree Org4MSP" in org3.shell(f"fabric-fl todo {OWN}").stdout
    assert orderers(org2) == ["org2", "org3"]
    finish_all(*(site.begin("fabric-fl orderer agree org4") for site in (org2, org3)))
    org4.shell(f"fabric-fl consortium follow {OWN}")
    commits_without(org2, org4, "Back")
