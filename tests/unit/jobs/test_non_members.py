"""The creator and the operator learn of an organisation that a task names, and that the stores reject."""

from contextlib import nullcontext
from types import SimpleNamespace

import numpy as np
import pytest
from network_in_memory import network_in_memory

import fabric_fl as fl
from fabric_fl.network.doctor.jobs import non_members_in

MODEL = fl.weights_of({"w": np.zeros(2, np.float32)})
PROBLEM = "next names East (Org3MSP), which is no member"


@pytest.fixture
def said():
    return []


@pytest.fixture
def network(tmp_path, said):
    with network_in_memory(tmp_path, said) as network:
        for kind in ("remove", "reinstate"):
            for name in ("North", "South"):
                network[name].ledger.vote_on_motion(kind, kind, "Org3MSP")
        yield network


@pytest.fixture
def north(network):
    return network["North"]


@pytest.mark.parametrize(
    ("store", "trainers", "is_warned"),
    [
        ("https://north.example", ["North", "East"], True),
        ("https://north.example", ["North", "South"], False),
        ("s3://north", ["North", "East"], False),
        ("s3://north", None, True),
    ],
)
def test_the_creator_is_warned_of_a_default_trainer_or_one_that_a_store_would_reject(
    north, said, store, trainers, is_warned
):
    north.ledger.publish_store(store)

    north.create_task("next", MODEL, validators=["North", "South"], **({"trainers": trainers} if trainers else {}))

    assert [PROBLEM in each for each in said if each.code == "FL-WARN-NOT-MEMBER"] == [True] * is_warned


def test_as_an_error_the_warning_creates_no_task(north, monkeypatch):
    monkeypatch.setenv("FABRIC_FL_WARNINGS", "error:FL-WARN-NOT-MEMBER")
    north.ledger.publish_store("https://north.example")

    with pytest.raises(fl.FabricFLError, match="FL-WARN-NOT-MEMBER"):
        north.create_task("next", MODEL)
    assert not north.ledger.tasks()


@pytest.mark.parametrize("readers", [(), ("Org3MSP",)])
def test_doctor_names_a_running_tasks_trainer_unless_it_is_a_reader(north, tmp_path, monkeypatch, readers):
    profile = SimpleNamespace(msp_id="Org1MSP", participant=SimpleNamespace(readers=readers))
    monkeypatch.setattr("hlf.profile.ConnectionProfile.load", lambda _: profile)
    monkeypatch.setattr("fabric_fl.jobs.standing.connection.open_ledger", lambda *_, **__: nullcontext(north.ledger))
    north.ledger.publish_store("https://north.example")
    north.create_task("next", MODEL)

    assert [PROBLEM in each.problem for each in non_members_in(tmp_path)] == [True] * (not readers)


def test_a_closed_consortiums_default_trainers_omit_the_outsider(north, said, network):
    for name in ("North", "South"):
        network[name].ledger.vote_to_close()

    assert north.create_task("next", MODEL).trainers == ("Org1MSP", "Org2MSP")
    assert "FL-WARN-NOT-MEMBER" not in [each.code for each in said]


def test_a_program_that_registers_an_outsider_is_told_that_it_waits_for_a_vote(said, network):
    network["East"].register("East")
    assert not said
    for name in ("North", "South"):
        network[name].ledger.vote_to_close()

    network["East"].register("East")

    assert ["consortium vote add Org3MSP" in each for each in said if each.code == "FL-WARN-NOT-MEMBER"] == [True]
