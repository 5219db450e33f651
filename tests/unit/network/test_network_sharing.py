"""Bootstrap bundles that organisations on separate machines exchange, and the bundles that are rejected."""

import base64
import datetime
import json
from dataclasses import replace
from types import SimpleNamespace

import pytest
import yaml
from cryptography.hazmat.primitives.asymmetric import ec
from fabric_protos.common import common_pb2, configtx_pb2
from signed_chains import policy_of

from fabric_fl.network import Consortium, ExchangeError, up
from fabric_fl.network.consortium import Address
from fabric_fl.network.directory import Home
from fabric_fl.network.errors import ConsortiumError, NetworkChangedError
from fabric_fl.network.fabric import bootstrap_bundle
from fabric_fl.network.fabric.enrolment import enrolments
from fabric_fl.network.fabric.layout import FabricLayout
from fabric_fl.network.fabric.topology import Topology, local_ports
from fabric_fl.network.plan import NetworkPlan, resolve_ports, save
from hlf import protoutil
from hlf.authority import CertificateAuthority, subject_name
from hlf.certificates import certificate_pem
from hlf.devnet.genesis import genesis_block
from hlf.devnet.identity import Organization

DEFAULT = Consortium.default(3)
CONSORTIUM = replace(
    DEFAULT,
    orderers=(),
    organisations=tuple(
        replace(organisation, orderers=(Address(f"node.{organisation.name}.example", 7050),))
        for organisation in DEFAULT.organisations
    ),
)
TOPOLOGY = Topology.of(CONSORTIUM, {name: 20_000 + index for index, name in enumerate(local_ports(CONSORTIUM))})
EARLIER_POLICIES = {
    "Readers": "ANY Readers",
    "Writers": "ANY Writers",
    "Admins": "MAJORITY Admins",
    "Endorsement": "MAJORITY Endorsement",
    "LifecycleEndorsement": "MAJORITY Endorsement",
}
EVERYBODY = "ID: Org1MSP\nID: Org2MSP\nID: Org3MSP"


def genesis(says, rules=EARLIER_POLICIES, nonce=0):
    config = configtx_pb2.Config()
    for organisation in CONSORTIUM.organisations:
        if f"ID: {organisation.msp_id}" in says:
            config.channel_group.groups["Application"].groups[organisation.msp_id].mod_policy = "Admins"
    policies = config.channel_group.groups["Application"].policies
    for name, rule in rules.items():
        policies[name].policy.CopyFrom(policy_of(rule))
    header = common_pb2.ChannelHeader(type=common_pb2.CONFIG, channel_id="fl", tx_id=str(nonce))
    payload = common_pb2.Payload(
        header=common_pb2.Header(channel_header=header.SerializeToString()),
        data=configtx_pb2.ConfigEnvelope(config=config).SerializeToString(),
    )
    envelope = common_pb2.Envelope(payload=payload.SerializeToString()).SerializeToString()
    return protoutil.new_block(0, b"", [envelope]).SerializeToString()


class Tools:
    """Render a configuration that says who takes part, as configtxgen does in many more words, with a nonce."""

    def __init__(self, nonce=0):
        self.nonce = nonce

    def run(self, _program, *arguments):
        path = arguments[arguments.index("-outputBlock") + 1]
        folder = arguments[arguments.index("-configPath") + 1]
        text = (folder / "configtx.yaml").read_text()
        policies = yaml.safe_load(text)["Profiles"]["Channel"]["Application"]["Policies"]
        path.write_bytes(genesis(text, {name: policy["Rule"] for name, policy in policies.items()}, self.nonce))

    def version(self):
        return 3, 1, 5


