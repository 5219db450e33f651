"""What `up` decides before it starts anything: ports, engine, files."""

import hashlib
import json
import os
import socket
import stat
from contextlib import closing
from dataclasses import replace

import pytest

from fabric_fl.network import Batch, Consortium, ExternalChaincode, NetworkError, devnet, down, status, up
from fabric_fl.network.consortium import Address
from fabric_fl.network.devnet import Definition, DevnetEngine, render
from fabric_fl.network.directory import Home
from fabric_fl.network.engine import FABRIC_PROGRAMS, choose_engine
from fabric_fl.network.errors import ConsortiumError, EngineError, NetworkChangedError, NoNetworkError, PortTakenError
from fabric_fl.network.participantfile import write_participant_files
from fabric_fl.network.plan import NetworkPlan, load, resolve_ports, save
from hlf.devnet.config import DevnetConfig
from hlf.osutil.ports import is_free
from hlf.profile import ParticipantFile

CONSORTIUM = Consortium.default(2)


@pytest.fixture
def home(tmp_path):
    return Home.at(tmp_path)


def lay(home: Home, plan: NetworkPlan) -> None:
    save(home, plan, resolve_ports(home, plan))


def on_any_port(organisations: int = 2) -> Consortium:
    consortium = Consortium.default(organisations)
    anywhere = Address("localhost", 0)
    return replace(
        consortium,
        orderers=(anywhere,),
        organisations=tuple(
            replace(organisation, peers=(anywhere,), ca=anywhere, chaincode=anywhere)
            for organisation in consortium.organisations
        ),
    )


def test_the_ports_that_the_first_up_chose_stay(home):
    asked = NetworkPlan("devnet", on_any_port())

    first = resolve_ports(home, asked)
    save(home, asked, first)

    assert resolve_ports(home, asked) == first == load(home)
    assert all(address.port for address in first.consortium.addresses().values())


def test_another_network_in_the_same_directory_is_refused_and_the_difference_named(home):
    lay(home, NetworkPlan("devnet", Consortium.default(2)))

    with pytest.raises(NetworkChangedError, match=r"another network: memory was False, now True\n"):
        resolve_ports(home, NetworkPlan("devnet", Consortium.default(2), memory=True))
    moved = Consortium.default(2).on_free_ports()
    with pytest.raises(NetworkChangedError, match=r"org2.ca was localhost:7064, now localhost:\d+") as refused:
        resolve_ports(home, NetworkPlan("devnet", moved))
    assert f"`fabric-fl network up --home {home.root}-2`" in refused.value.remedy
    with pytest.raises(NetworkChangedError, match=r"org2 \(Org2MSP\) is missing"):
        resolve_ports(home, NetworkPlan("devnet", Consortium.default(1)))


def test_devnet_adds_new_organisations_and_the_others_keep_their_ports(home):
    lay(home, NetworkPlan("devnet", on_any_port(2)))
    before = load(home).consortium

    grown = resolve_ports(home, NetworkPlan("devnet", on_any_port(3))).consortium

    assert grown.organisations[:2] == before.organisations
    assert grown.orderers == before.orderers
    assert grown.organisations[2].msp_id == "Org3MSP"
    assert len(set(grown.addresses().values())) == 10, "the newcomer has ports of its own"


def test_a_newcomer_brings_a_process_of_its_own_for_a_chaincode_that_others_run(home):
    assets = [ExternalChaincode("assets", f"org{number}", f"h:{number}") for number in (1, 2, 3)]
    lay(home, NetworkPlan("devnet", Consortium.default(2), chaincodes=tuple(assets[:2])))

    assert resolve_ports(
        home, NetworkPlan("devnet", Consortium.default(3), chaincodes=tuple(assets))
    ).chaincodes == tuple(assets)
    with pytest.raises(NetworkChangedError, match="chaincodes was"):
        resolve_ports(home, NetworkPlan("devnet", Consortium.default(2), chaincodes=tuple(assets[:1])))


