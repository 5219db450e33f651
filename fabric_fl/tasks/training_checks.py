"""Check a new task's optimizer, training algorithm, personalised (unshared) layers and early-stopping metric."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

from fabric_fl.aggregation import decode_model
from fabric_fl.aggregation.metric_direction import direction_of
from fabric_fl.learning import ModelError
from fabric_fl.learning.keras.batch_normalisation import require_frozen_statistics
from fabric_fl.learning.metrics import is_known
from fabric_fl.learning.optimizers import settings_of
from fabric_fl.learning.personalisation import own_names
from fabric_fl.learning.registry import kind_of, require_optimizer
from fl_chaincode.specification import ROBUST, SCAFFOLD, SETTINGS, narrow_bits


def require_training(spec: Mapping[str, Any]) -> None:
    """Reject a task whose `training` settings are unsupported, such as FedProx with DP noise or SCAFFOLD with Adam.

    Raises:
        ModelError: The settings are not supported. The message gives the reason.
    """
    training, has_noise = spec["training"], "privacy" in spec
    optimizer, algorithm = str(training.get("optimizer")), training.get("algorithm")
    require_optimizer(spec["model"]["kind"], optimizer, noise=has_noise)
    settings_of(optimizer, [item for item in training.items() if item[0] in SETTINGS])
    if has_noise:
        require_frozen_statistics(spec["model"]["kind"], spec["model"]["architecture"])
    if spec.get("bits") is not None:
        _require_bits(spec["bits"], spec["model"]["kind"], is_masked="masking" in spec)
    if algorithm is not None and has_noise:
        raise _model_option_error(f"training with noise has no {algorithm}", "Leave out `algorithm` or `privacy`.")
    if algorithm == SCAFFOLD and not (optimizer == "sgd" and _uses_weighted_mean(spec)):
        raise _model_option_error(
            "scaffold needs plain gradient steps and their mean to compute its correction",
            "Use the optimizer sgd, the server step fedavg, and the rule none or norm-bound; or choose fedprox.",
        )


def _require_bits(bits: Any, kind: str, *, is_masked: bool) -> None:
    """Reject `bits` that do not suit a task. The contract would do so only after the records have been counted."""
    if not can_narrow(kind):
        raise _model_option_error(
            f"a task of the kind {kind} adds exact totals, which fewer bits would round", "Leave out `bits`."
        )
    if bits != (narrow := narrow_bits(is_masked=is_masked)):
        raise _model_option_error(
            f"`bits` is {bits!r}, but updates have 8 bits without masking, 16 with masking, or 32",
            f"For this task, choose bits {narrow} or 32.",
        )


def can_narrow(kind: str) -> bool:
    """Return whether updates may have fewer than 32 bits: not for kinds that send exact totals, such as analyses."""
    return not (kind_of(kind).adapter or kind_of(kind).results)


def require_own_layers(spec: Mapping[str, Any], initial: bytes) -> None:
    """Check a task's `own` patterns, which select the weights that each organisation keeps to itself.

    The patterns must match part of the model, which must be a neural network that trains without DP noise.

    Raises:
        ModelError: The settings are not supported. The message gives the reason.
    """
    if kind_of(spec["model"]["kind"]).adapter or "privacy" in spec:
        raise _model_option_error(
            "only a network that trains without noise can have its own layers", "Leave out `own`."
        )
    own_names(decode_model(initial).tensors.names, spec["own"])


def require_measured(loss: str, metric: str) -> list[str]:
    """Reject an early-stopping metric that validators do not measure for this loss; return warnings of an unknown one.

    Raises:
        ModelError: No validator would measure the metric.
    """
    plain = re.sub(r"^(val|valid|validation|eval|test)_", "", metric)
    if plain != metric and is_known(loss, plain):
        raise _model_option_error(
            f"no validator measures {metric}", f"Write {plain}: all metrics are of held-out records."
        )
    # The built-in metrics are those of classification and regression. With the user's own loss, only "loss" is known.
    is_of_a_loss = any(is_known(other, metric) for other in ("binary_crossentropy", "mean_squared_error"))
    if is_of_a_loss and (metric != "loss" if loss == "own" else not is_known(loss, metric)):
        raise _model_option_error(
            f"no validator measures {metric} of a model with the loss {loss}", "Stop by the loss, or leave out `stop`."
        )
    if is_of_a_loss:
        return []
    return [f"no built-in trainer measures {metric}, so the rule acts only if the validators' own trainers do"]


def direction_warnings(stop: Mapping[str, Any]) -> list[str]:
    """Return a warning if a stop rule's inherited direction contradicts the metric's name."""
    metric, direction = str(stop["metric"]), stop["direction"]
    if direction_of(metric) in (None, direction):
        return []
    better = "higher" if direction == "max" else "lower"
    return [f'the task assumes that a {better} {metric} is better; give `stop` the `direction` "min" or "max"']


def _uses_weighted_mean(spec: Mapping[str, Any]) -> bool:
    """Return whether a task aggregates by plain FedAvg: the server step `fedavg` on a weighted mean of updates."""
    server, aggregation = spec["server"], spec["aggregation"]
    if not (isinstance(server, dict) and isinstance(aggregation, dict)):
        return False
    rule = ROBUST.get(str(aggregation.get("rule")))
    return server["step"] == "fedavg" and rule is not None and rule.weighted


def _model_option_error(message: str, remedy: str) -> ModelError:
    return ModelError(message, code="FL-MODEL-OPTION", remedy=remedy)
