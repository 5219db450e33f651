"""Validate configuration blocks: check that the channel's members authorised the change of configuration.

Such a block holds the new configuration and the signed update that produced it. As a peer does, this module applies the
update to the current configuration, checks each element's version and modification policy, and compares the result with
the block's configuration.

References:
    Fabric, ``common/configtx/{update,configmap,validator}.go``.
"""

from __future__ import annotations

from collections.abc import Iterator, Mapping
from typing import NamedTuple, TypeAlias

from fabric_protos.common import common_pb2, configtx_pb2

from hlf.channel.channelconfig import ChannelConfig, msp_configs
from hlf.channel.policies import SignedData
from hlf.channel.signaturecache import SignatureCache
from hlf.identity import Identity
from hlf.protoutil import MalformedMessage, unmarshal, unpack_envelope

_ROOT = ("Channel",)
_GROUP, _VALUE, _POLICY = "group", "value", "policy"
_ADMINS = "Admins"

_Element: TypeAlias = configtx_pb2.ConfigGroup | configtx_pb2.ConfigValue | configtx_pb2.ConfigPolicy


class _Key(NamedTuple):
    """The kind and path that identify a group, value or policy in a channel configuration."""

    kind: str
    path: tuple[str, ...]

    def __str__(self) -> str:
        return f"the {self.kind} /{'/'.join(self.path)}"

    @property
    def group(self) -> str:
        """The path of the channel configuration group that contains this value or policy, or a group's own path.

        A `mod_policy` (the policy that must approve changes) with a relative name is looked up in this group.
        """
        return "/" + "/".join(self.path if self.kind == _GROUP else self.path[:-1])


_Elements: TypeAlias = Mapping[_Key, _Element]


class ConfigUpdateRefused(ValueError):  # noqa: N818 -- what it is
    """A configuration block that a peer would not accept."""


def is_configuration(block: common_pb2.Block) -> bool:
    """Return whether a block is a configuration block, whose only transaction is the configuration."""
    try:
        envelope = unpack_envelope(block.data.data[0])
    except (MalformedMessage, IndexError):
        return False
    return len(block.data.data) == 1 and envelope.channel_header.type == common_pb2.CONFIG


def check_update(current: ChannelConfig, block: common_pb2.Block, signatures: SignatureCache) -> None:
    """Check that applying a block's signed update to the current configuration gives the block's configuration.

    Args:
        current: The configuration in force before the block.
        block: A configuration block, not the first.
        signatures: The signature verifier for the current configuration's MSPs.

    Raises:
        ConfigUpdateRefused: A required signature is missing, or the update gives a different configuration.
        MalformedMessage: Part of the block cannot be parsed.
    """
    envelope = unpack_envelope(block.data.data[0])
    outer = common_pb2.Envelope.FromString(block.data.data[0])
    submitted = SignedData(outer.payload, envelope.signature_header.creator, outer.signature)
    if not signatures.valid_identities([submitted]):
        raise ConfigUpdateRefused("nobody of the channel has signed the configuration transaction")
    proposed = unmarshal(configtx_pb2.ConfigEnvelope, envelope.payload.data)
    if proposed.config.sequence != current.config.sequence + 1:
        raise ConfigUpdateRefused(f"configuration {proposed.config.sequence} follows {current.config.sequence}")
    payload = unmarshal(common_pb2.Payload, proposed.last_update.payload)
    signed = unmarshal(configtx_pb2.ConfigUpdateEnvelope, payload.data)
    if apply_update(current, signed, signatures).channel_group != proposed.config.channel_group:
        raise ConfigUpdateRefused("its update gives another configuration than it holds")
    _check_msp_ids(current.config, proposed.config)


def _check_msp_ids(before: configtx_pb2.Config, after: configtx_pb2.Config) -> None:
    """Reject a changed or a shared MSP ID, as Fabric does: one administrator could otherwise pose as another member."""
    known = dict(msp_configs(before))
    roots: dict[str, tuple[set[bytes], set[bytes]]] = {}
    for place, msp in msp_configs(after):
        if place in known and known[place].name != msp.name:
            raise ConfigUpdateRefused(f"it changes the MSP ID {known[place].name} to {msp.name}")
        authorities = (set(msp.root_certs), set(msp.intermediate_certs))
        if roots.setdefault(msp.name, authorities) != authorities:
            raise ConfigUpdateRefused(f"it has two MSPs with the ID {msp.name}")


