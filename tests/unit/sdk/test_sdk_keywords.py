"""`help(create_task)` and completion show the fields of a task."""

import inspect
import pydoc

from fabric_fl import Participant
from fabric_fl.tasks.taskfields import FIELDS


def test_every_field_is_a_keyword():
    assert {*FIELDS, "loss", "input"} <= set(inspect.signature(Participant.create_task).parameters)


def test_help_shows_each_fields_meaning_and_default():
    text = " ".join(pydoc.plain(pydoc.render_doc(Participant.create_task)).split())

    assert "rounds: after how many models the task ends. Default: 20; with `privacy`, 6." in text
    assert "Default: {rule: merit}. budget: the reward budget" in text
    assert "Required" not in text
