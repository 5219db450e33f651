"""Whether a lower or a higher value of a metric is better, by its name in Keras, scikit-learn or torchmetrics."""

from __future__ import annotations

import re
from typing import Literal

Direction = Literal["min", "max"]

_LOWER = """
    brier cer cross_entropy crossentropy deviance distance divergence error error_rate fall_out false_negatives
    false_positives fid fnr fpr hinge huber kld log_cosh logcosh logloss loss mae mape medae mse msle nll perplexity
    poisson rmse rmsle smape wer wmape davies_bouldin false_negative_rate false_positive_rate
"""
_HIGHER = """
    acc accuracy ap auc auprc auroc bleu c_index concordance corr_coef corrcoef correlation dice explained_variance f1
    f_beta fbeta io_u iou jaccard jaccard_index kappa map mcc miou ndcg precision psnr r2 recall rouge sensitivity
    signal_noise_ratio similarity specificity ssim true_negatives true_positives
    dice_coef dice_coefficient exact_match mutual_info rand silhouette v_measure
"""
_ENDINGS: dict[Direction, tuple[str, ...]] = {
    "min": tuple(f"_{name}" for name in _LOWER.split()),
    "max": tuple(f"_{name}" for name in _HIGHER.split()),
}
_WORD_BORDER = re.compile(r"(?<=[a-z0-9])(?=[A-Z])|(?<=[A-Z])(?=[A-Z][a-z])|[^A-Za-z0-9]+")
_VARIANT = re.compile(r"(_(score|macro|micro|weighted|samples|ovr|ovo|[0-9]+))+$")


def is_proportion(metric: str) -> bool:
    """Return whether this is a built-in metric of a classifier, such as `recall.2`, and so between 0 and 1."""
    return metric.partition(".")[0] in ("accuracy", "auc", "f1", "precision", "recall")


def direction_of(metric: str) -> Direction | None:
    """Return "min" or "max" for names such as `val_mse`, `f1_macro` or `MeanAbsoluteError`; None for an unknown one.

    The last words decide, so `dice_loss` is a loss, and `error_reduction` is unknown.
    """
    if metric == "step":  # the length of an analysis's last step
        return "min"
    if "." in metric:  # as in `recall.2` or `val.mse`
        first, *others = metric.split(".")
        # A class, or a term of the loss, may have any name.
        parts = [first] if first in ("precision", "recall", "f1", "loss") else [first, *others]
        return next(filter(None, map(direction_of, reversed(parts))), None)
    words = _VARIANT.sub("", "_" + _WORD_BORDER.sub("_", metric).lower())
    if words.endswith(_ENDINGS["max"]):
        return "max"
    if words.endswith(_ENDINGS["min"]) or metric.endswith("loss"):
        # scikit-learn's scorers negate errors, and its D² is the share of an error that a model explains.
        return "max" if re.search(r"_(neg|negative|d2)_(?!rate|log_likelihood)", words) else "min"
    return None