class Machine:
    """An organisation's, with its certificates made."""

    def __init__(self, root, name):
        self.plan = NetworkPlan("fabric", CONSORTIUM, here=(name,))
        self.layout = FabricLayout.of(Home.at(root / name))
        self.name = name
        self.authority = CertificateAuthority.create(f"ca-{name}", name)
        self.tools = Tools(nonce=root.name + name)
        self.write(self.layout.ca_certificate(f"ca-{name}"), self.authority.certificate_pem)
        (self.layout.msp(name)).mkdir(parents=True)
        key = ec.generate_private_key(ec.SECP256R1()).public_key()
        certificate = self.authority.issue(key, subject_name(f"orderer0-{name}", ("orderer",)))
        self.write(self.layout.node(f"orderer0-{name}") / "tls" / "server.crt", certificate_pem(certificate))
        self.write(self.layout.node(f"orderer0-{name}") / "tls" / "server.key", b"PRIVATE KEY")

    def write(self, path, content):
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(content)

    def pack(self):
        return bootstrap_bundle.pack(self.plan, TOPOLOGY, self.layout)

    def unpack(self, content):
        return bootstrap_bundle.unpack(content, self.plan, TOPOLOGY, self.layout, self.tools)

    def lacking(self):
        return bootstrap_bundle.missing_organisations(TOPOLOGY, self.layout)


@pytest.fixture
def machines(tmp_path):
    return [Machine(tmp_path, name) for name in ("org1", "org2", "org3")]


@pytest.fixture
def founded(machines):
    """Exchange the parts between all machines, and let the founder make the genesis block."""
    for machine in machines:
        for other in machines:
            machine.unpack(other.pack())
    founder = machines[0]
    founder.layout.configtx.mkdir()
    bootstrap_bundle.make_genesis(founder.tools, CONSORTIUM, TOPOLOGY, founder.layout, founder.layout.genesis)
    return machines


def test_parts_hold_certificates_and_no_key_and_complete_each_other(machines):
    one, two, three = machines
    assert one.lacking() == ["org2", "org3"]
    assert b"PRIVATE KEY" not in one.pack()

    assert one.unpack(two.pack()) == ["org2"]
    assert one.unpack(two.pack()) == ["org2"], "the same again changes nothing"
    assert one.lacking() == ["org3"]
    one.unpack(three.pack())

    assert one.lacking() == []
    assert (one.layout.msp("org3") / "cacerts" / "ca.pem").read_bytes() == three.authority.certificate_pem
    assert not (one.layout.node("orderer0-org2") / "tls" / "server.key").exists()


def test_genesis_block_is_accepted_if_it_matches_the_local_rendering(founded):
    founder, other, _ = founded

    other.unpack(founder.pack())

    assert other.layout.genesis.read_bytes() == founder.layout.genesis.read_bytes()
    assert json.loads(other.pack())["genesis"] is None, "only the founder hands it on"


def test_a_first_block_with_an_earlier_releases_implicit_policies_is_accepted(founded):
    founder, other, _ = founded
    founder.layout.genesis.write_bytes(genesis(EVERYBODY))

    other.unpack(founder.pack())

    assert other.layout.genesis.read_bytes() == founder.layout.genesis.read_bytes()


@pytest.mark.parametrize(
    "changes",
    [
        {"Endorsement": "ANY Endorsement"},
        {"Endorsement": "OR('Org1MSP.peer')", "ListedEndorsement": "MAJORITY Members"},
        {"Endorsement": "OutOf(2, 'Org1MSP.peer', 'Org2MSP.peer', 'Org3MSP.peer')"},  # Without its mark, it goes stale.
    ],
)
def test_a_first_block_with_another_configuration_is_refused(founded, changes):
    founder, other, _ = founded
    founder.layout.genesis.write_bytes(genesis(EVERYBODY, EARLIER_POLICIES | changes))

    with pytest.raises(ExchangeError, match=r"another configuration than consortium\.yaml and the parts here give"):
        other.unpack(founder.pack())
    other.plan = replace(other.plan, here=("orderer",))
    with pytest.raises(ExchangeError, match="another configuration"):
        other.unpack(founder.pack())

    assert not other.layout.genesis.exists()


def test_a_first_block_that_leaves_a_third_party_out_is_refused(founded):
    founder, other, _ = founded
    founder.layout.genesis.write_bytes(genesis("ID: Org1MSP\nID: Org2MSP"))

    with pytest.raises(ExchangeError, match="another configuration"):
        other.unpack(founder.pack())


