"""Split the options of `LocalNetwork.train` by organisation: each is one value for all, or a dict by name."""

from __future__ import annotations

import logging
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from fabric_fl.learning.errors import OptionError
from fabric_fl.ledger.display_names import listed
from fabric_fl.notices import warn
from fabric_fl.sdk.callback import Callback
from fabric_fl.sdk.errors import UnknownNameError
from fabric_fl.sdk.own_object import BORROWED

logger = logging.getLogger(__name__)


def options_by_organisation(
    options: Mapping[str, Any],
    trainers: Sequence[str],
    others: Sequence[str],
    name_of: Callable[[str], str],
    data: Mapping[str, Any],
) -> dict[str, dict[str, Any]]:
    """Return each organisation's options. Each gets a copy of a model that would be trained in place.

    Args:
        options: The keyword arguments of `LocalNetwork.train`.
        trainers: Names of the organisations that train. A dict by organisation must name all of them.
        others: Names of the organisations that only validate, and have data or held-out data.
        name_of: Returns an organisation's name for its name or MSP ID, or raises `UnknownNameError`.
        data: Each organisation's data, on which its copy of the model is compared with the original.

    Raises:
        OptionError: Only some keys of a dict are organisations, a trainer is missing, or several trainers would share
            one `client` object.
    """
    own: dict[str, dict[str, Any]] = {name: {} for name in (*trainers, *others)}
    for option, value in options.items():
        named = _by_name(option, value, name_of)
        is_shared = named is None or len({id(item) for item in named.values()}) < len(named)
        if named is None:
            named = dict.fromkeys((*trainers, *others), _shared_option_value(option, value, trainers))
        elif missing := [name for name in trainers if name not in named]:
            raise OptionError(
                f"`{option}` is given by organisation, but not for {listed(missing)}",
                remedy="Name every organisation that trains. None stands for the default.",
            )
        for name, item in named.items():
            if item is not None:
                own.setdefault(name, {})[option] = (
                    _own_model(item, options, data.get(name)) if option == "model" and is_shared else item
                )
    return own


def mark_borrowed_models(
    options: Mapping[str, Any], own: Mapping[str, dict[str, Any]], name_of: Callable[[str], str]
) -> None:
    """Spare each `model` the global weights at the end, unless it was given to that organisation alone."""
    from fabric_fl.learning.own_code.models import is_builder

    given = list((_by_name("model", options.get("model"), name_of) or {}).values())
    for chosen in own.values():
        model = chosen.get("model")
        if model is not None and not is_builder(model) and sum(model is each for each in given) != 1:
            chosen[BORROWED] = True


def mark_shared_model(model: Any, own: Mapping[str, dict[str, Any]], name_of: Callable[[str], str]) -> None:
    """Mark each organisation's copy of `model`, if that is one object for all, as equal to the others' copies.

    In a task trained with the user's own code, some arrays, such as frozen weights, are never sent, and must be equal
    in all organisations. The mark tells each trainer that they are, even if they differ from the task creator's.
    """
    from fabric_fl.learning.own_code.models import SharedModel, is_builder

    if model is not None and not is_builder(model) and _by_name("model", model, name_of) is None:
        for options in own.values():
            options["model"] = SharedModel(options["model"])


def _by_name(option: str, value: Any, name_of: Callable[[str], str]) -> dict[str, Any] | None:
    """Return an option given per organisation as a dict keyed by registered names; None if it is one value for all.

    The keys of `value` may be names or MSP IDs. Raise OptionError if it is given per organisation but has an unknown
    key.
    """
    if not isinstance(value, Mapping):
        return None
    names, unknown = {}, []
    for key in value:
        try:
            names[key] = name_of(key) if isinstance(key, str) else None
        except UnknownNameError:
            names[key] = None
        if names[key] is None:
            unknown.append(repr(key))
    # For these options, a dict can only mean one value per organisation.
    if len(unknown) == len(value) and option not in ("fit", "evaluate", "client", "examples"):
        return None
    if unknown:
        raise OptionError(
            f"`{option}` is given by organisation, and this network has none called {listed(unknown)}",
            remedy="Use only the organisations' names as its keys, or none of them.",
        )
    return {str(names[key]): item for key, item in value.items()}


def _shared_option_value(option: str, value: Any, trainers: Sequence[str]) -> Any:
    """Return the value of a training option that was given once for all organisations of a local network.

    Raise OptionError for a Flower-style `client`, because all would train on its data. A `fit` function is wrapped so
    that it warns if all organisations seem to train on the same data.
    """
    if value is None or len(trainers) < 2:
        return value
    if option == "client":
        raise OptionError(
            "with one `client`, all organisations would train on its data",
            remedy=f"Give each its own, as in client={{{trainers[0]!r}: …, {trainers[1]!r}: …}}.",
        )
    return _warning_of_equal_data(value) if option == "fit" and callable(value) else value


def _warning_of_equal_data(fit: Callable[[Any, Any], object]) -> Callable[[Any, Any], object]:
    """Wrap a `fit` function that all organisations use, to warn once if they all seem to train on the same data.

    That is assumed if its first call reads neither `job.data` nor `job.organisation`.
    """
    from fabric_fl.learning.own_code.job import track_reads

    is_checked = False

    @Callback  # Its copies in worker processes would each warn.
    def check(read: set[str]) -> None:
        nonlocal is_checked
        if not is_checked and read.isdisjoint({"data", "organisation"}):
            warn(
                logger,
                "FL-WARN-JOB-DATA",
                "`fit` reads neither `job.data` nor `job.organisation`, so all organisations train on the same data. "
                "Train on `job.data`, or pass a `fit` for each organisation, in a dict by name",
            )
        is_checked = True

    def checked(model: Any, job: Any) -> object:
        job, read = track_reads(job)
        returned = fit(model, job)
        check(read)
        return returned

    return checked


def _own_model(model: Any, options: Mapping[str, Any], data: Any) -> Any:
    from fabric_fl.learning.own_code.compiled_trainer import uses_keras_fit
    from fabric_fl.learning.own_code.copies import copy_of

    return model if uses_keras_fit({**options, "model": model}) else copy_of(model, data)
