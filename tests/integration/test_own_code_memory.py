"""A job with own code holds fewer than three copies of the model, as its creator is told."""

import subprocess
import sys

import memory_job
import pytest

import fabric_fl as fl

BOUND = {"aggregation": {"rule": "norm-bound", "norm": 1}}


@pytest.fixture(scope="module")
def network():
    with fl.local_network(["North", "South", "East"]) as started:
        yield started


@pytest.mark.parametrize(
    ("task", "form", "fields"),
    [
        ("plain", "fit", {"trainers": ["North"]}),
        ("eight", "client", {"trainers": ["North"], "bits": 8, **BOUND}),
        ("masked", "fit", {"masking": {"groups": 1}, "bits": 16, **BOUND}),
    ],
)
def test_a_job_allocates_at_most_three_times_its_model(network, task, form, fields):
    network["North"].create_task(task, fl.weights_of(memory_job.model()), rounds=2, scoring={"rule": "none"}, **fields)
    profiles = [network[name].profile for name in fields.get("trainers", network)]
    jobs = [
        subprocess.Popen([sys.executable, memory_job.__file__, profile, task, form], stdout=subprocess.PIPE)
        for profile in profiles
    ]
    try:
        peaks = [float(job.communicate(timeout=300)[0]) for job in jobs]
    finally:
        for job in jobs:
            job.kill()
            job.communicate()

    assert 1 < min(peaks) <= max(peaks) < 3