@pytest.mark.parametrize(
    "network", [NetworkPlan("devnet", Consortium.default(2), memory=True), NetworkPlan("fabric", CONSORTIUM)]
)
def test_in_memory_devnet_and_single_machine_fabric_reject_new_organisations(home, network):
    lay(home, network)

    with pytest.raises(NetworkChangedError, match=r"another network: org3 \(Org3MSP\) is new\n"):
        resolve_ports(home, replace(network, consortium=Consortium.default(3)))


@pytest.mark.parametrize("here", [(), ("org1",)])
def test_an_organisation_gets_more_peers_and_keeps_those_that_it_has(home, here):
    first, second = CONSORTIUM.organisations
    two = replace(first, peers=(*first.peers, Address("localhost", 7151)))
    lay(home, NetworkPlan("fabric", CONSORTIUM, here=here))
    asked = NetworkPlan("fabric", replace(CONSORTIUM, organisations=(two, second)), here=here)

    assert resolve_ports(home, asked) == asked
    save(home, asked, asked)
    with pytest.raises(NetworkChangedError, match=r"org1.peers was localhost:7051, localhost:7151, now localhost:7051"):
        resolve_ports(home, NetworkPlan("fabric", CONSORTIUM, here=here))


def test_a_directory_without_a_network_has_nothing_to_show(home):
    with pytest.raises(NoNetworkError, match="there is no network in"):
        status(home.root)


def test_a_damaged_record_is_named(home):
    home.record.write_text('{"schema": 1}')

    with pytest.raises(NetworkError, match=r"network.json cannot be read"):
        load(home)


def test_wiping_deletes_a_network_and_nothing_else(tmp_path):
    (tmp_path / "network").mkdir()
    (tmp_path / "papers").mkdir()
    (tmp_path / "papers" / "thesis").write_text("irreplaceable")
    lay(Home.at(tmp_path / "network"), NetworkPlan("devnet", Consortium.default(1)))

    assert down(tmp_path / "papers", wipe=True) is False
    assert down(tmp_path / "network", wipe=True) is False

    assert (tmp_path / "papers" / "thesis").exists()
    assert not (tmp_path / "network").exists()


def test_down_without_wipe_keeps_the_state(home):
    lay(home, NetworkPlan("devnet", Consortium.default(1)))

    down(home.root)

    assert home.record.exists()


def test_a_taken_port_is_named_with_the_remedy_and_nothing_is_started(home):
    consortium = Consortium.default(2).on_free_ports()
    taken = consortium.organisations[1].peers[0].port
    with closing(socket.create_server(("127.0.0.1", taken))), pytest.raises(PortTakenError) as refused:
        up(consortium, home=home.root, engine="devnet")

    assert refused.value.message == f"port {taken} (org2.peers[0]) is taken by another process"
    assert "org2.peers[0]" in refused.value.remedy
    assert not home.supervisor_config.exists()
    assert not home.record.exists(), "after changing the port it would count as another network"


@pytest.mark.parametrize(
    "chaincode",
    [
        ExternalChaincode("fl", "org7", "h:1"),
        ExternalChaincode("f l", "org1", "h:1"),
        ExternalChaincode("fl", "org1", "h"),
    ],
)
def test_a_chaincode_of_ones_own_needs_a_name_an_organisation_and_an_address(home, chaincode):
    with pytest.raises(ConsortiumError, match=r"^FL-NETWORK-CONSORTIUM: --chaincode f"):
        up(Consortium.default(1), home=home.root, engine="devnet", chaincodes=[chaincode])


def test_devnet_is_taken_when_no_fabric_is_found_and_one_line_says_so():
    engine, notice = choose_engine(None, {"PATH": "/nowhere"})

    assert engine.name == "devnet"
    assert notice.startswith("No Hyperledger Fabric was found on PATH or in FABRIC_BIN, so this is devnet")
    assert "without fault tolerance or decentralisation" in notice
    assert "\n" not in notice


