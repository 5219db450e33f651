"""A year of five sites on Hyperledger Fabric, in network namespaces, with certificates that last seven minutes.

The sites run the commands of companies.md and operations.md, and their services start every job. They are
hosts with a real systemd if this machine can run those; otherwise a script stands in for it. The tests build on each
other, in the order of this file.
"""

from __future__ import annotations

import json
import os
import re
import shlex
import shutil
import signal
import time
from collections.abc import Iterator
from contextlib import ExitStack, suppress
from functools import partial
from pathlib import Path

import pytest
from companies import FOUNDERS, OWN, Companies, Company, lists_of
from fabric_programs import needs_fabric
from hosts import Host, hosts, missing_for_hosts
from images import SDK, scratch_folder
from machines import machines, why_not
from manifests import pod_templates, rendered
from operators_page import blocks
from pod_stand_in import PodInImage, secret_of
from standing import assign, creating, write_data, write_systemd_stand_ins
from waiting import wait_for

import fl_chaincode
from fabric_fl.network import orphans
from fabric_fl.network.directory import Home

_WHY_NOT = why_not()
pytestmark = [
    *needs_fabric,
    pytest.mark.skipif(bool(_WHY_NOT), reason=f"several machines were not tried: {_WHY_NOT}"),
    pytest.mark.timeout(1200),
]

TESTS = Path(__file__).parents[1]
NEWCOMER, GUEST = "org4", "org5"
EVERYBODY = (*FOUNDERS, NEWCOMER, GUEST)
POD = "pod"
HAS_HOSTS = not missing_for_hosts()
MASKED = {"masking": {"groups": 1}}


@pytest.fixture(scope="module")
def places(request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory) -> Iterator[dict]:
    """The sites' hosts or machines, and a machine for the guest's pod."""
    names = [f"node.{name}.example" for name in EVERYBODY]
    if HAS_HOSTS:
        running = hosts(request.getfixturevalue("images").sdk(), names, [POD])
    else:
        running = machines(tmp_path_factory.mktemp("m"), [*names, POD])
    with running as made:
        yield dict(zip((*EVERYBODY, POD), made, strict=True))


@pytest.fixture(scope="module")
def sites(places: dict, tmp_path_factory: pytest.TempPathFactory) -> Iterator[Companies]:
    programs = tmp_path_factory.mktemp("bin")
    write_systemd_stand_ins(programs)
    made = Companies({name: Company(name, places[name]) for name in EVERYBODY})
    with ExitStack() as stack:
        for site in made.values():
            site.variables |= {
                "HOME": str(site.machine.folder),
                "XDG_STATE_HOME": "",
                "PATH": f"{programs}:{site.environment['PATH']}",  # Hosts ignore it.
                "PYTHONPATH": os.pathsep.join(filter(None, [f"{site.machine.folder}/lib", os.getenv("PYTHONPATH")])),
                "FABRIC_FL_CERTIFICATE_MINUTES": "7",
                "OMP_NUM_THREADS": "1",
            }
            if not HAS_HOSTS:
                stack.callback(site.shell, "fabric-fl network down", check=False)
            stack.callback(site.end_jobs)
        yield made


def profile(site: Company) -> Path:
    return site.machine.folder / ".network" / site.name


def printed(command: str) -> str:
    """Return the manual's line that has this command, with a folder of the site as the backup's disk."""
    page = "".join((TESTS.parent / f"docs/operate/{name}.md").read_text() for name in ("operations", "upgrading"))
    return re.findall(rf"^fabric-fl {command}.*$", page, re.MULTILINE)[0].replace("/mnt/", "$HOME/")


def await_service(site: Company) -> None:
    ask = "import urllib.request as r; print(r.build_opener(r.ProxyHandler({})).open('%s').read())"
    script = f"python -c {shlex.quote(ask % 'http://127.0.0.1:9686/healthz')} || sleep 1"
    wait_for(lambda: '"ledger":"ok"' in site.shell(script).stdout, 180)


def agree_to_tasks(site: Company) -> None:
    write_data(profile(site) / "data.npz", seed=int(site.name[-1]))
    assign(profile(site), "{data: data.npz, creators: [Org1MSP, Org2MSP], privacy: plain}")
    await_service(site)


def create(site: Company, task: str, trainers: tuple[str, ...], **fields: object) -> None:
    fields |= {"trainers": [f"Org{name[-1]}MSP" for name in trainers], "min_updates": len(trainers)}
    command = creating(f".network/{site.name}", task, **fields)
    if site.shell(command, check=False).returncode:  # A renewal may be restarting the peer.
        query(site, "consortium:Read")
        site.shell(f"fabric-fl task show {task} {OWN} || {command}")


def ask(site: Company, command: str) -> dict:
    """Return a command's answer, or {} while the site's peer restarts."""
    return json.loads(site.shell(f"fabric-fl {command} --format json {OWN} || sleep 1").stdout or "{}")


