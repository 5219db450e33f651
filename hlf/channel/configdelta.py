"""Compute a channel configuration update: the difference between two configurations, which members then sign.

An update has a read set and a write set of versioned elements, and each changed element gets the next version. This
module does the work of Fabric's configtxlator, without needing that program.

References:
    Fabric, ``internal/configtxlator/update``.
"""

from __future__ import annotations

from typing import Any

from fabric_protos.common import configtx_pb2


def compute_update(
    channel: str, before: configtx_pb2.Config, after: configtx_pb2.Config
) -> configtx_pb2.ConfigUpdate | None:
    """Return the channel configuration update that turns `before` into `after`, or None if they are the same."""
    read, written, changed = _diff_config_group(before.channel_group, after.channel_group)
    return configtx_pb2.ConfigUpdate(channel_id=channel, read_set=read, write_set=written) if changed else None


def _diff_config_group(
    before: configtx_pb2.ConfigGroup, after: configtx_pb2.ConfigGroup
) -> tuple[configtx_pb2.ConfigGroup, configtx_pb2.ConfigGroup, bool]:
    """Compare a channel configuration group before and after a change, and return (read set, write set, is changed).

    The read set lists the version numbers that the resulting configuration update depends on, and the write set holds
    the changed values, policies and subgroups. The group's own version number is increased if one of these is added or
    removed, or if its `mod_policy` changes. Both sets then also list the unchanged ones, with their current versions.
    """
    read = configtx_pb2.ConfigGroup(version=before.version)
    written = configtx_pb2.ConfigGroup(version=before.version)
    changed = False
    unchanged = configtx_pb2.ConfigGroup()
    for kind in ("values", "policies"):
        old, new = getattr(before, kind), getattr(after, kind)
        for name in sorted(new):
            if name in old and _without_version(old[name]) == _without_version(new[name]):
                getattr(unchanged, kind)[name].version = old[name].version
                continue
            changed = True
            element = getattr(written, kind)[name]
            element.CopyFrom(new[name])
            element.version = old[name].version + 1 if name in old else 0
    for name in sorted(after.groups):
        if name not in before.groups:
            _, added, _ = _diff_config_group(configtx_pb2.ConfigGroup(), after.groups[name])
            added.version, added.mod_policy = 0, after.groups[name].mod_policy
            written.groups[name].CopyFrom(added)
            continue
        inner_read, inner_written, inner_changed = _diff_config_group(before.groups[name], after.groups[name])
        if inner_changed:
            changed = True
            read.groups[name].CopyFrom(inner_read)
            written.groups[name].CopyFrom(inner_written)
        else:
            unchanged.groups[name].version = before.groups[name].version
    if _element_names(before) != _element_names(after) or before.mod_policy != after.mod_policy:
        changed = True
        read.MergeFrom(unchanged)
        written.MergeFrom(unchanged)
        written.version, written.mod_policy = before.version + 1, after.mod_policy
    return read, written, changed


def _without_version(element: Any) -> Any:
    """Return a copy of a channel configuration value or policy with version 0, to compare content only."""
    copy = type(element)()
    copy.CopyFrom(element)
    copy.version = 0
    return copy


def _element_names(group: configtx_pb2.ConfigGroup) -> tuple[frozenset[str], ...]:
    return frozenset(group.values), frozenset(group.policies), frozenset(group.groups)