def lay_programs(folder, names):
    for name in names:
        program = folder / name
        program.write_text("#!/bin/sh\n")
        program.chmod(program.stat().st_mode | stat.S_IXUSR)
    return {"PATH": "/nowhere", "FABRIC_BIN": f"/none{os.pathsep}{folder}"}


def test_fabric_without_one_of_its_programs_is_refused_with_what_is_missing(tmp_path):
    environ = lay_programs(tmp_path, FABRIC_PROGRAMS[1:])

    with pytest.raises(EngineError, match=r"^FL-NETWORK-ENGINE: peer not found on PATH or in FABRIC_BIN\n"):
        choose_engine(None, {"ENGINE": "fabric", **environ})
    with pytest.raises(EngineError, match="peer not found"):
        choose_engine(None, environ)  # FABRIC_BIN asks for Fabric, too
    engine, notice = choose_engine(None, {"PATH": str(tmp_path)})
    assert engine.name == "devnet"
    assert notice.startswith("peer not found on PATH or in FABRIC_BIN, so this is devnet")


def test_fabric_is_taken_where_all_its_programs_are_found(tmp_path):
    engine, notice = choose_engine(None, lay_programs(tmp_path, FABRIC_PROGRAMS))

    assert engine.name == "fabric"
    assert notice == f"Hyperledger Fabric, its programs from {tmp_path}."


def test_an_argument_goes_before_the_variable_and_unknown_engines_are_refused():
    assert choose_engine("devnet", {"ENGINE": "fabric", "PATH": ""})[0].name == "devnet"
    with pytest.raises(EngineError, match="there is no engine 'besu'"):
        choose_engine("besu", {})


@pytest.mark.parametrize("extra", ["orderers", "peers"])
def test_devnet_refuses_what_it_cannot_run(extra):
    consortium = Consortium.default(1)
    two = (Address("localhost", 1), Address("localhost", 2))
    if extra == "orderers":
        consortium = replace(consortium, orderers=(*two, Address("localhost", 3)))
    else:
        consortium = replace(consortium, organisations=(replace(consortium.organisations[0], peers=two),))

    with pytest.raises(EngineError, match="devnet has one"):
        DevnetEngine().check(NetworkPlan("devnet", consortium))


def test_devnet_executes_the_contract_unless_somebody_else_runs_a_process_of_it(home):
    plan = NetworkPlan(
        "devnet",
        Consortium.default(2),
        memory=True,
        chaincodes=(ExternalChaincode("fl", "org2", "127.0.0.1:9"), ExternalChaincode("basic", "org1", "127.0.0.1:8")),
    )

    assert [program.name for program in DevnetEngine().programs(plan, home)] == ["devnet"]
    config = DevnetConfig.from_json(json.dumps(render(plan, home, Definition("fl_1.0:ab", 1))))

    assert config.state is None
    assert {
        chaincode.name: {msp_id: server.address for msp_id, server in chaincode.servers.items()}
        for chaincode in config.chaincodes
    } == {
        "fl": {"Org1MSP": "inside:fl_chaincode.server:FLChaincode", "Org2MSP": "127.0.0.1:9"},
        "basic": {"Org1MSP": "127.0.0.1:8"},
    }


def test_devnet_configuration_follows_the_consortium(home):
    consortium = replace(
        Consortium.default(2),
        channel="trial",
        endorsement="all",
        batch=Batch(max_messages=7, max_bytes=4096, preferred_bytes=2048, timeout_ms=250),
    )

    config = DevnetConfig.from_json(
        json.dumps(render(NetworkPlan("devnet", consortium), home, Definition("fl_1.0:ab", 3)))
    )

    assert (config.channel, config.endorsement, config.orderer.port) == ("trial", "all", 7050)
    assert [
        (organization.msp_id, organization.peer_port, organization.ca_port) for organization in config.organizations
    ] == [
        ("Org1MSP", 7051, 7054),
        ("Org2MSP", 7061, 7064),
    ]
    batch = config.batch
    assert (batch.max_message_count, batch.absolute_max_bytes, batch.preferred_max_bytes) == (7, 4096, 2048)
    assert batch.timeout == 0.25
    assert config.output == home.root
    assert config.state is not None
    assert config.state.is_relative_to(home.root)