def test_a_first_block_cannot_be_checked_before_all_parts_are_there(machines, founded, tmp_path):
    late = Machine(tmp_path / "late", "org2")

    with pytest.raises(ExchangeError, match="before the files of org3 are imported"):
        late.unpack(founded[0].pack())


def test_different_second_genesis_block_is_rejected(founded):
    founder, other, _ = founded
    other.unpack(founder.pack())
    founder.layout.genesis.write_bytes(genesis((founder.layout.configtx / "configtx.yaml").read_text(), nonce="again"))

    with pytest.raises(ExchangeError, match="a different first block has already been imported"):
        other.unpack(founder.pack())


@pytest.fixture
def newcomer(machines):
    """org3 joins a channel that org1 and org2 founded, with org9, which has left since."""
    founders = [Organization.create(name, f"{name.capitalize()}MSP") for name in ("org1", "org2", "org9")]
    machine = machines[2]
    for other, founder in zip(machines[:2], founders, strict=False):
        machine.unpack(other.pack())
        machine.write(machine.layout.ca_certificate(f"ca-{other.name}"), certificate_pem(founder.msp().root_certs[0]))

    def take(channel="fl", members=founders):
        anchors = {member.msp_id: ("elsewhere", 2) for member in members}
        block = genesis_block(channel, members, members[0], orderer_address=("elsewhere", 1), anchor_peers=anchors)
        bootstrap_bundle.store_genesis(block.SerializeToString(), machine.plan, TOPOLOGY, machine.layout, machine.tools)

    return take, founders, machine.layout.genesis


def test_a_newcomer_takes_a_first_block_with_former_members_and_other_settings(newcomer):
    take, _, file = newcomer
    take()
    assert file.exists()


def test_a_newcomer_refuses_the_first_block_of_another_channel(newcomer):
    take, founders, file = newcomer
    with pytest.raises(ExchangeError, match="belongs to another channel"):
        take(channel="other")
    with pytest.raises(ExchangeError, match="belongs to another channel"):
        take(members=founders[2:])
    with pytest.raises(ExchangeError, match="another root certificate of org2"):
        take(members=[founders[0], Organization.create("org2", "Org2MSP")])
    assert not file.exists()


def test_a_newcomer_takes_the_members_copy_of_an_expired_orderer_certificate(machines, monkeypatch):
    class Later(datetime.datetime):
        @classmethod
        def now(cls, tz=None):
            return super().now(tz) + datetime.timedelta(days=11 * 365)  # these test certificates last ten years

    (part,) = json.loads(machines[1].pack())["parts"]
    monkeypatch.setattr(bootstrap_bundle, "datetime", SimpleNamespace(datetime=Later, UTC=datetime.UTC))

    with pytest.raises(ExchangeError, match="orderer0-org2 expired"):
        bootstrap_bundle.store_certificates(part, TOPOLOGY, machines[0].layout)
    bootstrap_bundle.store_certificates(part, TOPOLOGY, machines[0].layout, is_current=False)
    assert machines[0].lacking() == ["org3"]


def change(content, act):
    document = json.loads(content)
    act(document)
    return json.dumps(document).encode()


def another_root(document):
    document["parts"][0]["root"] = CertificateAuthority.create("ca-org2", "org2").certificate_pem.decode()


def a_leaf_as_root(document):
    document["parts"][0]["root"] = document["parts"][0]["orderers"]["orderer0-org2"]


@pytest.mark.parametrize("content", [b"", b"[]", b"7", b"{", b"\xff", b"null"])
def test_file_that_is_not_a_bundle_is_rejected(machines, content):
    with pytest.raises(ExchangeError, match="`network share` has not written this file"):
        machines[0].unpack(content)


