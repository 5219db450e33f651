"""The policies that list a new channel's members: whom they accept, how they change, and what `doctor` says."""

import functools
import itertools
import json
import os
import subprocess
import sys
from dataclasses import replace
from pathlib import Path

import member_updates
import pytest
from earlier_release import is_in_history, unpack
from fabric_protos.common import policies_pb2
from member_updates import changed, updates
from signed_chains import policy_of

from fabric_fl.network import Consortium
from fabric_fl.network.directory import Home
from fabric_fl.network.doctor.finding import Weakness
from fabric_fl.network.doctor.lists import check_lists
from fabric_fl.network.fabric import configupdate, genesis, listed_policies
from fabric_fl.network.fabric.configupdate import with_change
from fabric_fl.network.fabric.layout import FabricLayout
from fabric_fl.network.fabric.topology import Topology, local_ports
from hlf import policydsl
from hlf.channel.channelconfig import ChannelConfig
from hlf.devnet.genesis import genesis_block
from hlf.devnet.identity import Organization

RELEASE = "4c1614df"
RULES = ("majority", "all", "any")
CUSTOM = "AND('Org1MSP.peer', 'Org2MSP.peer')"
STEPS = (
    *("admit Org4MSP", "guest Org5MSP", "guest Org6MSP", "dismiss Org1MSP"),
    *("admit Org1MSP", "dismiss Org5MSP", "dismiss Org6MSP", "dismiss Org2MSP"),
)


@functools.cache
def members():
    return [Organization.create(f"org{number}", f"Org{number}MSP") for number in range(1, 7)]


@functools.cache
def described(count=6):
    """Return a configuration with implicit policies."""
    anchors = {each.msp_id: ("localhost", 7051) for each in members()}
    orderer = Organization.create("orderer", "OrdererMSP", node_role="orderer")
    block = genesis_block("fl", members()[:count], orderer, orderer_address=("localhost", 7050), anchor_peers=anchors)
    return configupdate.config_of(block.SerializeToString())


def application(config):
    return config.channel_group.groups["Application"]


def with_policies(config, member=None, **rules):
    """Return a configuration with these policies of the channel, or of one member, in configtx.yaml's syntax."""

    def change(config):
        group = application(config).groups[member] if member else application(config)
        for name, rule in rules.items():
            group.policies[name].policy.CopyFrom(policy_of(rule))
            group.policies[name].mod_policy = "Admins"

    return with_change(config, change)


def new_channel(endorsement="majority"):
    """Return a channel of three with the policies of today's configtx.yaml."""
    consortium = replace(Consortium.default(3), endorsement=endorsement)
    topology = Topology.of(consortium, dict.fromkeys(local_ports(consortium), 1))
    profile = genesis.settings(consortium, topology, FabricLayout.of(Home.at("unused")), (3, 1))["Profiles"]["Channel"]
    return with_policies(
        described(3), **{name: each["Rule"] for name, each in profile["Application"]["Policies"].items()}
    )


def earlier_channel(endorsement="majority"):
    rule = f"{endorsement.upper()} Endorsement" if endorsement in RULES else endorsement
    return with_policies(described(3), Endorsement=rule)


def peers(needed, *numbers):
    named = ", ".join(f"'Org{number}MSP.peer'" for number in numbers)
    return f"OutOf({needed}, {named})"


def endorsement_of(config):
    return policies_pb2.SignaturePolicyEnvelope.FromString(application(config).policies["Endorsement"].policy.value)


def problems(config):
    return [each.problem for each in check_lists(config, "`relist`") if "policy Endorsement " in each.problem]


def accepted(config):
    """Return which policies accept each single identity, two of one member, and each set of peers or administrators."""
    channel = ChannelConfig.from_config("fl", config)
    roles = [[getattr(each, role).identity for each in members()] for role in ("node", "admin", "client")]
    signers = [*zip(*roles[:2], strict=True), *zip(roles[2])]
    signers += [each for role in roles[:2] for count in range(7) for each in itertools.combinations(role, count)]
    names = ("Endorsement", "LifecycleEndorsement", "Admins", "Readers", "Writers", "/Channel/Writers")
    return {name: [channel.evaluate(name, each) for each in signers] for name in names}


@pytest.mark.parametrize("endorsement", [*RULES, CUSTOM])
def test_a_new_channel_accepts_the_same_signers_as_an_earlier_one_after_every_change(endorsement):
    new, earlier = new_channel(endorsement), earlier_channel(endorsement)
    assert with_change(new, listed_policies.unlist) == earlier
    assert accepted(new) == accepted(earlier)

    for step in STEPS:
        new, earlier = (changed(each, step, described(), endorsement) for each in (new, earlier))

        assert accepted(new) == accepted(earlier), step
        assert list(check_lists(new, "")) == list(check_lists(earlier, "")) == []


def test_the_list_follows_the_members_and_stays_when_the_last_guest_leaves():
    configs = itertools.accumulate(
        STEPS, lambda config, step: changed(config, step, described()), initial=new_channel()
    )

    four = [peers(3, 1, 2, 3, 4)] * 3
    expected = [peers(2, 1, 2, 3), *four, peers(2, 2, 3, 4), *four, peers(2, 1, 3, 4)]
    assert list(map(endorsement_of, configs)) == list(map(policydsl.parse, expected))


