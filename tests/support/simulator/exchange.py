"""Draw faults in the score exchange, and require that nobody answers twice and that a healthy round is scored."""

from collections import defaultdict
from contextlib import contextmanager
from unittest.mock import patch

from fabric_fl.scoring.exchange.protocol import Holder

from .member import TASK

CHEATS = ("withholds answers", "false answers")
STEPS = ("shared sketch", "shared probe", "answered")
_FORGETTING = ("restored", "second job")


class ExchangeWatch:
    """Follows the messages of all holders.

    Attributes:
        healthy_rounds: How many rounds were required to have scores.
    """

    def __init__(self, history):
        self._history, self.healthy_rounds = history, 0
        self._answers = defaultdict(dict)  # by member, model and prober: each answer, with the process that gave it
        self._faults_before = {}  # for each round that has begun with all members healthy, the faults until then
        self._begun, self._healthy = set(), set()

    @contextmanager
    def watching(self):
        send, send_answer, history = Holder.send, Holder.send_answer, self._history

        def sending(holder, kind, shares):
            send(holder, kind, shares)
            history.faults.perhaps(f"shared {kind}")

        def answering(holder, prober, values):
            member = history.clock.process.member
            self._note_answer(member, (member.id, holder.round.j, prober), values.tobytes())
            if not member.having("withholds answers"):
                send_answer(holder, prober, values ^ bool(member.having("false answers")))
            history.faults.perhaps("answered")

        with patch.object(Holder, "send", sending), patch.object(Holder, "send_answer", answering):
            yield

    def _note_answer(self, member, subject, answer):
        history, earlier = self._history, self._answers[subject]
        may_forget = any(fault.member == member.id and fault.kind in _FORGETTING for fault in history.faults.caused)
        others = [process for given, process in earlier.items() if given != answer]
        if history.clock.process in others or (others and not may_forget):
            history.verdict.find("a holder answers twice", str(subject))
        earlier[answer] = history.clock.process

    def note_step(self, member, step, number):
        """Note each validator that has scored a round in which nobody has had a fault."""
        history = self._history
        caused = history.faults.caused
        if step == "submitted" and number not in self._begun:
            self._begun.add(number)
            is_calm = all(each.process and not each.faults for each in history.members.values())
            if is_calm and not any(fault.kind == "second job" for fault in caused):
                self._faults_before[number] = len(caused)
        if step == "scored" and self._faults_before.get(number) == len(caused):
            self._healthy.add((number, member.id))

    def check(self):
        history, scenario = self._history, self._history.scenario
        if not history.ledger.task(TASK).scoring.exchange or scenario.lifetime_s or scenario.outage_every_s:
            return
        for j in range(1, history.ledger.head(TASK).j + 1):
            model = history.ledger.model(TASK, j)
            is_repeated = model.round > history.ledger.model(TASK, j - 1).round + 1
            openings = [opening for _, opening in history.ledger.attestations(TASK, model.round) if opening]
            due = [each for each in openings if (model.round, each.organisation) in self._healthy]
            due = [each for each in due if each.organisation in model.included]
            self.healthy_rounds += bool(due)
            for opening in due:
                if set(opening.scores) != set(model.included) and not (is_repeated and _says_repeated(opening)):
                    history.verdict.find("a healthy round is not scored", f"model {j}: {opening}")


def _says_repeated(opening):
    return "unrelated.unscored.repeated" in opening.metrics
