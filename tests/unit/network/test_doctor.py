"""What the doctor finds, and the remedy for each."""

import datetime
import http.server
import json
import socket
import ssl
import stat
import threading
import time
from contextlib import closing, contextmanager, suppress
from dataclasses import replace

import pytest
from click.testing import CliRunner
from specifications import specification

from fabric_fl.cli import main
from fabric_fl.errors import FabricFLError
from fabric_fl.jobs.lock import job_lock
from fabric_fl.network import Consortium
from fabric_fl.network.consortium import Address
from fabric_fl.network.directory import Home
from fabric_fl.network.doctor import certificates, disk, jobs, ledger, policy, programs, stores
from fabric_fl.network.doctor.run_checks import check_ports
from fabric_fl.network.engine import FABRIC_PROGRAMS
from fabric_fl.network.fabric.metrics import channel_metrics
from fabric_fl.network.plan import NetworkPlan, resolve_ports, save
from hlf.authority import CertificateAuthority
from hlf.clientfiles import write_participant_file
from hlf.devnet.identity import Organization
from hlf.profile import ParticipantFile

NOW = datetime.datetime.now(datetime.UTC)


def lay(folder, name, version):
    program = folder / name
    program.write_text(f"#!/bin/sh\necho '{name}:'; echo ' Version: {version}'\n")
    program.chmod(program.stat().st_mode | stat.S_IXUSR)


def problems(findings):
    assert all(finding.remedy.endswith(".") for finding in findings)
    return [finding.problem for finding in findings]


def test_missing_programs_are_named_with_where_to_get_them(tmp_path):
    for name in FABRIC_PROGRAMS[2:]:
        lay(tmp_path, name, "3.1.5")

    missing = programs.check_installed({"PATH": str(tmp_path)})

    assert problems(missing) == ["the program peer was not found", "the program orderer was not found"]
    assert "`fabric-fl network install`" in missing[0].remedy


def test_programs_of_two_releases_and_too_old_ones_are_found(tmp_path):
    for name, version in (("peer", "3.1.5"), ("orderer", "2.5.12"), ("configtxgen", "2.2.0"), ("osnadmin", "9.9.9")):
        lay(tmp_path, name, version)
    lay(tmp_path, "fabric-ca-server", "1.5.21")

    assert problems(programs.check_versions({"PATH": f"{tmp_path}:/bin"})) == [
        "configtxgen is from Fabric 2.2.0, which is too old",
        "orderer is from Fabric 2.5.12, but peer is from 3.1.5",
        "configtxgen is from Fabric 2.2.0, but peer is from 3.1.5",
    ]


def test_certificates_that_ended_or_end_within_a_month_are_found(tmp_path):
    authority = CertificateAuthority.create("ca", "org1")
    (tmp_path / "ca.pem").write_bytes(authority.certificate_pem)
    (tmp_path / "key.pem").write_text("no certificate")
    end = authority.certificate.not_valid_after_utc

    assert certificates.check_certificates(tmp_path, NOW) == []
    assert problems(certificates.check_certificates(tmp_path, end - datetime.timedelta(days=29))) == [
        f"the certificate ca.pem ends on {end:%Y-%m-%d %H:%M} UTC"
    ]
    assert problems(certificates.check_certificates(tmp_path, end)) == [
        f"the certificate ca.pem ended on {end:%Y-%m-%d %H:%M} UTC"
    ]


@pytest.mark.parametrize(
    "rule",
    [
        "majority",
        "AND('Org1MSP.peer', 'Org2MSP.peer')",
        "OR('Org9MSP.peer', 'Org1MSP.member')",
        "OutOf(2, 'Org1MSP.peer', 'Org2MSP.peer', 'Org9MSP.peer')",
    ],
)
def test_satisfiable_endorsement_policies_have_no_findings(rule):
    assert policy.check_policy(replace(Consortium.default(2), endorsement=rule)) == []


