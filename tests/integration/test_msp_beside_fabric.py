"""Drawn certificates and MSP settings get the same answers from us as from a real peer.

The peer joins channels whose organisations are drawn. Their access lists give each query another policy, so the peer
shows whether it accepts a certificate, and in which roles. `MSP_SEEDS=1,2,3` draws other cases.
"""

import os
import subprocess
from contextlib import suppress

import pytest
import yaml
from drawn_msps import NOW, DrawnMSP
from fabric_programs import needs_fabric
from fabric_protos.common import configuration_pb2, policies_pb2
from fabric_protos.msp import msp_config_pb2, msp_principal_pb2
from fabric_protos.peer import configuration_pb2 as peer_pb2
from foreign_channel import first_block
from waiting import wait_for

from fabric_fl.ledger.admission import require_member
from fabric_fl.network.engine import find_program
from fabric_fl.network.fabric.tools import Tools
from hlf import policydsl
from hlf.channel.channelconfig import ChannelConfig
from hlf.channel.policies import SignedData, implicit_meta
from hlf.channel.signaturecache import SignatureCache
from hlf.devnet.identity import Organization
from hlf.gateway import EvaluateError
from hlf.gateway.peer import query_peer
from hlf.identity import InvalidIdentity
from hlf.osutil.ports import free_ports
from hlf.profile import Endpoint

pytestmark = needs_fabric

HOST = Organization.create("host", "HostMSP")
QUERIES = {
    "Readers": "cscc/GetConfigBlock",
    "unit": "cscc/GetChannelConfig",
    "member": "qscc/GetChainInfo",
    "client": "qscc/GetBlockByNumber",
    "peer": "qscc/GetBlockByHash",
    "admin": "qscc/GetTransactionByID",
    "orderer": "qscc/GetBlockByTxID",
}
"""By policy, the query that it guards."""


@pytest.fixture
def peer(tmp_path):
    """A peer without an orderer, which connects to nothing."""
    address = f"127.0.0.1:{free_ports(1)[0]}"
    settings = {
        "peer": {
            "id": "host",
            "address": address,
            "listenAddress": address,
            "chaincodeListenAddress": "127.0.0.1:0",
            "localMspId": HOST.msp_id,
            "mspConfigPath": str(HOST.write_msp(tmp_path / "msp", HOST.node)),
            "fileSystemPath": str(tmp_path / "data"),
            "BCCSP": {"Default": "SW", "SW": {"Hash": "SHA2", "Security": 256}},
            "gossip": {"orgLeader": False, "useLeaderElection": False},
            "handlers": {
                "authFilters": [{"name": "DefaultAuth"}, {"name": "ExpirationCheck"}],
                "endorsers": {"escc": {"name": "DefaultEndorsement"}},
                "validators": {"vscc": {"name": "DefaultValidation"}},
            },
        },
        "chaincode": {
            "externalBuilders": [{"name": "unused", "path": str(tmp_path)}],
            "system": dict.fromkeys(("_lifecycle", "cscc", "qscc"), "enable"),
        },
        "ledger": {"snapshots": {"rootDir": str(tmp_path / "snapshots")}},
        "operations": {"listenAddress": "127.0.0.1:0"},
        "metrics": {"provider": "disabled"},
    }
    (tmp_path / "core.yaml").write_text(yaml.safe_dump(settings))
    command, log = [find_program("peer", os.environ), "node", "start"], tmp_path / "peer.log"
    with log.open("w") as file, subprocess.Popen(command, env={"FABRIC_CFG_PATH": tmp_path}, stderr=file) as process:
        try:
            wait_for(lambda: process.poll() is not None or "Started peer" in log.read_text(), 120)
            assert process.poll() is None, log.read_text()
            yield Endpoint("host", address, None)
        finally:
            process.kill()


def set_policy(group, name, rule):
    is_meta = isinstance(rule, policies_pb2.ImplicitMetaPolicy)
    policy = group.policies[name].policy
    policy.type = policy.IMPLICIT_META if is_meta else policy.SIGNATURE
    policy.value = rule.SerializeToString()


def unit_policy(identity, msp):
    """Return a policy for the OU `ledger`, which names the identity's CAs by our hash of them."""
    unit = msp_principal_pb2.OrganizationUnit(msp_identifier=msp.msp_id, organizational_unit_identifier="ledger")
    with suppress(InvalidIdentity):
        unit.certifiers_identifier = msp.certifiers_identifier(identity)
    rule = policydsl.parse(f"OR('{msp.msp_id}.member')")
    rule.identities[0].principal_classification = msp_principal_pb2.MSPPrincipal.ORGANIZATION_UNIT
    rule.identities[0].principal = unit.SerializeToString()
    return rule


