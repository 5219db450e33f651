"""Extend errors about an unsupported model, loss or optimizer with the hint to use custom training code."""

from __future__ import annotations

from collections.abc import Iterator
from contextlib import contextmanager

from fabric_fl.errors import FabricFLError
from fabric_fl.learning.errors import ModelError, TFFModelError

OWN_CODE_HINT = """\
Or keep your own training code, which works with any model, loss and optimizer (see `fabric-fl docs own-code`):
    me.create_task(id, fl.weights_of(model), rounds=…)
    me.train(id, data, holdout=…, model=model, fit=fit, evaluate=evaluate)
A compiled Keras model needs neither `fit` nor `evaluate`."""


@contextmanager
def offering_own_code() -> Iterator[None]:
    """Add the hint to errors in the `with` block that a `ModelError` caused."""
    try:
        yield
    except TFFModelError:
        raise
    except FabricFLError as error:
        if _is_caused_by_model_error(error) and not error.remedy.endswith(OWN_CODE_HINT):
            add_hint(error, OWN_CODE_HINT)
        raise


def add_hint(error: FabricFLError, hint: str) -> None:
    """Let an error's remedy end with this hint, in place of the general one."""
    others = [note for note in error.__notes__ if note != error.remedy]
    error.remedy = f"{error.remedy.removesuffix(OWN_CODE_HINT).rstrip()}\n{hint}"
    error.__notes__ = [*others, error.remedy]


def _is_caused_by_model_error(error: BaseException | None) -> bool:
    return error is not None and (isinstance(error, ModelError) or _is_caused_by_model_error(error.__context__))
