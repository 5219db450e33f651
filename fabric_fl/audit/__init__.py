"""Independent audit of a task: recompute its results from the ledger's records and the blobs.

``replay_task`` recomputes a task's rounds from a ledger's records and the blobs, ``replay`` those that were committed.
``export`` writes all that is needed for that into one file, which ``verify`` checks without network, ledger or
TensorFlow: signatures and the chain, what every transaction may have written, and every result.
"""

from fabric_fl.audit.export import export
from fabric_fl.audit.finding import Finding
from fabric_fl.audit.replay import replay, replay_task
from fabric_fl.audit.replay_result import RoundReplay, TaskReplay, UncommittedRound
from fabric_fl.audit.verification import Verification, verify

__all__ = [
    "Finding",
    "RoundReplay",
    "TaskReplay",
    "UncommittedRound",
    "Verification",
    "export",
    "replay",
    "replay_task",
    "verify",
]