@pytest.mark.parametrize(
    "rule",
    [
        "AND('Org1MSP.peer', 'Org9MSP.peer')",
        "OR('Org1MSP.client', 'Org1MSP.admin')",
        "OutOf(3, 'Org1MSP.peer', 'Org2MSP.peer', 'Org9MSP.peer')",
        "AND('Org1MSP.peer', 'Org1MSP.peer')",
    ],
)
def test_unsatisfiable_endorsement_policies_are_found(rule):
    missing = policy.check_policy(replace(Consortium.default(2), endorsement=rule))

    assert problems(missing) == [f"no set of peers can meet the endorsement policy {rule}"]


def test_policy_with_two_peers_of_one_organisation_is_satisfiable_if_it_has_two():
    consortium = Consortium.default(1)
    organisation = replace(consortium.organisations[0], peers=(Address("localhost", 1), Address("localhost", 2)))
    rule = "AND('Org1MSP.peer', 'Org1MSP.peer')"

    assert policy.check_policy(replace(consortium, organisations=(organisation,), endorsement=rule)) == []


def test_unparsable_endorsement_policy_is_found():
    (problem,) = policy.check_policy(replace(Consortium.default(1), endorsement="AND('Org1MSP')"))

    assert problem.problem.startswith("the endorsement policy cannot be read: ")


def test_a_peer_behind_the_others_is_found():
    assert ledger.check_heights({"peer0-org1": 100, "peer0-org2": 95}) == []
    assert ledger.check_heights({}) == []
    assert problems(ledger.check_heights({"peer0-org1": 100, "peer0-org2": 89})) == [
        "the peer peer0-org2 is at height 89, others are at 100"
    ]


def test_an_organisation_that_has_not_approved_is_found():
    assert problems(ledger.check_approvals({"Org1MSP": True, "Org2MSP": False}, "fl")) == [
        "Org2MSP has not approved the definition of the chaincode fl: its peers do not endorse"
    ]


def test_clock_skew_of_more_than_a_minute_is_found():
    clocks = {
        "org1's CA": NOW + datetime.timedelta(seconds=59),
        "org2's CA": NOW - datetime.timedelta(seconds=61),
    }

    assert problems(ledger.check_clocks(clocks, NOW)) == ["the clock of org2's CA is 61 s apart from this machine's"]


def test_a_gateway_that_does_not_endorse_is_found_with_what_it_said():
    assert problems(ledger.check_endorsement({"org1": "", "org2": "UNAVAILABLE: no peers"})) == [
        "through the gateway of org2 not every organisation endorses: UNAVAILABLE: no peers"
    ]


def test_the_remedy_depends_on_whether_the_other_companys_peer_answers():
    others = Consortium.default(3).organisations[1:]
    problem = {"org1": "failed to find any endorsing peers for org(s): Org3MSP"}

    (cut,) = ledger.check_endorsement(problem, None, others, {"peer0-org2"})
    (unseen,) = ledger.check_endorsement(problem, None, others, {"peer0-org2", "peer0-org3"})

    assert cut.remedy.startswith("peer0-org3 does not answer: check the connection to localhost:7071")
    assert unseen.remedy.endswith("and then restart peer0-org3.")


@pytest.mark.parametrize(("here", "remedy"), [(3, "network up` starts it"), (2, "peer0-org3 does not answer")])
def test_a_restarted_gateway_that_does_not_know_a_running_peer_is_explained(here, remedy):
    members = Consortium.default(3).organisations
    unknown = "UNAVAILABLE: failed to find any endorsing peers for org(s): "
    errors = {"org1": f"{unknown}Org3MSP", "org2": f"{unknown}Org1MSP, Org3MSP. Try again."}

    first, second = ledger.check_endorsement(errors, None, members[here:], {"peer0-org1", "peer0-org2"}, members[:here])

    assert first.problem.startswith("through the gateway of org1 not every organisation endorses")
    assert second.problem == (
        "the gateway of org2 does not know the running peer0-org1, probably because it was restarted without peer0-org3"
    )
    assert second.remedy.startswith("The next block corrects this")
    assert remedy in second.remedy


