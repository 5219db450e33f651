"""Devnet's configuration file: its fields, defaults and error messages."""

from __future__ import annotations

import json
from pathlib import Path

import pytest

from hlf import policydsl
from hlf.chaincode import Response
from hlf.channel.channelconfig import BatchSettings
from hlf.devnet.__main__ import _parse_chaincode_options
from hlf.devnet.chaincode import ChaincodeServer
from hlf.devnet.config import ChaincodeConfig, DevnetConfig, InvalidConfig
from hlf.devnet.initial_chaincodes import configured_chaincodes, import_factories

MINIMAL = {
    "schema": 1,
    "output": "/tmp/net",
    "organisations": [{"name": "org1", "msp_id": "Org1MSP"}, {"name": "org2", "msp_id": "Org2MSP"}],
}
CHAINCODE = {"name": "kv", "addresses": {"Org1MSP": "127.0.0.1:7052"}}


def read(**changes: object) -> DevnetConfig:
    return DevnetConfig.from_json(json.dumps({**MINIMAL, **changes}))


def test_a_minimal_configuration_gets_defaults():
    config = read()
    assert config.channel == "fl"
    assert config.state is None
    assert config.endorsement == "majority"
    assert config.batch.timeout == 0
    assert [each.peer_port for each in config.organizations] == [0, 0]


def test_a_configuration_round_trips_through_json():
    tls = ChaincodeServer("h:1", "kv_1.0", root_cert="ROOT", client_cert="CERT", client_key="KEY")
    config = DevnetConfig.default(
        Path("/tmp/home"),
        3,
        chaincodes=(ChaincodeConfig("kv", {"Org2MSP": tls}, version="2", sequence=4, init_required=True),),
        client_attributes={"role": "x"},
        endorsement="any",
        batch=BatchSettings(timeout=0.25),
        execution="once",
        control_port=0,
    )
    assert DevnetConfig.from_json(config.to_json()) == config


@pytest.mark.parametrize(
    ("changes", "text"),
    [
        ({"schema": 2}, "schema: this devnet reads version 1, not 2"),
        ({"colour": "red"}, "colour: unknown field"),
        ({"organisations": []}, "at least one is needed"),
        ({"organisations": [{"name": "org1"}]}, "msp_id"),
        ({"organisations": [{"name": "Org 1", "msp_id": "A"}]}, "'Org 1' is not a host name"),
        ({"organisations": 2 * [{"name": "org1", "msp_id": "A"}]}, "two have the same name"),
        ({"organisations": [{"name": "a", "msp_id": "A"}, {"name": "b", "msp_id": "A"}]}, "two have the same MSP id"),
        (
            {"organisations": [{"name": "a", "msp_id": "A", "peer_port": "7051"}]},
            "peer_port: expected a whole number from 0 to 65535, found '7051'",
        ),
        ({"organisations": [{"name": "a", "msp_id": "A", "peer_port": True}]}, "peer_port: expected a whole number"),
        ({"organisations": [{"name": "a", "msp_id": "A", "peer_port": 7, "ca_port": 7}]}, "ports: one is given twice"),
        ({"organisations": ["org1"]}, r"organisations\[0\]"),
        ({"channel": "FL"}, "'FL' is not a channel's name"),
        ({"execution": "twice"}, "execution: either"),
        ({"output": None}, "output: expected a text, found 'null'"),
        (
            {"chaincodes": [{**CHAINCODE, "addresses": {"Org9MSP": "h:1"}}]},
            "kv names Org9MSP, which is not an organisation",
        ),
        (
            {"chaincodes": [{**CHAINCODE, "addresses": {"Org1MSP": 7052}}]},
            "addresses.Org1MSP: expected 'host:port' or an object",
        ),
        ({"chaincodes": [{**CHAINCODE, "addresses": {"Org1MSP": {"tls_required": True}}}]}, "address not provided"),
        ({"batch": {"max": 1}}, "batch.max: unknown field"),
        ({"client_attributes": {"a": 1}}, "client_attributes.a: expected a text, found '1'"),
    ],
)
def test_an_invalid_field_is_named_in_the_error(changes, text):
    with pytest.raises(InvalidConfig, match=text):
        read(**changes)


