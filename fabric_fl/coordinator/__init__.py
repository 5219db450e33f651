"""The coordinator's side: creating tasks and watching them. It holds nothing; any organisation may be one.

Creating tasks needs numpy and much else. Its modules are loaded when somebody first uses them, so that commands which
only watch a task need not wait for them.
"""

from __future__ import annotations

from typing import TYPE_CHECKING

from fabric_fl._lazy import loader

if TYPE_CHECKING:
    from fabric_fl.explain.progress import RoundProgress, progress, watch
    from fabric_fl.questions.counting import count_data, counted
    from fabric_fl.questions.creating import create_task, entries_covering
    from fabric_fl.questions.declaring import declare_data
    from fabric_fl.questions.replacing import Replacement, replace_task
    from fabric_fl.questions.taskfile import TaskDraft, TaskFileError, read_task_file

__all__ = [
    "Replacement",
    "RoundProgress",
    "TaskDraft",
    "TaskFileError",
    "count_data",
    "counted",
    "create_task",
    "declare_data",
    "entries_covering",
    "progress",
    "read_task_file",
    "replace_task",
    "watch",
]

__getattr__ = loader(
    __name__,
    {
        "Replacement": ".questions.replacing",
        "RoundProgress": ".explain.progress",
        "TaskDraft": ".questions.taskfile",
        "TaskFileError": ".questions.taskfile",
        "count_data": ".questions.counting",
        "counted": ".questions.counting",
        "create_task": ".questions.creating",
        "declare_data": ".questions.declaring",
        "entries_covering": ".questions.creating",
        "progress": ".explain.progress",
        "read_task_file": ".questions.taskfile",
        "replace_task": ".questions.replacing",
        "watch": ".explain.progress",
    },
)


def __dir__() -> list[str]:
    return sorted({*globals(), *__all__})