def test_only_a_gateway_that_knows_too_few_peers_gets_the_hint_about_restarts():
    assert "restarted" in ledger.with_restart_hint("Ask.", "no peer combination can satisfy the endorsement policy")
    assert ledger.with_restart_hint("Ask.", "connection refused") == "Ask."


@contextmanager
def serving(tls=None):
    """Run a web server whose clock is ten minutes ahead, and which has only the metrics of an orderer."""

    class Handler(http.server.BaseHTTPRequestHandler):
        def date_time_string(self, timestamp=None):
            return super().date_time_string(time.time() + 600)

        def do_GET(self):
            self.send_response(200 if self.path == "/metrics" else 404)
            self.end_headers()
            self.wfile.write(b'# HELP height\nheight{channel="fl"} 1.234567e+06\nheight{channel="other"} 7\n')

    with http.server.HTTPServer(("127.0.0.1", 0), Handler) as running:
        if tls is not None:
            running.socket = tls.wrap_socket(running.socket, server_side=True)
        threading.Thread(target=running.serve_forever, args=(0.01,), daemon=True).start()
        yield Address("127.0.0.1", running.server_port)
        running.shutdown()


@pytest.fixture
def server():
    with serving() as address:
        yield address


def test_a_company_compares_its_clock_with_the_other_companies_blob_servers(tmp_path, server):
    first, second = Consortium.default(2).organisations
    consortium = replace(Consortium.default(2), organisations=(first, replace(second, blobs=f"http://{server}")))

    clocks = ledger.clocks(Home.at(tmp_path), NetworkPlan("fabric", consortium, here=("org1",)))

    (problem,) = problems(ledger.check_clocks(clocks, datetime.datetime.now(datetime.UTC)))
    assert problem.startswith("the clock of org2's blob server is ")


def test_the_metrics_of_one_channel_are_read_with_the_nodes_certificate(tmp_path):
    node = Organization.create("org1", "Org1MSP")
    node.save(tmp_path)
    (tmp_path / "tls/ca.crt").write_bytes(node.tls_ca.certificate_pem)
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.verify_mode = ssl.CERT_REQUIRED
    tls.load_verify_locations(tmp_path / "tls/ca.crt")
    tls.load_cert_chain(tmp_path / "tls/server.crt", tmp_path / "tls/server.key")

    with serving(tls) as address:
        assert channel_metrics(tmp_path, address, "fl") == {"height": 1_234_567}


def test_an_orderer_without_a_leader_and_missing_orderers_are_found():
    metrics = {
        f"orderer{active}": {"consensus_etcdraft_active_nodes": active, "consensus_etcdraft_cluster_size": 3}
        for active in (0, 2, 3)
    }
    assert problems(ledger.check_raft_quorum(metrics | {"does not answer": {}}, Home.at(".network"))) == [
        "orderer0 has no leader, so it accepts no transactions",
        "orderer2 reports that only 2 of 3 orderers are active",
    ]


def test_a_job_is_reported_when_it_has_ended_before_its_task(clients, tmp_path):
    ledger_ = clients["Org1MSP"]
    ledger_.create_task(specification(id="heart", start="joined"))

    def found():
        return list(jobs.problems_of(ledger_, "Org1MSP", tmp_path, tmp_path))

    assert found() == [], "it may run on another machine"
    with suppress(FabricFLError), job_lock(tmp_path, "heart"):
        assert found() == []
        raise FabricFLError("the disk is full", code="FL-JOURNAL", remedy="Make room.")

    (finding,) = found()
    assert finding.problem.startswith("the job of Org1MSP has ended, but heart is still running. It ended on ")
    assert finding.problem.endswith("with FL-JOURNAL: the disk is full")
    assert finding.remedy.startswith("Make room. Start the job again")
    ledger_.decline_task("heart")
    assert found() == []


