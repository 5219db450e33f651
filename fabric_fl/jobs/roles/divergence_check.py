"""Keep a validator from approving a new model whose held-out loss is far above the previous model's.

If the loss exceeds `worst` times that of the round's base model, the validator votes to repeat the round. After three
such rounds in a row it asks to cancel the task, because another attempt is unlikely to help. The last committed model
remains the newest.
"""

from __future__ import annotations

import logging
import math

from fabric_fl.aggregation import BlobFile, read_model
from fabric_fl.aggregation.millionths import loss_limit
from fabric_fl.jobs.context import JobContext
from fabric_fl.learning import DataError
from fabric_fl.learning.trainer_checks import evaluate_and_validate
from fabric_fl.ledger import LedgerRefused
from fl_chaincode.records import Round

logger = logging.getLogger(__name__)

_MAX_DIVERGED_ROUNDS = 3


class DivergenceCheck:
    """Detects diverging training: a new model whose held-out loss is far higher than the previous model's.

    Args:
        context: The job's context.
    """

    def __init__(self, context: JobContext) -> None:
        self._context = context
        self._losses: dict[str, float] = {}  # of the present round's two models, by digest
        self._judged: dict[int, bool] = {}

    def has_diverged(self, round_: Round, base: BlobFile, model: BlobFile) -> bool:
        """Return whether a new model's held-out loss is more than `task.worst` times that of the previous model.

        For a negative loss, see `loss_limit`. Return False if the task sets no such factor, or the organisation has no
        held-out records. If several rounds in a row have diverged, this also asks the ledger to cancel the task.
        """
        worst = self._context.task.worst
        if worst is None:
            return False
        if round_.number not in self._judged:
            try:
                before, after = self._holdout_loss(round_, base), self._holdout_loss(round_, model)
            except DataError as error:
                if error.code != "FL-DATA-HOLDOUT":  # without held-out records, no model can be judged
                    raise
                return False
            self._losses = {base.digest: before, model.digest: after}
            self._judged = {
                number: judged
                for number, judged in self._judged.items()
                if number > round_.number - _MAX_DIVERGED_ROUNDS
            }
            self._judged[round_.number] = after > loss_limit(before, worst)
            if self._judged[round_.number]:
                text = "%s does not attest round %d: its loss is %.6g, that of the model before %.6g"
                logger.warning(text, self._context.msp_id, round_.number, after, before)
                self._cancel_after_repeated_divergence(round_.number)
        return self._judged[round_.number]

    def _holdout_loss(self, round_: Round, file: BlobFile) -> float:
        if file.digest in self._losses:
            return self._losses[file.digest]
        context = self._context
        model = read_model(file.path, file.digest, file.size, file.verified)
        loss = evaluate_and_validate(context.trainer, context.evaluating_in(round_), model)["loss"]
        return math.inf if math.isnan(loss) else loss

    def _cancel_after_repeated_divergence(self, number: int) -> None:
        if not all(self._judged.get(earlier) for earlier in range(number - _MAX_DIVERGED_ROUNDS + 1, number + 1)):
            return
        try:
            self._context.ledger.cancel_task(self._context.task.id)
        except LedgerRefused as refusal:  # for example, the creator's certificate lacks the coordinator role
            logger.warning("%s cannot ask for the end of %s: %s", self._context.msp_id, self._context.task.id, refusal)
