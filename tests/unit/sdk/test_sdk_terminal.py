"""What a job writes to a terminal in a program that has not configured logging."""

import logging

import pytest

from fabric_fl.learning.tff.runtime import libraries
from fabric_fl.notebook import TaskBar


def test_a_warning_of_several_organisations_is_one_plain_line(monkeypatch, capsys):
    monkeypatch.setattr(logging.root, "handlers", [])
    usual = logging.lastResort
    with TaskBar(shown=False, once=True):
        for name in ("North", "South"):
            logging.getLogger("fabric_fl.test").warning("Few records differ.")
            logging.getLogger("fabric_fl.test").warning("%s waits.", name)

    assert capsys.readouterr().err == "Few records differ.\nNorth waits.\nSouth waits.\n"
    assert logging.lastResort is usual


@pytest.mark.tff
def test_messages_of_tensorflow_federated_do_not_configure_logging(monkeypatch):
    libraries()
    from absl import logging as absl

    monkeypatch.setattr(logging.root, "handlers", [])
    absl.info("Adding default num_examples metric to model")

    assert not logging.root.handlers
