"""Load and validate a log of transitions (state, action, reward, next state) for offline reinforcement learning."""

from __future__ import annotations

from pathlib import Path
from typing import Any, NamedTuple

import numpy as np
import numpy.typing as npt

from fabric_fl.learning.datasets.convert import Array, array_of
from fabric_fl.learning.errors import DataError
from fl_device.npz import read_arrays

_REMEDY = "Write the file with numpy.savez(file, state=…, action=…, reward=…, next_state=…), perhaps with end=…"


class Log(NamedTuple):
    """The steps of a log. `numpy.savez(file, **log._asdict())` writes it.

    Attributes:
        state: The situation before each step `[n, d]`.
        action: The number of the action taken, from 0 `[n]`.
        reward: The reward for each step `[n]`.
        next_state: The situation afterwards `[n, d]`.
        end: Whether the step ends its episode `[n]`.
    """

    state: Array
    action: Array
    reward: Array
    next_state: Array
    end: npt.NDArray[np.bool_]

    @classmethod
    def of(cls, given: Any) -> Log:
        """Build a validated log from an .npz file, or from arrays (state, action, reward, next_state, optional end).

        Raises:
            DataError: The input is not a log of transitions, or its numbers cannot be used.
        """
        parts = _load_npz(Path(given)) if isinstance(given, str | Path) else given
        if not isinstance(parts, tuple | list) or len(parts) not in (4, 5):
            raise DataError(
                "a log is given as a file, or as arrays (state, action, reward, next_state)",
                code="FL-DATA-TYPE",
                remedy=_REMEDY,
            )
        names = cls._fields[: len(parts)]
        try:
            arrays = {name: array_of(part, name) for name, part in zip(names, parts, strict=True)}
        except ValueError as error:  # rows of different lengths
            raise DataError(f"the log is not arrays of numbers: {error}", code="FL-DATA-TYPE") from error
        return cls(**_validate_log_arrays(arrays))

    def take(self, chosen: npt.NDArray[np.bool_]) -> Log:
        """Return a log with only the transitions that the mask `chosen` selects."""
        return Log(*(part[chosen] for part in self))


def _load_npz(path: Path) -> list[Array]:
    """Load logged transitions from an .npz file, as arrays of state, action, reward, next state and any end flags."""
    return read_arrays(
        path,
        lambda message: DataError(message, code="FL-DATA-FILE", remedy=_REMEDY),
        lambda names: [name for name in Log._fields if name != "end" or name in names],
    )


def _validate_log_arrays(arrays: dict[str, Array]) -> dict[str, Array]:
    """Check the types, shapes and finiteness of the arrays of logged transitions, and return them in standard form.

    States become `[n, d]`, actions integers, and `end`, which marks an episode's last transition, booleans.
    """
    for name, array in arrays.items():
        if array.dtype.kind not in "fiub" or array.ndim == 0:
            raise DataError(f"`{name}` holds {array.dtype} values, not an array of numbers", code="FL-DATA-TYPE")
        if not np.isfinite(array).all():
            bad = int(np.count_nonzero(~np.isfinite(array).reshape(len(array), -1).all(axis=1)))
            raise DataError(f"`{name}` holds NaN or infinity in {bad} steps", code="FL-DATA-NOT-FINITE")
    lengths = {name: len(array) for name, array in arrays.items()}
    if len({*lengths.values()}) > 1:
        listing = ", ".join(f"{name} {length}" for name, length in lengths.items())
        raise DataError(f"the parts of the log have different lengths: {listing}", code="FL-DATA-SHAPE")
    if not lengths["state"]:
        raise DataError("the log has no steps", code="FL-DATA-EMPTY")
    if arrays["state"].ndim == 1:  # Each state is a single number.
        arrays |= {name: arrays[name].reshape(len(arrays[name]), -1) for name in ("state", "next_state")}
    if arrays["state"].ndim != 2 or arrays["state"].shape != arrays["next_state"].shape:
        shapes = " and ".join(str(list(arrays[name].shape)) for name in ("state", "next_state"))
        raise DataError(
            f"`state` and `next_state` have the shapes {shapes}, not both [steps, numbers]", code="FL-DATA-SHAPE"
        )
    arrays.setdefault("end", np.zeros(lengths["state"], np.bool_))
    for name in ("action", "reward", "end"):
        if arrays[name].size != lengths["state"]:
            raise DataError(f"`{name}` has more than one number per step", code="FL-DATA-SHAPE")
        arrays[name] = arrays[name].reshape(-1)
    actions = arrays["action"]
    if actions.min() < 0 or np.any(actions != np.rint(actions)):
        raise DataError(
            f"`action` holds {actions.min():g} to {actions.max():g}, not whole numbers from 0",
            code="FL-DATA-LABELS",
            remedy="Number the actions from 0, in the order of the task's `policy`.",
        )
    return arrays | {"action": actions.astype(np.int64), "end": arrays["end"].astype(np.bool_)}
