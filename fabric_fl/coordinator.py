"""Re-export the functions that create and watch tasks.

They keep no state, so any organisation can act as coordinator.
"""

from fabric_fl.reporting.progress import watch
from fabric_fl.tasks.create import create_task
from fabric_fl.tasks.taskfile import read_task_file

__all__ = ["create_task", "read_task_file", "watch"]
