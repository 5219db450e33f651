"""Score each update on a validator's held-out records: by estimated loss reduction, leave-one-out or Shapley value."""

from fabric_fl.scoring.gains import gains, score_gains
from fabric_fl.scoring.leave_one_out import Scores, leave_one_out, score_round
from fabric_fl.scoring.shapley import shapley

__all__ = ["Scores", "gains", "leave_one_out", "score_gains", "score_round", "shapley"]
