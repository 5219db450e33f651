"""Find the setting that keeps a task's updates from being masked, for calls, files, the form and Flower Apps."""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from fabric_fl._util.text import in_words
from fabric_fl.tasks.taskfields import DEFAULT_GROUP_SIZE, group_sizes
from fl_chaincode.specification import OWN_RULE, ROBUST
from fl_chaincode.training.mask_groups import MIN_GROUP_SIZE


def obstacle_to_masks(settings: Mapping[str, Any]) -> str:
    """Return why a task with these settings cannot be masked, as a clause that can follow "because"; "" if it can.

    A robust rule is an obstacle unless `masking` has the groups for it: comparing the means of groups withstands fewer
    liars than comparing updates, so that is the creator's choice.

    Args:
        settings: The `trainers`, and the other settings that the creator has chosen, as a task file writes them.
            A default `aggregation` has `heaviest`, too, so only the key `heaviest` says that it was chosen. The key
            `adds_up` says that a training task's `max_examples` is 1, `standing` that this rule's scores are
            wanted, and `usual_groups` that inherited groups may be a default. The contract rejects invalid values.
    """
    trainers, k, least = len(settings["trainers"]), settings.get("k"), settings.get("min_updates")
    masking, aggregation, scoring = (_nested(settings, name) for name in ("masking", "aggregation", "scoring"))
    usual = {"groups": max(1, trainers // DEFAULT_GROUP_SIZE)}
    smallest = min(group_sizes({**settings, "masking": usual | masking}), default=trainers)
    rule = str(aggregation.get("rule"))
    is_robust = rule in ROBUST and not ROBUST[rule].weighted
    has_chosen_groups = masking.get("groups", 1) != 1 and not settings.get("usual_groups")
    obstacles = {
        f"masks need {in_words(MIN_GROUP_SIZE)} trainers, and it has {in_words(trainers)}": trainers < MIN_GROUP_SIZE,
        "an own rule compares single updates": rule == OWN_RULE,
        f"the rule `{rule}` compares single updates": is_robust and not has_chosen_groups,
        "`heaviest` limits the weights of single updates": bool(settings.get("heaviest")),
        "`max_examples` is 1, with which a masked task counts as an analysis": bool(settings.get("adds_up")),
        f"`k` is {k}, and masks need all {trainers} trainers in every round": isinstance(k, int) and 0 < k < trainers,
        f"`min_updates` is {least}, and a masked sum needs {smallest}": isinstance(least, int) and 0 < least < smallest,
        "`start` is `at once`, and masks wait until all trainers have joined": settings.get("start") == "at once",
        "`sending` is `in two steps`, and a masked update takes one": settings.get("sending") == "in two steps",
        "`bits` is 8, and masks need 16 or 32": settings.get("bits") == 8,
        "the scoring rule `leave-one-out` reads single updates": scoring.get("rule") == "leave-one-out",
        "the scoring rule `standing` reads single updates, unlike `merit`": bool(settings.get("standing")),
        "under masks, `privacy` rules out the `guard`": settings.get("guard") is True and "privacy" in settings,
    }
    return next((cause for cause, applies in obstacles.items() if applies), "")


def _nested(settings: Mapping[str, Any], name: str) -> dict[str, Any]:
    return dict(settings[name]) if isinstance(settings.get(name), Mapping) else {}
