"""Decide which fields of an earlier task pass to a task that continues it.

A field passes on unless a list below names it, so that a new one cannot be lost.
"""

from __future__ import annotations

from collections.abc import Collection, Mapping
from typing import Any

from fabric_fl.ledger.group_plans import has_former_default
from fabric_fl.tasks.taskfields import DEFAULT_GROUP_SIZE, default_max_examples
from fabric_fl.tasks.update_width import inherited_width
from fabric_fl.tasks.validator_draw import drawn_validators
from fl_chaincode.records import Task
from fl_chaincode.specification import SETTINGS

_NEVER = ("id", "sponsor")
_OF_THE_SAME_WORK = ("schema", "trainers", "model", "data", "budget", "crossing", "series")
"""Fields that only `task next` copies. A task that starts `from` a model has its own, or gets them with the model."""
_DEPENDENT = ("validators", "q", "k", "min_updates", "horizon_rounds", "start", "sending", "bits", "guard")
"""Fields that must suit the new task's other fields; see `inherit_fields` and, for the guard, guard_choice.py."""
_CHOICES = {"server": "step", "aggregation": "rule", "scoring": "rule", "stop": "metric"}
"""For each nested field, the setting that selects an option. Its other settings depend on that option."""
_OF_TRAINING = {"optimizer": ("learning_rate", *SETTINGS), "algorithm": ("mu",)}  # What depends on each choice.


def inheritable_fields(earlier: Task) -> dict[str, Any]:
    """Return all fields of a task that can pass to one that continues it, as the ledger has them."""
    return {name: value for name, value in earlier.to_json().items() if name not in _NEVER}


def has_usual_groups(task: Task) -> bool:
    """Return whether a task's masking groups may come from the default, and not from its creator.

    The ledger does not record that. So several groups count as a default if each has at least the default size, and
    the task's aggregation rule does not compare them.
    """
    groups = task.groups
    return len(groups) > 1 and min(map(len, groups)) >= DEFAULT_GROUP_SIZE and task.aggregation.groups == 1


def inherit_fields(earlier: Task, given: Mapping[str, Any], turned_off: Collection[str]) -> dict[str, Any]:
    """Return a new task's fields, with those that it omits copied from the earlier task that it continues.

    A setting that depends on a changed field is not copied: a new optimizer gets its default learning rate, for
    example.

    Args:
        earlier: The task that is continued.
        given: The new task's fields, as the ledger has them.
        turned_off: Fields that the new task must not have.
    """
    record = inheritable_fields(earlier)
    changed = {*given, *(name for name in turned_off if record.get(name) is not None)}
    names = [name for name in record if name not in (*_OF_THE_SAME_WORK, *_DEPENDENT)]
    if "privacy" in given and earlier.privacy is None:  # An inherited norm limit would leave no room for noise.
        names.remove("aggregation")
    if earlier.max_examples == default_max_examples(record):  # The default depends on the masks and on `k`.
        names.remove("max_examples")
    # A horizon that covered all rounds gets its default again if the number of rounds is given anew.
    if "rounds" not in given or earlier.horizon_rounds != earlier.rounds:
        names.append("horizon_rounds")
    # Validators and their quorum `q` are kept, unless they were the default draw and the trainers have changed.
    are_same = set(given["trainers"]) == set(earlier.trainers)
    usual = drawn_validators(earlier.id, list(earlier.trainers), earlier.trainers)
    if "validators" not in given and (are_same or set(earlier.validators) != set(usual)):
        names += ["validators", "q"]
    # The number of trainers per round (`k`) and `min_updates` are kept only if nothing that limits them changes.
    is_listed = earlier.masking is not None and earlier.masking.members is not None
    has_same_sizes = are_same if is_listed else len(given["trainers"]) == len(earlier.trainers)
    if has_same_sizes and not changed & {"masking", "aggregation", "k"}:
        names += ["k"] if has_former_default(earlier) else ["k", "min_updates"]
    fields = {name: record[name] for name in names if record.get(name) is not None and name not in turned_off}
    if "masking" in fields and not are_same:  # The listed groups are those of other trainers.
        fields["masking"].pop("members", None)
        if has_usual_groups(earlier) and len(given["trainers"]) < DEFAULT_GROUP_SIZE * len(earlier.groups):
            del fields["masking"]["groups"]
    fields |= inherited_width(record, is_masked="masking" in fields or "masking" in given, server=given.get("server"))
    if "masking" not in changed:
        fields["sending"] = earlier.sending
    if not changed & {"masking", "privacy", "scoring"}:
        fields["start"] = earlier.start
    parts = {
        name: _inherit_nested_settings(name, part, given.get(name, {}))
        for name, part in fields.items()
        if isinstance(part, dict) and name != "privacy" and isinstance(given.get(name, {}), dict)
    }
    return fields | dict(given) | parts


def _inherit_nested_settings(name: str, earlier: Mapping[str, Any], given: Mapping[str, Any]) -> dict[str, Any]:
    """Return the settings `given` for a field such as `training`, completed with those of the earlier task.

    Settings that belong to a changed option are not inherited.
    """

    def is_changed(setting: str) -> bool:
        return setting in given and given[setting] != earlier.get(setting)

    if name in _CHOICES and is_changed(_CHOICES[name]):
        return dict(given)
    dropped = ["v"]  # A new task gets the newest version of masks and SCAFFOLD.
    if name == "masking" and (is_changed("groups") or "members" in given):
        return dict(given)
    if name == "training":
        dropped += [setting for choice, own in _OF_TRAINING.items() if is_changed(choice) for setting in own]
    kept = {setting: value for setting, value in earlier.items() if setting not in dropped and value is not None}
    return kept | dict(given)