@pytest.mark.skipif(not is_in_history(RELEASE), reason=f"this checkout's history lacks {RELEASE}")
def test_an_earlier_channel_gets_the_same_updates_as_from_the_earlier_release(tmp_path):
    """That includes one whose members have listed themselves by hand. On a new channel, the two differ."""
    channels = [(earlier_channel(each), each) for each in (*RULES, CUSTOM)]
    channels += [(earlier_channel(peers(2, 1, 2, 3)), "majority"), (new_channel(), "majority")]
    cases = [
        (config.SerializeToString().hex(), described().SerializeToString().hex(), endorsement, STEPS)
        for config, endorsement in channels
    ]
    lib = unpack(RELEASE, tmp_path / "lib")
    command, environment = [sys.executable, member_updates.__file__], os.environ | {"PYTHONPATH": str(lib)}

    done = subprocess.run(command, input=json.dumps(cases), env=environment, capture_output=True, text=True, check=True)

    released = json.loads(done.stdout)
    assert Path(released["code"]).is_relative_to(lib)
    assert [updates(*case) for case in cases[:-1]] == released["updates"][:-1]
    assert updates(*cases[-1])[0] != released["updates"][-1][0]


@pytest.mark.parametrize(
    ("change", "problem", "repaired"),
    [
        (lambda: configupdate.admit("Org4MSP", described()), "does not list Org4MSP", peers(3, 1, 2, 3, 4)),
        (lambda: configupdate.dismiss("Org2MSP"), "still lists Org2MSP", peers(2, 1, 3)),
    ],
)
def test_a_stale_list_is_found_and_repaired_by_relist_or_by_the_next_change(change, problem, repaired):
    stale = with_change(new_channel(), change())
    assert problems(stale) == [f"the channel's policy Endorsement {problem}"]

    for config in (with_change(stale, listed_policies.relist), changed(stale, "guest Org5MSP", described())):
        assert endorsement_of(config) == policydsl.parse(repaired)
        assert list(check_lists(config, "")) == []


def test_a_list_names_the_msp_id_of_a_member_whose_group_has_another_name():
    def add(config):
        application(config).groups["Fourth"].CopyFrom(application(described()).groups["Org4MSP"])

    config = with_change(with_change(new_channel(), add), listed_policies.relist)

    assert endorsement_of(config) == policydsl.parse(peers(3, 1, 2, 3, 4))


def test_a_list_in_another_order_is_not_stale():
    assert problems(with_policies(new_channel(), Endorsement=peers(2, 3, 1, 2))) == []


@pytest.mark.parametrize(
    ("rule", "is_kept"),
    [
        (peers(1, 1, 2, 3), False),
        (peers(3, 1, 2, 3), True),
        (f"AND('Org1MSP.peer', {peers(1, 2, 3)})", True),
        ("OutOf(2, 'Org1MSP.admin', 'Org2MSP.peer', 'Org3MSP.peer')", True),
    ],
)
def test_a_policy_that_was_made_stricter_by_hand_is_reported_but_never_overwritten(rule, is_kept):
    edited = with_policies(new_channel(), Endorsement=rule)

    grown = changed(edited, "admit Org4MSP", described())

    assert problems(edited) == [
        "the channel's policy Endorsement lists the right members, but not by its rule, MAJORITY"
    ]
    assert endorsement_of(grown) == policydsl.parse(rule if is_kept else peers(3, 1, 2, 3, 4))


def test_a_policy_without_its_mark_is_the_members_own():
    config = with_policies(new_channel(), Endorsement=peers(2, 1, 2))
    del application(config).policies["ListedEndorsement"]

    grown = changed(config, "admit Org4MSP", described())

    assert (endorsement_of(grown), problems(grown)) == (policydsl.parse(peers(2, 1, 2)), [])


def test_a_policy_that_was_made_implicit_stays_so():
    config = with_policies(new_channel(), Endorsement="ALL Endorsement")

    grown = changed(config, "admit Org4MSP", described())

    assert application(grown).policies["Endorsement"] == application(config).policies["Endorsement"]
    assert problems(grown) == []


def test_a_member_cannot_change_the_update_that_dismisses_it():
    """Its administrator can delete its own policy, which would otherwise invalidate the others' signatures."""
    usual = changed(new_channel(), "guest Org5MSP", described())
    evading = with_change(usual, lambda config: application(config).groups["Org3MSP"].policies.pop("Endorsement"))

    after = [changed(each, "dismiss Org3MSP", described()) for each in (usual, evading)]

    assert list(map(endorsement_of, after)) == [policydsl.parse(peers(2, 1, 2))] * 2


def test_doctor_warns_a_member_whose_own_policy_the_list_overrules():
    two_peers = {"Endorsement": "AND('Org2MSP.peer', 'Org2MSP.peer')"}

    (warning,) = check_lists(with_policies(new_channel(), "Org2MSP", **two_peers), "")

    assert isinstance(warning, Weakness)
    assert warning.problem.startswith("Org2MSP's own policy Endorsement does not decide who signs for it")
    assert list(check_lists(with_policies(earlier_channel(), "Org2MSP", **two_peers), "")) == []