def query(site: Company, *words: str):
    """Return the contract's answer as soon as the site's peer gives one."""

    def answer() -> list:
        with suppress(AssertionError):
            return [site.query(*words)]
        return []

    return wait_for(answer, 120)[0]


def await_model(site: Company, task: str, number: int) -> dict:
    """Wait until a task has the model of this number or a later one, and return its newest."""
    return wait_for(lambda: (model := query(site, "models:Latest", task))["j"] >= number and model, 400, 1)


def has_lists(site: Company, needed: int, operators: list[int]) -> bool:
    """Return whether the channel lists these members and the guest; False while the site's peer restarts."""
    with suppress(AssertionError):
        return site.lists() == lists_of(needed, operators, guests=[5])
    return False


def cut_power(site: Company) -> None:
    if isinstance(site.machine, Host):
        site.machine.cut_power()
        return
    home = Home.at(site.machine.folder / ".network")
    while processes := orphans.find(home):
        for process in processes:
            with suppress(ProcessLookupError):
                os.kill(process, signal.SIGKILL)


def boot(site: Company) -> None:
    if isinstance(site.machine, Host):
        site.machine.boot()
    else:
        site.shell("systemctl restart fabric-fl.service")


def await_clean_doctor(site: Company) -> None:
    """A renewal may be restarting a node, here or at another site."""
    with suppress(AssertionError):
        wait_for(lambda: not site.doctor(), 120, 2)
        return
    assert site.doctor() == [], site.name


def test_three_companies_found_a_network_with_at_most_12_commands_and_4_files(sites: Companies) -> None:
    steps = blocks("Founding", FOUNDERS)
    assert sum(len(step.who) * step.script.count("fabric-fl ") for step in steps) <= 12
    assert sum(len(step.who) * len(receivers) for step in steps for _, receivers in step.sent) <= 4

    sites.carry_out("Founding")

    for name in FOUNDERS:
        agree_to_tasks(sites[name])
    assert [each["member"] for each in ask(sites["org3"], "orderer list")] == list(FOUNDERS)


def test_the_other_companies_reach_three_ports_and_not_the_ca(sites: Companies) -> None:
    ask = "for port in 7050 7051 7052 7053 7054; do (: <>/dev/tcp/node.%s.example/$port) && echo $port; done; true"

    for name in ("org1", "org2"):
        wait_for(lambda name=name: sites["org3"].shell(ask % name).stdout.split() == ["7050", "7051", "7053"])


def test_the_services_take_part_in_a_task_and_continue_it_after_a_power_cut(sites: Companies) -> None:
    org1 = sites["org1"]
    create(org1, "first", FOUNDERS, rounds=12)
    assert await_model(org1, "first", 2)["j"] < 10

    for name in FOUNDERS:
        cut_power(sites[name])
    for name in FOUNDERS:
        boot(sites[name])

    assert await_model(org1, "first", 12)["included"] == ["Org1MSP", "Org2MSP", "Org3MSP"]


def test_the_services_renew_their_certificates(sites: Companies) -> None:
    for name in FOUNDERS:
        log = sites[name].machine.folder / ".network" / "logs" / "renewal.log"
        wait_for(lambda log=log, name=name: f"{name}/msp/signcerts" in log.read_text(), 420, 1)

    for name in FOUNDERS:
        await_clean_doctor(sites[name])


def test_a_site_that_loses_its_disk_during_a_masked_task_is_restored_and_finishes_it(sites: Companies) -> None:
    org1, org3 = sites["org1"], sites["org3"]
    # org3's update may be lost with its disk. Certificates are renewed every few minutes here, which restarts the jobs
    # and their waits. So only a short deadline lets the others give up on that update.
    create(org1, "masked", FOUNDERS, rounds=25, patience_s=30, **MASKED)
    await_model(org1, "masked", 1)
    org3.shell(printed("network backup"))
    lost_at = await_model(org1, "masked", query(org1, "models:Latest", "masked")["j"] + 2)["j"]
    cut_power(org3)
    if isinstance(org3.machine, Host):
        org3.machine.reinstall()
    org3.shell("rm -rf .network network .local unit")
    assert lost_at < 23

    org3.shell(printed("network restore"))
    org3.shell(printed("network service"))

    assert await_model(org1, "masked", 25)["included"] == ["Org1MSP", "Org2MSP", "Org3MSP"]
    await_clean_doctor(org3)


def test_a_guest_joins_and_its_service_takes_part(sites: Companies) -> None:
    guest = sites[GUEST]
    sites.carry_out("Adding an organisation", **{"--host node.org4.example": "--guest", "org4": GUEST, "org1": "org3"})
    guest.shell(printed("network service"))
    agree_to_tasks(guest)

    create(sites["org1"], "guest", (*FOUNDERS, GUEST))

    assert "Org5MSP" in await_model(sites["org1"], "guest", 2)["included"]
    assert [each["name"] for each in guest.status()["processes"]] == ["participant-org5", "renewal"]
    wait_for(lambda: has_lists(sites["org1"], 2, [1, 2, 3]), 120)


