"""A job with own code holds fewer than three copies of the model, or four if it scores, as its creator is told."""

import subprocess
import sys

import memory_job
import pytest

import fabric_fl as fl
from fabric_fl.aggregation.millionths import OWN_ADVANTAGE

BOUND = {"aggregation": {"rule": "norm-bound", "norm": 1}}


@pytest.fixture(scope="module")
def network():
    with fl.local_network(["North", "South", "East"]) as started:
        yield started


@pytest.mark.parametrize(
    ("task", "form", "fields"),
    [
        ("plain", "fit", {"trainers": ["North"], "masking": False}),
        ("eight", "client", {"trainers": ["North"], "bits": 8, **BOUND}),
        ("masked", "fit", {"masking": {"groups": 1}, "bits": 16, **BOUND}),
    ],
)
def test_a_job_allocates_at_most_three_times_its_model(network, task, form, fields):
    network["North"].create_task(task, fl.weights_of(memory_job.model()), rounds=2, scoring={"rule": "none"}, **fields)
    peaks = peaks_of(network, task, dict.fromkeys(fields.get("trainers", network), form))

    assert 1 < min(peaks) <= max(peaks) < 3


def test_a_job_that_also_scores_allocates_little_more_than_three_times_its_model(network):
    """In the third round, it also compares its own update with the others'."""
    north = network["North"]
    north.create_task(
        "scored", fl.weights_of(memory_job.model()), rounds=3, validators=["North"], min_updates=3, masking=False
    )

    peak, *_ = peaks_of(network, "scored", {"North": "scores", "South": "unmeasured", "East": "unmeasured"})

    assert OWN_ADVANTAGE in north.ledger.attestation("scored", 3, "Org1MSP").opening.metrics
    assert 2 < peak < 3.5


def peaks_of(network, task, forms):
    """Run these organisations' jobs, and return each one's peak memory in models."""
    jobs = [
        subprocess.Popen(
            [sys.executable, memory_job.__file__, network[name].profile, task, form], stdout=subprocess.PIPE
        )
        for name, form in forms.items()
    ]
    try:
        return [float(job.communicate(timeout=300)[0]) for job in jobs]
    finally:
        for job in jobs:
            job.kill()
            job.communicate()