def channel_of(name, capability, cases):
    def change(config):
        root = config.channel_group
        capabilities = configuration_pb2.Capabilities(capabilities={capability: configuration_pb2.Capability()})
        root.values["Capabilities"].value = capabilities.SerializeToString()
        application = root.groups["Application"]
        del application.groups[HOST.msp_id].values["AnchorPeers"]
        lists = {query: peer_pb2.APIResource(policy_ref=policy) for policy, query in QUERIES.items()}
        application.values["ACLs"].value = peer_pb2.ACLs(acls=lists).SerializeToString()
        for policy in QUERIES:
            set_policy(application, policy, implicit_meta(f"ANY {policy}"))
        for case in cases:
            msp = msp_config_pb2.MSPConfig(config=case.config.SerializeToString())
            application.groups[case.config.name].values["MSP"].value = msp.SerializeToString()
        msps = ChannelConfig.from_config(name, config).msps
        for case in cases:
            msp_id = case.config.name
            readers = ("admin", "peer", "client") if case.config.fabric_node_ous.enable else ("member",)
            for policy in QUERIES.keys() - {"unit"}:
                principals = ", ".join(f"'{msp_id}.{role}'" for role in (readers if policy == "Readers" else [policy]))
                set_policy(application.groups[msp_id], policy, policydsl.parse(f"OR({principals})"))
            set_policy(application.groups[msp_id], "unit", unit_policy(case.identity, msps[msp_id]))

    return first_block(name, [HOST], change)


def peers_answer(peer, channel, case):
    """Return the policies that the peer finds satisfied."""
    satisfied = set()
    for policy, query in QUERIES.items():
        try:
            query_peer(peer, case, channel, *query.split("/"), channel, "0", timeout=60)
        except EvaluateError as error:
            if "access denied" in error.message or "identity expired" in error.message:
                continue
            if "Failed to get" not in error.message:  # An admitted caller learns that nothing has the ID "0".
                raise
        satisfied.add(policy)
    return satisfied


def our_answer(config, case):
    """Return the policies that we find satisfied. For Readers, that is the answer of stores and the web interface."""
    signed = SignedData(data=b"query", identity=case.serialize(), signature=case.sign(b"query"))
    signers = SignatureCache(config.msps).valid_identities([signed])
    satisfied = set()
    if case.identity.certificate.not_valid_after_utc > NOW:  # The peer checks this before it asks an MSP.
        satisfied = {policy for policy in QUERIES.keys() - {"Readers"} if config.evaluate(policy, signers)}
    with suppress(InvalidIdentity):
        require_member(config, case.identity, config.organizations)
        if config.msps[case.config.name].verify(case.identity, signed.data, signed.signature):
            satisfied.add("Readers")
    return satisfied


@pytest.mark.parametrize("seed", os.environ.get("MSP_SEEDS", "0").split(","))
def test_200_drawn_certificates_and_settings_get_the_peers_answers(peer, seed, record_property):
    newest = "V3_0" if Tools({"peer": find_program("peer", os.environ)}).version() >= (3, 0) else "V2_0"
    answers, differences = [], []
    for number, capability in enumerate(["V1_4_2", "V1_4_3", *["V2_0", newest] * 4]):
        channel = f"drawn{number}"
        cases = [DrawnMSP(f"Org{number}x{each}", seed, has_four_roles=capability != "V1_4_2") for each in range(20)]
        block = channel_of(channel, capability, cases)
        query_peer(peer, HOST.admin, "", "cscc", "JoinChain", block.SerializeToString(), timeout=120)
        config = ChannelConfig.from_block(block)
        for case in cases:
            theirs, ours = peers_answer(peer, channel, case), our_answer(config, case)
            answers.append(theirs)
            if ours != theirs:
                differences.append(f"{case.config.name} {capability} {case.traits}: peer {theirs}, we {ours}")

    accepted = sum("member" in answer for answer in answers)
    record_property("accepted", f"{accepted} of {len(answers)}")
    assert not differences, "\n".join(differences)
    assert len(answers) == 200
    assert 50 <= accepted <= 150
    assert set().union(*answers) == QUERIES.keys()
