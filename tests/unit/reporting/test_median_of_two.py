"""A task with the rule `median` needs three updates by default, and reports rounds with two updates or groups."""

from dataclasses import replace

import pytest
from network_in_memory import NAMES, network_in_memory
from organisations import patients

import fabric_fl as fl
from bench.pay.batches import task_of
from fabric_fl.learning import describe_mlp
from fabric_fl.reporting.problems import Evidence, task_problems
from fabric_fl.tasks.continuation import next_task
from fl_chaincode.records import MASKING, MaskingSpec, Model


@pytest.mark.parametrize("rule", ["median", "none"])
@pytest.mark.parametrize(("members", "masking", "safe"), [(3, None, 3), (9, MaskingSpec(3, MASKING), 7)])
def test_only_the_round_with_two_is_reported(rule, members, masking, safe):
    task = task_of("merit", members, 3)
    task = replace(task, aggregation=replace(task.aggregation, rule=rule), masking=masking, min_updates=safe - 1)
    two = task.groups[0] + task.groups[1] if masking else task.trainers[:2]
    evidence = Evidence(None, task)
    for j, included in enumerate((task.trainers, two, task.trainers), 1):
        evidence.models.append(Model(task.id, j, j, 1, None, "", None, included, {}, None, None, ()))

    reported = [(each.finding.endswith(" in round 2."), each.is_current) for each in task_problems(evidence)]

    assert reported == [(True, False)] * (rule == "median")
    assert all(f"`min_updates` set to {safe}." in str(each) for each in task_problems(evidence))


def test_a_round_needs_three_updates_unless_the_creator_names_fewer(tmp_path):
    with network_in_memory(tmp_path, []) as network:

        def create(task, **fields):
            fields |= {"aggregation": {"rule": "median"}, "masking": False}
            return network["North"].create_task(task, describe_mlp([4, 1]), rounds=1, **fields)

        assert create("usual").min_updates == 3
        result = network.train("usual", {name: patients(n) for n, name in enumerate(NAMES)})
        assert [len(row["trainers"]) for row in result.history] == [3]
        with pytest.raises(fl.FabricFLError, match=r"(?s)FL-TASK-FEW.*set `min_updates` to 2"):
            create("pair", trainers=NAMES[:2])
        assert network["North"].ledger.find_task("pair") is None

        ledger = network["North"].ledger
        with pytest.raises(fl.FabricFLError, match=r"FL-TASK-FEW.*needs 3 updates"):
            next_task(ledger.task("usual"), ledger.head("usual"), b"", "fewer", without=["Org3MSP"])

        # A call or file without the field still matches a task that has 2.
        for task, trainers in ("named", NAMES), ("pair", NAMES[:2]):
            assert create(task, trainers=trainers, min_updates=2) == create(task, trainers=trainers)
