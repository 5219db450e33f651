"""Jobs on file systems without locks or modes, and jobs that start again with another store or folder."""

import errno
import fcntl
import os
import shutil
import tempfile
import threading
from pathlib import Path

import numpy as np
import pytest
from network_in_memory import NAMES, network_in_memory
from organisations import patients

import fabric_fl as fl
from fabric_fl.jobs.lock import is_job_running
from fabric_fl.jobs.roles.outcome import StepOutcome
from fabric_fl.jobs.roles.validator import ValidatorRole
from fabric_fl.jobs.watchers.own_problems.exposed_keys import exposed_keys
from fabric_fl.learning import describe_mlp
from fabric_fl.network.directory import Home
from hlf.profile import ParticipantFile

MODEL = {"w": np.zeros(2, np.float32)}
CODE = {"model": MODEL, "examples": 20, "fit": lambda old, _: {"w": old["w"] + 1}}
DATA = dict.fromkeys(NAMES, "own")


def rejecting(number):
    def reject(*_, **__):
        raise OSError(number, os.strerror(number))

    return reject


@pytest.fixture
def said():
    return []


@pytest.fixture
def network(tmp_path, said):
    with network_in_memory(tmp_path, said) as network:
        for task in ("plain", "masked"):
            network["North"].create_task(task, fl.weights_of(MODEL), rounds=1, min_updates=3, masking=task == "masked")
        yield network


def test_without_locks_a_plain_job_trains_and_a_masked_one_stops_until_it_has_them(network, monkeypatch):
    with monkeypatch.context() as patch:
        patch.setattr(fcntl, "flock", rejecting(errno.ENOSYS))
        assert network.train("plain", DATA, **CODE).number == 1
        assert is_job_running(network["North"].private, "plain") is None
        with pytest.raises(fl.FabricFLError, match="private has no locks"):
            network.train("masked", DATA, **CODE)

    assert network.train("masked", DATA, **CODE).number == 1


def test_a_rejected_chmod_stops_no_job(network, monkeypatch):
    for name in ("chmod", "fchmod"):
        monkeypatch.setattr(os, name, rejecting(errno.EPERM))

    assert network.train("masked", DATA, **CODE).number == 1


@pytest.fixture
def unread_update(network, monkeypatch, tmp_path):
    """The file of South's masked update, which it has published, but which no validator has fetched yet."""
    stop, south = threading.Event(), network["South"]

    def wait_for_south(*_):
        if any(south.private.glob("masked/*/masked.safetensors")):
            stop.set()
        return StepOutcome()

    with monkeypatch.context() as patch:
        patch.setattr(ValidatorRole, "act", wait_for_south)
        network.train("masked", DATA, stop=stop, **CODE)
    return tmp_path / "Org2MSP/store" / south.ledger.status("masked").reveals["Org2MSP"].digest


@pytest.mark.parametrize("is_lost", [True, False])
def test_a_restarted_job_publishes_what_its_store_lacks_without_a_warning(network, unread_update, said, is_lost):
    if is_lost:
        unread_update.unlink()

    assert network.train("masked", DATA, **CODE).model["w"].tolist() == [1, 1]
    assert not [each for each in said if each.code == "FL-WARN-UNDELIVERED"]


def test_a_job_without_its_earlier_folder_says_so_before_its_first_step(network, unread_update, said, monkeypatch):
    unread_update.unlink()
    shutil.rmtree(network["South"].private)
    stop = threading.Event()
    monkeypatch.setattr(ValidatorRole, "act", lambda *_: stop.set() or StepOutcome())

    network["South"].train("masked", "own", stop=stop, **CODE)

    assert {"FL-WARN-UNDELIVERED", "FL-WARN-LOST-KEY"} <= {each.code for each in said}


@pytest.mark.parametrize("key", ["msp/keystore/priv_sk", "private/studies/key"])
@pytest.mark.parametrize(
    ("of_folder", "of_key", "is_exposed"), [(0o777, 0o777, True), (0o750, 0o644, False), (0o755, 0o440, False)]
)
def test_keys_are_exposed_only_if_every_user_can_reach_and_read_them(key, of_folder, of_key, is_exposed):
    """The last modes are those of the Helm chart."""
    with tempfile.TemporaryDirectory(dir="/tmp") as name:
        folder = Path(name)
        (folder / key).parent.mkdir(parents=True)
        (folder / key).touch()
        for parent in Path(key).parents:
            (folder / parent).chmod(of_folder)
        (folder / key).chmod(of_key)
        settings = ParticipantFile("Org1MSP", "fl", "fl", folder / "private", "", {}, file=folder / "participant.json")

        assert bool(exposed_keys(settings)) == is_exposed


def test_a_job_whose_keys_every_user_can_read_sends_nothing_unless_it_accepts_that_by_name():
    with tempfile.TemporaryDirectory(dir="/tmp") as name, fl.local_network(["North"], directory=name) as network:
        (me := network["North"]).create_task("risk", describe_mlp([4, 1]), rounds=1)
        (key,) = (me.profile / "msp/keystore").iterdir()
        for place in (key, *(each for each in key.parents if each.is_relative_to(name))):
            place.chmod(0o755)

        with pytest.raises(fl.FabricFLError, match=r"(?s)FL-PRIVACY-KEYS.*chmod o-rwx.*readable-keys"):
            me.train("risk", patients(0), accept=True)

        assert not me.ledger.status("risk").submitted
        assert me.train("risk", patients(0), accept="readable-keys").number == 1


def test_a_long_tmpdir_still_gives_a_path_that_a_socket_can_have(tmp_path, monkeypatch):
    (long := tmp_path / ("scratch" * 20)).mkdir()
    monkeypatch.setattr(tempfile, "tempdir", str(long))

    assert len(str(Home.at(long / "network").supervisor_socket)) < 100