@pytest.mark.skipif(not HAS_HOSTS, reason="`make test-deployment` runs the guest in a pod")
def test_in_a_pod_the_guest_needs_its_pinned_block_for_a_masked_task(sites: Companies, places: dict, images) -> None:
    guest, machine = profile(sites[GUEST]), places[POD]
    operator = places["org3"].machine.address
    machine.run("sh", "-ec", f"ip rule add ipproto tcp dport 7050-7051 prohibit; ip rule add to {operator} table main")
    assign(guest)  # Its service goes on renewing its certificate.
    rule = {"data": "../data/data.npz", "creators": ["Org1MSP"], "privacy": "masked"}
    assigned = {"assignments.yaml": json.dumps({"schema": 1, "assignments": [rule]})}
    (template,) = pod_templates(rendered({"image": SDK, "organisation": GUEST, "assignments": ""})).values()

    with scratch_folder() as root, PodInImage(template, root, {"org5-assignments": assigned}, images, machine) as pod:

        def renew_secret(**further: bytes) -> None:
            pod.update(GUEST, secret_of(guest) | further)
            time.sleep(1)

        doctor = partial(pod.execute, "participant", "sh", "-c", "fabric-fl doctor || true")
        shutil.copy(guest / "data.npz", pod.volume("data"))
        renew_secret()
        pod.initialise()
        pod.start("participant")
        # With the model of the founders' masked task, the two sums would reveal the guest's update.
        create(sites["org1"], "pod", (*FOUNDERS, GUEST), hidden=3, **MASKED)
        wait_for(lambda: renew_secret() or '"jobs":"stalled"' in pod.answer("/healthz")[1], 400)
        said = wait_for(lambda: renew_secret() or ("problem  jobs" in (text := doctor()) and text), 300)
        assert "has no pinned.block" in pod.log("participant")
        assert "warning  pinned certificates: Org5MSP uses the peer of Org3MSP" in said
        assert re.search(r"the job for pod holds up round \d, because it cannot get on", said), said
        assert "approved" not in said

        assert pod.stop("participant") == 0
        renew_secret(**{"pinned.block": (guest / "pinned.block").read_bytes()})
        pod.initialise()
        pod.start("participant")

        wait_for(lambda: renew_secret() or "The job for pod has ended." in pod.log("participant"), 400)
        assert len(await_model(sites["org1"], "pod", 2)["included"]) == 4
    agree_to_tasks(sites[GUEST])


def test_the_companies_upgrade_one_after_the_other(sites: Companies) -> None:
    for site in sites.values():  # What pip does with a new release.
        copy = shutil.copytree(Path(fl_chaincode.__file__).parent, site.machine.folder / "lib" / "fl_chaincode")
        (copy / "records.py").write_text((copy / "records.py").read_text() + "\nOF_A_LATER_RELEASE = True\n")

    said = [sites[name].shell(printed("network upgrade")).stdout for name in FOUNDERS]

    assert "needs 1 more of org2 and org3" in said[0]
    assert "approved by org1, org2 and org3" in said[2]


def test_the_founder_leaves_after_a_newcomer_has_added_an_orderer(sites: Companies) -> None:
    org1, org2, org3, org4, _ = sites.values()
    sites.carry_out("Adding an organisation")
    org4.shell(printed("network service"))
    agree_to_tasks(org4)
    sites.carry_out("Handing over an orderer")
    wait_for(lambda: has_lists(org4, 3, [1, 2, 3, 4]), 120)

    org1.shell(f"fabric-fl consortium leave --yes {OWN}")
    votes = [site.begin(f"fabric-fl consortium dismiss Org1MSP {OWN}") for site in (org2, org3)]
    for vote in votes:
        assert (errors := vote.communicate(timeout=240)[1], vote.returncode) == (errors, 0)
    org1.shell("fabric-fl network down --wipe")

    wait_for(lambda: [each["member"] for each in ask(org4, "orderer list")] == ["org2", "org3", "org4"], 120)
    wait_for(lambda: has_lists(org4, 2, [2, 3, 4]), 120)
    # With the model of the earlier tasks, the sum would reveal the newcomer's update.
    create(org2, "last", EVERYBODY[1:], hidden=5, **MASKED)
    assert len(await_model(org2, "last", 2)["included"]) == 4


def test_in_the_end_doctor_is_clean_every_task_has_ended_and_the_audit_holds(sites: Companies) -> None:
    org2, tasks = sites["org2"], ["first", "guest", "last", "masked", *["pod"] * HAS_HOSTS]
    for name in EVERYBODY[1:]:
        await_clean_doctor(sites[name])

    for task in tasks:
        org2.shell(f"fabric-fl audit export {task} {task}.tar {OWN}")
        answer = json.loads(org2.shell(f"fabric-fl audit verify {task}.tar --format json").stdout)
        assert answer["holds"], answer["findings"]
        assert ask(org2, f"task show {task}")["head"]["status"] == "finished"
