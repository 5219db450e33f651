"""Channel policies that list the members, and the marks that keep these lists up to date.

Fabric evaluates an implicit policy, such as MAJORITY Endorsement, for one member after the other, and verifies every
signature again each time. With a list of the members, it verifies each signature once. `Readers` and `Writers` stay
implicit: lists would save only a twentieth of a round of ten, and shut out a member added with Fabric's own tools.

A list has a mark beside it: for `Endorsement`, the policy `ListedEndorsement`, such as MAJORITY Members. Nothing
evaluates the mark. It says that the list follows the members, and by which rule. Channels of 0.4.0 and earlier have no
marks, so all releases compute the same updates for them.
"""

from __future__ import annotations

from collections.abc import Collection, Iterable

from fabric_protos.common import configtx_pb2, policies_pb2

from hlf import policydsl
from hlf.channel.channelconfig import msp_configs
from hlf.channel.policies import THRESHOLDS, SignaturePolicy, implicit_meta

ROLES = {"Endorsement": ("peer",)}
"""The policies that a new channel lists, each with the roles that a member's own policy of that name accepts."""
_APPLICATION, _MARKED = "Application", "Members"


def mark_of(name: str) -> str:
    """Return the name of the policy that marks the policy `name` as a list of the members."""
    return f"Listed{name}"


def new_list(name: str, rule: str, msp_ids: Collection[str]) -> tuple[str, str]:
    """Return a list of members and its mark in Fabric's syntax, for the `rule` ANY, ALL or MAJORITY."""
    mark = f"{rule} {_MARKED}"
    return policydsl.to_string(_list_of(name, implicit_meta(mark).rule, msp_ids)), mark


def marked_rules(config: configtx_pb2.Config) -> dict[str, int]:
    """Return the rule of each policy that has a mark, by the policy's name."""
    policies = config.channel_group.groups[_APPLICATION].policies
    marks = {name: policies[mark_of(name)].policy for name in ROLES if mark_of(name) in policies}
    return {
        name: policies_pb2.ImplicitMetaPolicy.FromString(mark.value).rule
        for name, mark in marks.items()
        if mark.type == policies_pb2.Policy.IMPLICIT_META
    }


def current_lists(config: configtx_pb2.Config) -> dict[str, SignaturePolicy]:
    """Return the policies that have a mark, by name, except those that the members have made implicit."""
    return _signature_policies(config.channel_group.groups[_APPLICATION], marked_rules(config))


def own_policies(config: configtx_pb2.Config, name: str) -> dict[str, configtx_pb2.ConfigGroup]:
    """Return the groups of the members that have their own policy `name`, by MSP ID: those that its list must name."""
    groups = config.channel_group.groups[_APPLICATION].groups
    return {
        msp.name: groups[key]
        for (section, key), msp in msp_configs(config)
        if section == _APPLICATION and name in groups[key].policies
    }


def stale_lists(config: configtx_pb2.Config) -> list[str]:
    """Return the names of the lists that differ from their mark's rule for the present members, in more than order."""
    rules = marked_rules(config)
    return [
        name
        for name, policy in current_lists(config).items()
        if _terms(policy.envelope) != _terms(_list_of(name, rules[name], own_policies(config, name)))
    ]


def plain_lists(config: configtx_pb2.Config) -> list[str]:
    """Return the names of the lists that a change of the members rewrites, even if they are stale.

    A policy that has been made stricter by hand, with other roles, nested rules or more signatures, is not among them.
    """
    rules, names = marked_rules(config), []
    for name, policy in current_lists(config).items():
        needed, principals = _terms(policy.envelope)
        usual, expected = _terms(_list_of(name, rules[name], policy.msp_ids or ()))
        if principals == expected and needed <= usual:
            names.append(name)
    return names


def overruled_members(config: configtx_pb2.Config, name: str) -> list[str]:
    """Return the MSP IDs of the members whose own policy `name` accepts other signers than the list does."""

    def is_usual(msp_id: str, group: configtx_pb2.ConfigGroup) -> bool:
        own = _signature_policies(group, [name]).get(name)
        usual = _list_of(name, policies_pb2.ImplicitMetaPolicy.ANY, [msp_id])
        return own is not None and _terms(own.envelope) == _terms(usual)

    return sorted(msp_id for msp_id, group in own_policies(config, name).items() if not is_usual(msp_id, group))


def write_lists(config: configtx_pb2.Config, names: Iterable[str]) -> None:
    """Let these marked policies list the present members, editing the configuration in place."""
    policies, rules = config.channel_group.groups[_APPLICATION].policies, marked_rules(config)
    for name in names:
        value = _list_of(name, rules[name], own_policies(config, name)).SerializeToString()
        policies[name].policy.CopyFrom(policies_pb2.Policy(type=policies_pb2.Policy.SIGNATURE, value=value))


def relist(config: configtx_pb2.Config) -> None:
    """Repair the stale lists of a configuration, editing it in place."""
    write_lists(config, stale_lists(config))


def unlist(config: configtx_pb2.Config) -> None:
    """Replace each list and its mark with the implicit policy that 0.4.0 and earlier give a new channel, in place."""
    policies = config.channel_group.groups[_APPLICATION].policies
    for name, rule in marked_rules(config).items():
        value = policies_pb2.ImplicitMetaPolicy(sub_policy=name, rule=rule).SerializeToString()
        policies[name].policy.CopyFrom(policies_pb2.Policy(type=policies_pb2.Policy.IMPLICIT_META, value=value))
        del policies[mark_of(name)]


def _list_of(name: str, rule: int, msp_ids: Collection[str]) -> policies_pb2.SignaturePolicyEnvelope:
    """Return the list of these members. It is flat, because Fabric's gateway is slow to combine nested rules."""
    principals = [policydsl.role_principal(msp_id, role) for msp_id in sorted(msp_ids) for role in ROLES[name]]
    gate = policies_pb2.SignaturePolicy.NOutOf(
        n=max(1, THRESHOLDS[rule](len(msp_ids))),  # Anyone would satisfy 0 out of 0.
        rules=[policies_pb2.SignaturePolicy(signed_by=index) for index in range(len(principals))],
    )
    return policies_pb2.SignaturePolicyEnvelope(rule=policies_pb2.SignaturePolicy(n_out_of=gate), identities=principals)


def _signature_policies(group: configtx_pb2.ConfigGroup, names: Iterable[str]) -> dict[str, SignaturePolicy]:
    policies = {name: group.policies[name].policy for name in names if name in group.policies}
    return {
        name: SignaturePolicy.from_bytes(policy.value)
        for name, policy in policies.items()
        if policy.type == policies_pb2.Policy.SIGNATURE
    }


def _terms(policy: policies_pb2.SignaturePolicyEnvelope) -> tuple[int, list[bytes] | None]:
    """Return the number of signatures that a list needs, and its sorted principals; None for them if it is no list."""
    gate = policy.rule.n_out_of
    if not gate.rules or any(each.WhichOneof("Type") != "signed_by" for each in gate.rules):
        return gate.n, None
    return gate.n, sorted(policy.identities[each.signed_by].SerializeToString() for each in gate.rules)