@pytest.mark.parametrize(
    ("act", "complaint"),
    [
        (lambda d: d.update(schema=2), "schema 2"),
        (lambda d: d.update(more=1), "fields that this version does not know"),
        (lambda d: d["parts"][0].update(key="x"), "fields that this version does not know"),
        (lambda d: d.update(parts=7), "`network share` has not written this file"),
        (lambda d: d["parts"][0].update(root=7), "`network share` has not written this file"),
        (lambda d: d["parts"][0].update(orderers=[]), "`network share` has not written this file"),
        (lambda d: d.update(genesis="%"), "`network share` has not written this file"),
        (lambda d: d.update(consortium="0"), "made with another consortium.yaml"),
        (lambda d: d["parts"][0].update(organisation="org9"), "holds org9, which is not in consortium.yaml"),
        (lambda d: d["parts"][0].update(msp_id="Org9MSP"), "another MSP id or other orderers"),
        (lambda d: d["parts"][0].update(orderers={}), "another MSP id or other orderers"),
        (lambda d: d["parts"][0].update(root="x"), "org2's root is not a certificate"),
        (lambda d: d.update(genesis=base64.b64encode(b"x").decode()), "before the files of org3 are imported"),
        (another_root, "orderer0-org2 is not issued by its organisation"),
        (a_leaf_as_root, "not the certificate of an authority"),
    ],
)
def test_malformed_or_inconsistent_bundle_is_rejected(machines, act, complaint):
    one, two, _ = machines

    with pytest.raises(ExchangeError, match=complaint):
        one.unpack(change(two.pack(), act))


def test_bundle_that_replaces_a_known_certificate_is_rejected(machines, tmp_path):
    one, two, _ = machines
    one.unpack(two.pack())

    with pytest.raises(ExchangeError, match="another certificate of org2 is here already"):
        one.unpack(Machine(tmp_path / "impostor", "org2").pack())


def test_share_fails_on_a_machine_that_runs_every_organisation(machines):
    with pytest.raises(ExchangeError, match="runs every organisation here"):
        bootstrap_bundle.pack(NetworkPlan("fabric", CONSORTIUM), TOPOLOGY, machines[0].layout)


def test_machine_runs_and_enrols_only_its_own_organisation(tmp_path):
    part = TOPOLOGY.part(["org2"])

    assert [program.name for program in (*part.authorities, *part.peers, *part.orderers)] == [
        "ca-org2",
        "peer0-org2",
        "orderer0-org2",
    ]
    wanted = enrolments(part.authorities[0], part, Home.at(tmp_path))
    assert [(enrolment.enrollment_id, enrolment.role) for enrolment in wanted] == [
        ("orderer0-org2", "orderer"),
        ("peer0-org2", "peer"),
        ("admin", "admin"),
        ("client", "client"),
    ]


def test_other_organisations_may_be_added_or_removed_on_separate_machines(tmp_path):
    home = Home.at(tmp_path)
    asked = NetworkPlan("fabric", CONSORTIUM, here=("org1",))
    save(home, asked, resolve_ports(home, asked))
    fewer = replace(asked, consortium=replace(CONSORTIUM, organisations=CONSORTIUM.organisations[:2]))

    assert resolve_ports(home, fewer) == fewer
    save(home, fewer, fewer)
    assert resolve_ports(home, asked) == asked

    renamed = tuple(replace(each, msp_id=f"New{each.msp_id}") for each in CONSORTIUM.organisations)
    without_itself = replace(asked, consortium=replace(CONSORTIUM, organisations=CONSORTIUM.organisations[1:]))
    for other in (replace(asked, consortium=replace(CONSORTIUM, organisations=renamed)), without_itself):
        with pytest.raises(NetworkChangedError):
            resolve_ports(home, other)


@pytest.mark.parametrize(
    ("consortium", "here", "complaint"),
    [
        (CONSORTIUM, ("org9",), "--org org9 is not one of org1, org2, org3"),
        (CONSORTIUM, ("orderer",), "--org orderer is not one of"),
        (
            replace(DEFAULT, orderers=(Address("localhost", 0),)),
            ("org1",),
            r"orderers\[0\] is localhost:0: other machines must know every port",
        ),
    ],
)
def test_up_for_one_organisation_needs_a_known_name_and_fixed_ports(tmp_path, consortium, here, complaint):
    with pytest.raises(ConsortiumError, match=complaint):
        up(consortium, home=tmp_path, engine="devnet", here=here)
