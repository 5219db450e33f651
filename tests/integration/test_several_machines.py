"""companies.md on several machines: companies that share nothing but the files which the page has them send."""

from __future__ import annotations

import json
import time
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import pytest
from companies import FOUNDERS, NEWCOMER, Companies, Company
from fabric_programs import needs_fabric
from machines import machines, why_not
from operators_page import example
from task_processes import finish, running_network
from waiting import wait_for

from fabric_fl.network.consortium import Consortium
from fabric_fl.network.directory import Home
from fabric_fl.network.supervision import Supervisor
from fl_chaincode.release import rules_digest, version_of

_WHY_NOT = why_not()
pytestmark = [
    *needs_fabric,
    pytest.mark.skipif(bool(_WHY_NOT), reason=f"several machines were not tried: {_WHY_NOT}"),
]

HERE = Path(__file__).parent


@pytest.fixture(scope="module")
def companies(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Companies]:
    names = (*FOUNDERS, NEWCOMER)
    with ExitStack() as stack:
        made = stack.enter_context(machines(tmp_path_factory.mktemp("m"), [f"node.{name}.example" for name in names]))
        companies = Companies({name: Company(name, machine) for name, machine in zip(names, made, strict=True)})
        for company in companies.values():
            if company.name != NEWCOMER:
                company.agree(example())
            stack.callback(company.shell, "fabric-fl network down --wipe", check=False)
        yield companies


@pytest.fixture(scope="module")
def founded(companies: Companies) -> Companies:
    """The channel is there, as the page says."""
    companies.carry_out("Founding by exchange")
    return companies


def test_each_machine_runs_only_its_own_processes_and_holds_only_its_own_keys(founded: Companies) -> None:
    for name in FOUNDERS:
        member = founded[name]
        shown = member.status()
        assert [process["name"] for process in shown["processes"]] == [
            f"{kind}-{name}" for kind in ("blobs", "ca", "fl", "orderer0", "peer0")
        ]
        assert [(each["name"], each["endorses"]) for each in shown["organisations"]] == [(name, True)]
        keys = member.shell("grep -rl 'PRIVATE KEY' .").stdout.splitlines()
        assert any(name in path for path in keys)
        assert not [path for path in keys if any(other in path for other in FOUNDERS if other != name)]
        assert not [path for path in keys if path.endswith(".json") and path.count("/") == 1]


def test_a_genesis_block_that_differs_from_the_agreed_configuration_is_rejected(founded: Companies) -> None:
    """The founder cannot slip in a policy: everybody renders the configuration for themselves."""
    founder, other = founded["org1"], founded["org2"]
    (founder.machine.folder / "forged.yaml").write_text(example().replace("fl\n", "fl\nendorsement: any\n", 1))
    program = HERE / "forged_block.py"
    founder.shell(f"python {program} forged.yaml org1.json > forged.json")
    founder.send(other, "forged.json")
    block = ".network/fabric/genesis.block"

    refused = other.shell(f"mv {block} kept; fabric-fl network import forged.json", check=False)
    other.shell(f"test ! -e {block}; mv kept {block}")

    assert refused.returncode == 1
    assert "the first block holds another configuration than consortium.yaml and the parts here give" in refused.stderr


def test_a_task_across_machines_commits_the_digests_of_devnet(
    founded: Companies, tmp_path: Path, record_property
) -> None:
    task = "across"
    across = founded.train(task, FOUNDERS)

    with running_network(tmp_path / "devnet", Consortium.default(3).on_free_ports(), "devnet") as devnet:
        devnet.create_task(task)
        on_devnet = finish([devnet.start(index, task) for index in range(3)])
    record_property("digest_across_machines", ", ".join(across))
    assert across == on_devnet


def test_a_company_whose_only_peer_lost_its_disk_endorses_again_with_the_others_approval(founded: Companies) -> None:
    up = "fabric-fl network up --org $ORG"
    ready = f"peer lifecycle chaincode checkcommitreadiness -C fl -n fl -v {version_of(rules_digest())} --sequence 2"
    org2 = founded["org2"]
    org2.shell("fabric-fl network down; rm -r .network/fabric/peer0-org2/data")

    waiting = org2.machine.start("bash", "-euc", up, **org2.environment)
    wait_for(lambda: "Org2MSP: true" in founded["org1"].shell(f". .network/$ORG/admin.env; {ready}").stdout, 150)
    others = [founded[name].machine.start("bash", "-euc", up, **founded[name].environment) for name in ("org1", "org3")]
    for process in (waiting, *others):
        _, errors = process.communicate(timeout=170)
        assert process.returncode == 0, errors

    assert [founded[name].problem for name in FOUNDERS] == ["", "", ""]


def test_a_revoked_certificate_is_rejected_once_the_channel_has_the_revocation(founded: Companies) -> None:
    company = founded["org2"]
    company.shell(f"python {HERE / 'enrol_process.py'} .network/org2 ward-7 ward/msp")
    assert company.asks("ward/msp").returncode == 0

    founded.carry_out("Revocation")

    deadline = time.monotonic() + 60
    while company.asks("ward/msp").returncode == 0 and time.monotonic() < deadline:
        time.sleep(0.2)
    assert "access denied" in company.asks("ward/msp").stderr
    assert company.asks(".network/org2/msp").returncode == 0


def test_ordering_continues_after_an_orderers_tls_certificate_is_rotated(founded: Companies) -> None:
    certificate = founded["org3"].machine.folder / ".network/fabric/orderer0-org3/tls/server.crt"
    before = certificate.read_bytes()

    founded.carry_out("An orderer's TLS certificate")

    assert certificate.read_bytes() != before
    # without org1's, the two others order only if they trust each other
    supervisor = Supervisor(Home.at(founded["org1"].machine.folder / ".network"))
    with supervisor._rpc() as rpc:
        rpc.stopProcess("orderer0-org1")
    try:
        register = 'fabric-fl participant register "Company 2" --profile .network/org2'
        deadline = time.monotonic() + 90  # org3's starts, notices that org1's is gone, and a leader is elected
        while (said := founded["org2"].shell(register, check=False)).returncode:
            assert time.monotonic() < deadline, said.stderr
    finally:
        supervisor.restart("orderer0-org1")


def test_an_organisation_joins_and_leaves(founded: Companies) -> None:
    founded.carry_out("Adding an organisation")

    for member in founded.values():
        assert member.problem == ""
    assert len(founded.train("together", (*FOUNDERS, NEWCOMER))) == 1
    assert founded["org4"].members() == ["Org1MSP", "Org2MSP", "Org3MSP", "Org4MSP"]

    founded.carry_out("Leaving")

    assert [founded[name].problem for name in FOUNDERS] == ["", "", ""]
    assert founded["org1"].members() == ["Org1MSP", "Org2MSP", "Org3MSP"]
    founded["org4"].shell("fabric-fl network down")
    outside = founded["org1"].shell(
        ". .network/org1/env; peer channel fetch config - -c fl | strings | grep -c Org4MSP || true"
    )
    assert outside.stdout.strip() == "0"


def test_an_export_verifies_after_four_channel_changes(founded: Companies) -> None:
    """Its channel was changed four times: a revocation, an orderer's certificate, a member who came and went."""
    company = founded["org1"]
    company.shell("fabric-fl audit export across across.tar --profile .network/org1")
    answer = json.loads(company.shell("fabric-fl audit verify across.tar --format json").stdout)

    assert answer["holds"], answer["findings"]
    assert [round_["identical"] for round_ in answer["rounds"]] == [True, True]
    assert "Org4MSP" in answer["roots"]