def test_a_configuration_must_be_a_json_object():
    with pytest.raises(InvalidConfig, match="no JSON"):
        DevnetConfig.from_json("{")
    with pytest.raises(InvalidConfig, match="expected fields with names"):
        DevnetConfig.from_json("[]")


def policy_of(endorsement: str) -> str:
    config = read(chaincodes=[CHAINCODE], endorsement=endorsement)
    definition = configured_chaincodes(config)["kv"].definition
    parameter = definition.validation_parameter
    if endorsement == "majority":
        assert b"/Channel/Application/Endorsement" in parameter
        return "majority"
    from fabric_protos.peer import policy_pb2

    return policydsl.to_string(policy_pb2.ApplicationPolicy.FromString(parameter).signature_policy)


def test_an_endorsement_policy_has_a_name_or_is_written_out():
    assert policy_of("majority") == "majority"
    assert policydsl.parse(policy_of("all")) == policydsl.parse("AND('Org1MSP.peer', 'Org2MSP.peer')")
    assert policydsl.parse(policy_of("any")) == policydsl.parse("OR('Org1MSP.peer', 'Org2MSP.peer')")
    assert policydsl.parse(policy_of("OR('Org2MSP.peer')")) == policydsl.parse("OR('Org2MSP.peer')")
    with pytest.raises(InvalidConfig, match="endorsement"):
        policy_of("NOT('Org1MSP.peer')")


def test_a_chaincodes_own_policy_is_stronger_than_the_general_one():
    config = read(chaincodes=[{**CHAINCODE, "endorsement": "any"}, {**CHAINCODE, "name": "other"}])
    one, other = configured_chaincodes(config).values()
    assert one.definition.validation_parameter != other.definition.validation_parameter


def test_chaincodes_are_named_on_the_command_line():
    (kv,) = _parse_chaincode_options(["kv@org1=127.0.0.1:1", "kv@org3=127.0.0.1:3"])
    assert kv == ChaincodeConfig(
        "kv", {"Org1MSP": ChaincodeServer("127.0.0.1:1"), "Org3MSP": ChaincodeServer("127.0.0.1:3")}
    )


@pytest.mark.parametrize("text", ["kv", "kv@org1", "kv@=h:1", "@org1=h:1", "kv@hospital=h:1"])
def test_a_malformed_chaincode_option_shows_the_expected_form(text):
    with pytest.raises(InvalidConfig, match="NAME@ORG=ADDRESS is needed"):
        _parse_chaincode_options([text])


OWN = ChaincodeServer.in_process("fl_chaincode.server:FLChaincode", "kv_1.0")


@pytest.mark.parametrize("address", ["inside:fl_chaincode.server:FLChaincode", "inside", {"address": "inside"}])
def test_the_address_inside_selects_an_in_process_chaincode(address):
    config = read(chaincodes=[{**CHAINCODE, "id": "kv_1.0", "addresses": {"Org1MSP": address}}])

    assert config.chaincodes[0].servers == {"Org1MSP": OWN}
    assert DevnetConfig.from_json(config.to_json()) == config
    assert _parse_chaincode_options(["kv@org1=inside"])[0].servers["Org1MSP"].inside == OWN.inside


def test_an_in_process_chaincodes_factory_is_imported_by_name():
    config = read(chaincodes=[{**CHAINCODE, "addresses": {"Org1MSP": "inside:hlf.chaincode.response:Response"}}])

    assert import_factories(configured_chaincodes(config)) == {"hlf.chaincode.response:Response": Response}


@pytest.mark.parametrize("address", ["inside:7052", "insider:7052", "127.0.0.1:7052"])
def test_a_host_may_be_called_inside(address):
    (chaincode,) = read(chaincodes=[{**CHAINCODE, "addresses": {"Org1MSP": address}}]).chaincodes

    assert chaincode.servers == {"Org1MSP": ChaincodeServer(address)}


@pytest.mark.parametrize("missing", ["no_such_module:Assets", "hlf.chaincode.response:Assets"])
def test_a_factory_that_cannot_be_imported_is_named_with_a_remedy(missing):
    config = read(chaincodes=[{**CHAINCODE, "addresses": {"Org1MSP": f"inside:{missing}"}}])

    with pytest.raises(
        InvalidConfig, match=f"kv is to be executed by devnet, and {missing} cannot be imported"
    ) as error:
        import_factories(configured_chaincodes(config))

    assert "or give the host:port of a process" in str(error.value)
