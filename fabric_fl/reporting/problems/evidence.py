"""`Evidence`: the ledger's records of one task in which its problems are found.

A job keeps one for the whole task, and reads only what each round adds.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping, Sequence
from functools import cached_property

from fabric_fl.aggregation.millionths import COMPARED_MODEL, metric_values
from fabric_fl.learning.registry import kind_of
from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.column_orders import published_orders
from fabric_fl.reporting.history import Figures, round_metrics, stored_models
from fabric_fl.reporting.score_findings import AssessedRound
from fabric_fl.reporting.series_names import next_name
from fl_chaincode.records import RUNNING, ColumnOrder, Head, Masking, Merit, Model, Opening, Reveal, Settlement, Task

_FEWEST_ROUNDS, _MOST_ROUNDS, _MOST_SCORES = 4, 20, 2000
"""Limits of the recent rounds. A round has a score for each pair of a validator and an update."""
_FEWEST_HELD_OUT = 10


class Evidence:
    """What the ledger has recorded about a task's rounds. It is empty until `read` or `catch_up` is called.

    Of a task that trains no model, such as an analysis, it has only the `models`.

    Attributes:
        task: The task.
        models: Its committed models in order, without the initial one.
        examples: The number of examples that each trainer claimed for the newest model, by MSP ID.
        refused_examples: The same for the trainers whose updates that model lacks.
        losses: The median of the validators' losses for each model that was measured, by the model's number.
        recent: The newest settled rounds, in order. Their number is limited, so that a long task costs no more.
        openings: The scores and metrics that validators revealed in these rounds.
        compared: Those of the round in which validators compared their own updates with the others'.
        accounts: The cumulative scores of all rounds; empty while all rounds are in `recent`.
        column_orders: The checksums of the members' column names, if their data are DataFrames.
        assessed: The recent rounds that `score_findings` has assessed, so that a job assesses each only once.
        overlong_here: In a task without a guard, the overlong updates that a job has measured itself: their lengths in
            per cent of the usual one, by round and sender.
    """

    def __init__(self, ledger: FLLedger, task: Task) -> None:
        self.task = task
        self.models: list[Model] = []
        self.examples: Mapping[str, int] = {}
        self.refused_examples: Mapping[str, int] = {}
        self.losses: dict[int, float] = {}
        self.recent: Sequence[Settlement] = ()
        self.openings: Sequence[Opening] = ()
        self.compared: Sequence[Opening] = ()
        self.accounts: Sequence[Merit] = ()
        self.column_orders: Sequence[ColumnOrder] = ()
        self.assessed: dict[int, AssessedRound] = {}
        self.overlong_here: dict[int, Mapping[str, int]] = {}
        self._ledger = ledger
        self._is_training = kind_of(task.model.kind).continues
        self._window = max(_FEWEST_ROUNDS, min(_MOST_ROUNDS, _MOST_SCORES // (task.k * len(task.validators))))
        self._unsettled: set[int] = set()

    @property
    def newest_metrics(self) -> tuple[int, dict[str, Figures]] | None:
        """The newest recent model that has a loss: its number, and each validator's metrics by MSP ID; or None."""
        settled = next((each for each in reversed(self.recent) if each.j in self.losses), None)
        if settled is None:
            return None
        openings = (opening for opening in self.openings if opening.round == settled.round)
        measured = round_metrics([settled], openings)[settled.round].validators
        figures = {member: own for member, own in measured.items() if "loss" in own.metrics}
        return (settled.j, figures) if figures else None

    def is_last(self, number: int) -> bool:
        """Return whether the task has ended with this model. This may read the ledger."""
        if number == self.task.rounds:
            return True
        head = self._ledger.head(self.task.id)
        return head.status != RUNNING and head.j == number

    def held_out(self, member: str, published: int | None) -> float:
        """Return a validator's number of held-out records. Unless it is `published`, assume a fifth of its records."""
        if published is not None:
            return max(1, published)  # The contract accepts any number.
        return max(_FEWEST_HELD_OUT, self.examples.get(member, 0) / 4)

    @cached_property
    def successor(self) -> str:
        """An unused ID for a task that continues this one. It is read from the ledger when it is first needed."""
        return next_name(self._ledger, self.task.id)

    def read(self, models: Iterable[Model], settled: Sequence[Settlement], openings: Iterable[Opening]) -> None:
        """Take all of the task's records of these three kinds, which the caller has read, and read the rest."""
        self._add([model for model in models if model.j], settled, openings)

    def catch_up(self, ledger: FLLedger, head: Head) -> bool:
        """Read the records that are new up to the task's progress `head`, and return whether there were any.

        After an error from the ledger, the call can be repeated.
        """
        self._ledger, name, known = ledger, self.task.id, len(self.models)
        if not known and head.j > self._window:  # Two long queries are quicker than two short ones for each round.
            models = [model for model in stored_models(ledger, name) if 0 < model.j <= head.j]
            rounds = ledger.scores(name).rounds if self._is_training else ()
            self._add(models, [each.settlement for each in rounds if each.settlement and each.j <= head.j], None)
            return True
        models = [ledger.stored(Model, name, j) for j in range(known + 1, head.j + 1)]
        due = self._unsettled.union(model.round for model in models) - set(head.unsettled)
        settlements = (ledger.find_settlement(name, number) for number in sorted(due) if self._is_training)
        settled = [settlement for settlement in settlements if settlement is not None]
        self._add(models, settled, None)
        return bool(models or settled)

    def _add(self, models: Sequence[Model], settled: Sequence[Settlement], openings: Iterable[Opening] | None) -> None:
        """Add new models and settlements, with the records that belong to them. An error changes nothing."""
        if self._is_training:
            claimed = self._claimed_examples(models[-1]) if models else {}
            is_due = models and (self.column_orders or not self.models)
            orders = published_orders(self._ledger, task=self.task.id) if is_due else self.column_orders
            if settled:
                self._add_settlements(settled, openings)
            self.column_orders = orders
            if models:
                refused = () if self.task.masking else models[-1].refused
                self.examples = {member: count for member, count in claimed.items() if member not in refused}
                self.refused_examples = {member: count for member, count in claimed.items() if member in refused}
            self._unsettled = self._unsettled.union(each.round for each in models) - {each.round for each in settled}
        self.models += models

    def _add_settlements(self, settled: Sequence[Settlement], openings: Iterable[Opening] | None) -> None:
        task, ledger = self.task, self._ledger
        recent = sorted((*self.recent, *settled), key=lambda each: each.round)[-self._window :]
        compared = [each for each in settled if each.j == COMPARED_MODEL]
        if openings is None:
            scored = sorted({each.round for each in (*compared, *settled[-self._window :]) if each.scorers})
            openings = (each for at in scored for each in ledger.records(Opening, {"task": task.id, "round": at}))
        openings = list(openings)
        if task.scoring.by_merit and recent[0].j > 1:
            self.accounts = tuple(ledger.records(Merit, {"task": task.id}))
        self.recent = recent
        if compared:
            self.compared = [opening for opening in openings if opening.round == compared[0].round]
        self.openings = [opening for opening in (*self.openings, *openings) if opening.round >= recent[0].round]
        self.assessed = {number: each for number, each in self.assessed.items() if number >= recent[0].round}
        self.losses |= {each.j: metric_values(each.metrics)["loss"] for each in settled if "loss" in each.metrics}

    def _claimed_examples(self, model: Model) -> Mapping[str, int]:
        name = self.task.id
        if self.task.masking is None:
            reveals = self._ledger.records(Reveal, {"task": name, "round": model.round})
            senders = {*model.included, *model.refused}
            return {each.participant: each.num_examples for each in reveals if each.participant in senders}
        if self.examples:  # Under masks, each trainer states its number once, when it joins.
            return self.examples
        return {each.participant: each.num_examples for each in self._ledger.records(Masking, {"task": name})}