def test_disk_that_is_90_percent_full_is_reported_once(tmp_path):
    places = [tmp_path, tmp_path / "org1", tmp_path / "not there"]
    places[1].mkdir()

    assert disk.check_disk_space(places, lambda _: (1000, 850, 101)) == []
    assert problems(disk.check_disk_space(places, lambda _: (10**9, 0, 10**8))) == [
        f"the disk of {tmp_path} is 90% full: 100 MB are left"
    ]


def test_store_without_cleanup_is_reported_from_80_percent_with_a_remedy(tmp_path):
    stores = {tmp_path / "participant.json": tmp_path, tmp_path / "other.json": tmp_path / "not there"}

    assert disk.check_retention(stores, lambda _: (1000, 700, 201)) == []
    (finding,) = disk.check_retention(stores, lambda _: (1000, 700, 200))
    assert finding.problem == f"the disk of {tmp_path} is 80% full, and its blobs are never deleted"
    assert f'`"keep": "horizon",` into {tmp_path / "participant.json"}' in finding.remedy


def test_unconfigured_and_unreachable_stores_are_found(tmp_path):
    """Nothing was published in org2's, whose folder the network makes; org3's share is not mounted; org4 is new."""
    home, folder = Home.at(tmp_path / ".network"), tmp_path / ".network" / "org1"
    folder.mkdir(parents=True)
    with closing(socket.create_server(("127.0.0.1", 0))) as server:
        nobody = f"http://127.0.0.1:{server.getsockname()[1]}"
    others = {"Org2MSP": "../org2/blobs", "Org3MSP": str(tmp_path / "share"), "Org5MSP": nobody, "Org6MSP": nobody}
    write_participant_file(folder, "Org1MSP", "fl", "fl", others)
    participants = {folder / "participant.json": ParticipantFile.load(folder / "participant.json")}
    members = [f"Org{number}MSP" for number in range(1, 6)]  # org6 has left

    assert problems(stores.check_store_list(participants, members, home)) == [
        f"{folder / 'participant.json'} names no blob store of Org4MSP: your organisation cannot read its updates"
    ]
    share, server = problems(stores.check_stores_respond(participants, members, home))
    assert share == f"{folder / 'participant.json'}, the blob store of Org3MSP: there is no directory {tmp_path}/share"
    assert f"the blob store of Org5MSP: {nobody} cannot be read" in server

    (tmp_path / "share").mkdir()
    assert len(stores.check_stores_respond(participants, members, home)) == 1


def test_a_port_that_somebody_took_while_the_network_was_down_is_found(tmp_path):
    consortium = Consortium.default(1).on_free_ports()
    port = consortium.orderers[0].port

    with closing(socket.create_server(("127.0.0.1", port))):
        assert problems(check_ports(Home.at(tmp_path), NetworkPlan("devnet", consortium))) == [
            f"port {port} (orderers[0]) is taken by another process"
        ]


def test_doctor_prints_findings_as_lines_or_json_and_exits_with_1(tmp_path, monkeypatch):
    monkeypatch.setattr(disk, "_FULL_PERCENT", 101)  # whatever this machine has
    monkeypatch.setattr("fabric_fl.extras.tff_platform_problem", lambda: "")
    home = Home.at(tmp_path)
    asked = NetworkPlan("devnet", Consortium.default(1).on_free_ports())
    save(home, asked, resolve_ports(home, asked))

    shown = CliRunner().invoke(main, ["doctor", "--home", str(tmp_path)])
    value = CliRunner().invoke(main, ["doctor", "--home", str(tmp_path), "--format", "json"])

    assert shown.exit_code == value.exit_code == 1
    assert shown.stdout.splitlines() == [
        "ok       disk",
        "ok       certificates",
        "ok       endorsement policy",
        "ok       ports",
        "problem  processes: the network is down",
        f"         `fabric-fl network up --home {tmp_path}` starts it.",
    ]
    assert [check["check"] for check in json.loads(value.stdout) if check["findings"]] == ["processes"]
