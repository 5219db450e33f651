"""A task with the rule `median` warns of rounds with two updates, or two masking groups, and reports them."""

from dataclasses import replace

import pytest

from bench.pay.batches import task_of
from fabric_fl.reporting.problems import Evidence, task_problems
from fabric_fl.tasks.notices import task_notices
from fl_chaincode.records import MASKING, MaskingSpec, Model


@pytest.mark.parametrize("rule", ["median", "none"])
@pytest.mark.parametrize(("members", "masking", "safe"), [(3, None, 3), (9, MaskingSpec(3, MASKING), 7)])
def test_the_creator_is_warned_and_only_the_round_with_two_is_reported(rule, members, masking, safe):
    task = task_of("merit", members, 3)
    task = replace(task, aggregation=replace(task.aggregation, rule=rule), masking=masking, min_updates=safe - 1)
    two = task.groups[0] + task.groups[1] if masking else task.trainers[:2]
    evidence = Evidence(None, task)
    for j, included in enumerate((task.trainers, two, task.trainers), 1):
        evidence.models.append(Model(task.id, j, j, 1, None, "", None, included, {}, None, None, ()))

    reported = [(each.finding.endswith(" in round 2."), each.is_current) for each in task_problems(evidence)]

    assert reported == [(True, False)] * (rule == "median")
    assert (f"a task with `min_updates` set to {safe}." in str(task_notices(task))) == (rule == "median")
    assert "`median`" not in str(task_notices(replace(task, min_updates=safe)))
