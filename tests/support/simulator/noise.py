"""Count the differently noised updates that have reached a member's store, and compare them with its charges."""

import json
from contextlib import ExitStack, contextmanager
from unittest.mock import patch

from fabric_fl.jobs.roles import masked_trainer, plain_trainer, update_file

from .member import TASK


class SentNoise:
    """Follows each update from its training through repeated rounds, in which it gets other digests."""

    def __init__(self, history):
        self._history = history
        self._first = {}  # for each digest, the update's owner and the digest that it had first
        self._sent = {}  # for each member, the first digests of the updates that others could read

    @contextmanager
    def watching(self):
        with ExitStack() as stack:
            for module in (masked_trainer, plain_trainer):
                stack.enter_context(patch.object(module, "own_update", self._own_update))
            yield

    def note_step(self, member, step, number):
        if not self._history.scenario.epsilon:
            return
        if step == "journaled":
            entry = json.loads((member.private / TASK / f"{number:08d}" / "update.json").read_text())
            first = self._first[member.resent][1] if member.resent else entry["digest"]
            for file in entry, entry.get("fallback", entry):
                self._first[file["digest"]] = member.id, first
        for digest, (owner, first) in self._first.items() if step == "published" else ():
            if owner == member.id and (member.store / digest).exists():
                self._sent.setdefault(owner, set()).add(first)

    def check(self):
        ledger = self._history.ledger
        cost = ledger.task(TASK).cost
        for member, trainings in self._sent.items():
            if len(trainings) > (charges := ledger.budget(member, "p").spent[0] // cost[0]):
                self._history.verdict.find("epsilon is too low", f"{member}: {len(trainings)} sent, {charges} charged")

    def _own_update(self, context, number, digest, *rest):
        path = update_file.own_update(context, number, digest, *rest)
        if path is not None:
            self._history.clock.process.member.resent = digest
        return path