def apply_update(
    current: ChannelConfig, signed: configtx_pb2.ConfigUpdateEnvelope, signatures: SignatureCache
) -> configtx_pb2.Config:
    """Apply a signed update to a channel's current configuration, and return the new configuration.

    Raises:
        ConfigUpdateRefused: A required signature is missing, the update is for another channel, or it was computed from
            an outdated configuration, so that the version number of a group, value or policy does not match.
        MalformedMessage: Part of the update cannot be parsed.
    """
    update = unmarshal(configtx_pb2.ConfigUpdate, signed.config_update)
    if update.channel_id != current.channel_id:
        raise ConfigUpdateRefused(f"the update is one of channel {update.channel_id}")
    signers = signatures.valid_identities(_config_update_signatures(signed))
    elements = _authorise_and_merge_update(current, update, signers)
    return configtx_pb2.Config(sequence=current.config.sequence + 1, channel_group=_unflatten_group(elements, _ROOT))


def _config_update_signatures(signed: configtx_pb2.ConfigUpdateEnvelope) -> Iterator[SignedData]:
    for signature in signed.signatures:
        creator = unmarshal(common_pb2.SignatureHeader, signature.signature_header).creator
        yield SignedData(signature.signature_header + signed.config_update, creator, signature.signature)


def _authorise_and_merge_update(
    current: ChannelConfig, update: configtx_pb2.ConfigUpdate, signers: list[Identity]
) -> _Elements:
    """Check that a channel configuration update is current and authorised, and return the updated configuration.

    The result is a flat mapping of every group, value and policy of the configuration by its path.

    Raises:
        ConfigUpdateRefused: The update changes nothing, its version numbers do not follow from the current ones, or a
            changed group, value or policy has no `mod_policy` or one that the signers do not satisfy.
    """
    present = dict(_flatten(current.config.channel_group, _ROOT))
    read = dict(_flatten(update.read_set, _ROOT))
    written = dict(_flatten(update.write_set, _ROOT))
    for key, element in read.items():
        if key not in present or present[key].version != element.version:
            raise ConfigUpdateRefused(f"the update builds on another version of {key}")
    changes = {
        key: element for key, element in written.items() if key not in read or read[key].version != element.version
    }
    if not changes:
        raise ConfigUpdateRefused("the update changes nothing")
    for key, element in changes.items():
        if not element.mod_policy:
            raise ConfigUpdateRefused(f"nobody may ever change {key}")
        previous = present.get(key)
        if element.version != (0 if previous is None else previous.version + 1):
            raise ConfigUpdateRefused(f"the update skips versions of {key}")
        if previous is None:
            continue  # a new element is authorised by its parent group's modification policy
        policy = previous.mod_policy if previous.mod_policy.startswith("/") else f"{key.group}/{previous.mod_policy}"
        if not current.evaluate(policy, signers):
            names = ", ".join(sorted(f"{signer.role} of {signer.msp_id}" for signer in signers)) or "nobody"
            raise ConfigUpdateRefused(f"{key} was changed and {policy} is not satisfied by {names}")
    return present | changes


def _flatten(group: configtx_pb2.ConfigGroup, path: tuple[str, ...]) -> Iterator[tuple[_Key, _Element]]:
    yield _Key(_GROUP, path), group
    for name, child in group.groups.items():
        yield from _flatten(child, (*path, name))
    for name, value in group.values.items():
        yield _Key(_VALUE, (*path, name)), value
    for name, policy in group.policies.items():
        yield _Key(_POLICY, (*path, name)), policy


def _unflatten_group(elements: _Elements, path: tuple[str, ...]) -> configtx_pb2.ConfigGroup:
    """Rebuild the nested channel configuration group at a path from a flat mapping of elements."""
    try:
        own = elements[_Key(_GROUP, path)]
        # Old Fabric versions wrote elements without a mod_policy, and Fabric fills it in with every update.
        group = configtx_pb2.ConfigGroup(version=own.version, mod_policy=own.mod_policy or _ADMINS)
        for name in own.groups:
            group.groups[name].CopyFrom(_unflatten_group(elements, (*path, name)))
        for kind, names, into in ((_VALUE, own.values, group.values), (_POLICY, own.policies, group.policies)):
            for name in names:
                into[name].CopyFrom(elements[_Key(kind, (*path, name))])
                into[name].mod_policy = into[name].mod_policy or _ADMINS
    except KeyError as error:
        raise ConfigUpdateRefused(f"the update leaves out {error.args[0]}") from None
    return group