def test_devnet_of_an_earlier_version_is_not_restarted_for_a_renamed_setting(home):
    plan = NetworkPlan("devnet", Consortium.default(2), memory=True)

    (program,) = DevnetEngine().programs(plan, home)

    written = (home.root / "devnet.json").read_text()
    earlier = written.replace("inside:fl_chaincode.server:FLChaincode", "inside")
    assert earlier != written
    assert program.environment["DEVNET_CONFIG"] == hashlib.sha256(earlier.encode()).hexdigest()


def test_changed_contract_is_the_next_sequence_on_devnet(home, monkeypatch):
    plan, engine = NetworkPlan("devnet", Consortium.default(2)), DevnetEngine()

    def up() -> tuple[int, str, str]:
        (program,) = engine.programs(plan, home)
        (chaincode,) = json.loads((home.root / "devnet.json").read_text())["chaincodes"]
        return chaincode["sequence"], chaincode["id"], program.environment["DEVNET_CONFIG"]

    first = up()
    (home.root / "devnet").mkdir()
    assert up() == first, "supervisord must see nothing new"
    monkeypatch.setattr(devnet, "rules_digest", lambda: "07" * 32)
    second = up()

    assert (first[0], second[0]) == (1, 2)
    assert first[1] != second[1]
    assert first[2] != second[2], "devnet must be started anew"
    assert up() == second


def test_a_new_member_raises_the_chaincode_sequence_if_the_policy_names_all_members(home):
    def sequences(members: int, endorsement: str) -> dict[str, int]:
        consortium = replace(Consortium.default(members), endorsement=endorsement)
        plan = NetworkPlan("devnet", consortium, chaincodes=(ExternalChaincode("basic", "org1", "127.0.0.1:8"),))
        DevnetEngine().programs(plan, home)
        config = json.loads((home.root / "devnet.json").read_text())
        return {chaincode["name"]: chaincode["sequence"] for chaincode in config["chaincodes"]}

    (home.root / "devnet").mkdir()

    assert sequences(2, "all") == {"fl": 1, "basic": 1}
    assert sequences(3, "all") == {"fl": 2, "basic": 2}
    assert sequences(3, "all") == {"fl": 2, "basic": 2}
    assert sequences(4, "majority") == {"fl": 2, "basic": 2}, "the channel counts its members itself"


def test_a_ledger_in_memory_is_not_upgraded_because_it_would_be_lost(home, monkeypatch):
    plan, engine = NetworkPlan("devnet", Consortium.default(2), memory=True), DevnetEngine()

    before = engine.programs(plan, home)
    monkeypatch.setattr(devnet, "rules_digest", lambda: "07" * 32)

    assert engine.programs(plan, home) == before


def test_a_network_whose_contract_others_run_in_part_is_not_upgraded_by_every_up(home):
    plan = NetworkPlan("devnet", Consortium.default(2), chaincodes=(ExternalChaincode("fl", "org2", "127.0.0.1:9"),))
    (home.root / "devnet").mkdir()

    assert DevnetEngine().programs(plan, home) == DevnetEngine().programs(plan, home)


def test_participant_files_name_the_own_store_and_the_others_and_are_never_overwritten(home):
    plan = NetworkPlan("devnet", Consortium.default(3))
    write_participant_files(home, plan)
    path = home.root / "org2" / "participant.json"
    record = json.loads(path.read_text())

    assert record == {
        "schema": 1,
        "msp_id": "Org2MSP",
        "channel": "fl",
        "chaincode": "fl",
        "private": "private",
        "store": "blobs",
        "stores": {"Org1MSP": "../org1/blobs", "Org3MSP": "../org3/blobs"},
        "keep": "horizon",
        "least": 10,
    }

    path.write_text(json.dumps({**record, "store": "s3://bucket"}))
    write_participant_files(home, plan)
    assert json.loads(path.read_text())["store"] == "s3://bucket"


