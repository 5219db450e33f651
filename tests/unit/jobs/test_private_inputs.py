"""Other organisations cannot work out a job's seeds, or one of its records, from its updates."""

import numpy as np
import pytest
from network_in_memory import NAMES, network_in_memory
from organisations import patients

import fabric_fl as fl
from fabric_fl.learning import describe_mlp


def test_own_code_gets_other_seeds_in_another_private_folder_unless_it_asks_for_public_ones(tmp_path):
    def seed(folder, **options):
        seeds = []

        def fit(model, job):
            seeds.append(job.seed)
            return [model[0] + 1]

        with network_in_memory(tmp_path / folder, []) as network:
            me = network["North"]
            me.create_task("line", fl.weights_of([np.zeros(2)]), trainers=["North"], rounds=1, seed=7)
            me.train("line", model=[np.zeros(2)], fit=fit, examples=5, **options)
        return seeds[-1]

    assert seed("a") != seed("b")
    assert seed("c", public_seed=True) == seed("d", public_seed=True)


@pytest.mark.parametrize(("new", "is_used"), [(1, False), (10, True)])
def test_a_second_masked_task_uses_new_records_only_if_they_are_enough_to_hide_each_other(tmp_path, new, is_used):
    x, y = patients(0, 50)
    others = {name: patients(number) for number, name in enumerate(NAMES[1:], 1)}
    model = describe_mlp([4, 1], loss="binary_crossentropy", seed=0)

    with network_in_memory(tmp_path, [], is_simulated=False) as network:

        def digest(task, count):
            network["North"].create_task(task, model, masking={"groups": 1}, rounds=1, seed=1)
            return network.train(task, others | {"North": (x[:count], y[:count])}).digest

        assert (digest("first", 40) != digest("second", 40 + new)) == is_used