BY_HAND = """{ "schema": 1, "msp_id": "Org1MSP",
  "stores": {%s},
  "store": "s3://bucket",   "private": "private", "channel": "fl", "chaincode": "fl",
\t"store_options": {"Org1MSP": {"key": "}\\", \\"stores\\": {"}}
}"""


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ("", '"Org2MSP": "../org2/blobs", "Org3MSP": "https://org3.example"'),
        ('"Org2MSP": "file:///mnt/two"', '"Org2MSP": "file:///mnt/two", "Org3MSP": "https://org3.example"'),
        (
            '\r\n    "Org2MSP": "/mnt/zwölf"\r\n  ',
            '\r\n    "Org2MSP": "/mnt/zwölf",\r\n    "Org3MSP": "https://org3.example"\r\n  ',
        ),
        ('"Org3MSP": "/mnt/3", "Org2MSP": "/mnt/2"', '"Org3MSP": "/mnt/3", "Org2MSP": "/mnt/2"'),
    ],
    ids=["none", "one", "lines", "all"],
)
@pytest.mark.parametrize("encoding", ["utf-8", "utf-8-sig", "utf-16"])
def test_new_members_stores_are_added_to_participant_json_without_other_changes(home, before, after, encoding):
    third = Consortium.default(3).organisations[2]
    organisations = (*Consortium.default(2).organisations, replace(third, blobs="https://org3.example"))
    plan, told = NetworkPlan("fabric", replace(Consortium.default(3), organisations=organisations)), []
    path = home.root / "org1" / "participant.json"
    path.parent.mkdir()
    path.write_bytes((BY_HAND % before).encode(encoding))
    path.chmod(0o640)

    write_participant_files(home, plan, told.append)

    assert path.read_bytes() == (BY_HAND % after).encode(encoding)
    assert path.stat().st_mode & 0o777 == 0o640
    assert len(told) == (before != after)
    assert sorted(ParticipantFile.load(path).stores) == ["Org2MSP", "Org3MSP"]


def test_a_file_that_cannot_be_read_stays_as_it_is_and_is_named(home):
    path, told = home.root / "org1" / "participant.json", []
    path.parent.mkdir()
    path.write_text('{"stores": ')

    write_participant_files(home, NetworkPlan("devnet", Consortium.default(2)), told.append)

    assert path.read_text() == '{"stores": '
    assert str(path) in told[0]


@pytest.mark.parametrize(
    ("blobs", "store"),
    [
        ("s3://fl/org1", "s3://fl/org1"),
        ("gs://fl", "gs://fl"),
        ("az://fl", "az://fl"),
        ("https://org1.example", "blobs"),
    ],
)
def test_an_organisation_writes_into_its_bucket_and_beside_its_web_server(home, blobs, store):
    first, second = Consortium.default(2).organisations
    consortium = replace(Consortium.default(2), organisations=(replace(first, blobs=blobs), second))

    write_participant_files(home, NetworkPlan("devnet", consortium))

    own, other = (json.loads((home.root / name / "participant.json").read_text()) for name in ("org1", "org2"))
    assert (own["store"], other["stores"]["Org1MSP"]) == (store, blobs)


def test_default_network_moves_only_the_ports_that_are_taken(tmp_path):
    asked = Consortium.default(2).on_free_ports()
    taken = asked.organisations[0].peers[0].port

    with closing(socket.create_server(("127.0.0.1", taken))):
        moved = asked.where_free(is_free)

    assert moved.organisations[0].peers[0].port != taken
    assert moved.organisations[1] == asked.organisations[1]
    assert moved.orderers == asked.orderers
