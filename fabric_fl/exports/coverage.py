"""Account for every array of a model file: the proof fixes its name and values, or the verdict names it."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Mapping, Sequence
from dataclasses import dataclass

import numpy as np

from fabric_fl.aggregation.tensors import Array, plain_names
from fabric_fl.exports.model_file import TASK_FILE, ModelFile, SavedParts
from fabric_fl.exports.proof import Proof, as_type, peft_name
from fabric_fl.learning.errors import ModelError
from fabric_fl.learning.own_code.architecture import KIND, Architecture, frozen_digest
from fabric_fl.learning.own_code.listing import FROZEN, SENT, TIED, Listed, Listing, all_arrays
from fabric_fl.ledger.receipts import Endorsed, ReceiptError
from fl_chaincode.training.models import text_digest


@dataclass(frozen=True)
class Coverage:
    """What a proof shows of a file.

    Attributes:
        covered: Names of the file's committed arrays, and then of the frozen and tied ones that were checked.
        counters: Names of BatchNorm's counters of batches, which no prediction uses.
        unchecked: Names of its other arrays, whose values the ledger does not fix.
        renamed: Names of its committed arrays that a loader would look for under another name.
        missing: Names of the arrays of the task's model that it lacks, as far as they are known.
        others: Names of further files in its archive or folder, which were not checked.
        has_unsigned_names: Whether the task has frozen or tied weights, but does not record their names.
    """

    covered: tuple[str, ...] = ()
    counters: tuple[str, ...] = ()
    unchecked: tuple[str, ...] = ()
    renamed: tuple[str, ...] = ()
    missing: tuple[str, ...] = ()
    others: tuple[str, ...] = ()
    has_unsigned_names: bool = False


def coverage_of(file: ModelFile, proof: Proof, endorsed: Endorsed) -> Coverage:
    """Compare a file with what the peers have signed.

    Raises:
        ReceiptError: A library would load another model from the file than the committed one.
        ValueError: The file or its proof is damaged.
    """
    committed = proof.covered(file, endorsed.model.digest)
    if file.saved is not None:
        return Coverage(tuple(committed), others=(*_unchecked_in(file.saved, endorsed), *file.others))
    architecture = _signed_architecture(proof, endorsed)
    listing = () if architecture is None else architecture.listing or _unsigned_listing(proof, architecture)
    listed = all_arrays(listing, plain_names(proof.layout.names))
    usual = [each.name for each in listed if each.role == SENT]
    expected = list(map(peft_name, usual)) if file.is_adapter else usual
    renamed = [name for name, wanted in zip(committed, expected, strict=True) if name != wanted]
    if renamed and file.is_in_folder:
        raise ReceiptError(f"its array {renamed[0]} has another name in the task, so a loader would pass it over")

    has_peft_names = committed == list(map(peft_name, usual))
    unsent = _unsent_by_name(listed, has_peft_names)
    further = file.arrays.keys() - committed
    checked: list[str] = []
    if architecture is not None:
        if listing or not (architecture.frozen or architecture.unsent):  # The task's model is known in full.
            _require_no_weights(file, further - unsent.keys())
        if file.is_ordered:
            sent = iter(committed)
            _require_order(file, [next(sent) if each.role == SENT else each.name for each in listed])
        checked = _frozen(file, unsent, architecture.frozen, has_peft_names)
        checked += _tied(file, unsent, {*committed, *checked})
    rest = sorted(further.difference(checked))
    counters = {name for name in rest if _is_counter(file, name)}
    return Coverage(
        (*committed, *checked),
        tuple(sorted(counters)),
        tuple(name for name in rest if name not in counters),
        tuple(renamed),
        tuple(each.name for name, each in unsent.items() if name not in file.arrays),
        file.others,
        architecture is not None and not architecture.listing and _has_frozen_or_tied(architecture, listed),
    )


def _signed_architecture(proof: Proof, endorsed: Endorsed) -> Architecture | None:
    """Return the architecture of a task with own code; None for other tasks, and if the peers have signed none."""
    if endorsed.description is None or endorsed.description["kind"] != KIND:
        return None
    if text_digest(proof.architecture) != endorsed.description["architecture"]:
        raise ReceiptError("its proof has another architecture than the task")
    try:
        return Architecture.from_text(proof.architecture)
    except ModelError as error:
        raise ReceiptError("the task's architecture cannot be read") from error


def _unsigned_listing(proof: Proof, architecture: Architecture) -> Listing:
    """Return what the exporter says of the arrays that a task has without listing them. It renames no committed one."""
    has_unsent = architecture.frozen or architecture.unsent
    return tuple(entry for entry in proof.listing if has_unsent and entry[2] != SENT)


def _unchecked_in(saved: SavedParts, endorsed: Endorsed) -> tuple[str, ...]:
    """Return the unchecked files of a `.flmodel` archive; raise `ReceiptError` if it would load as another model."""
    model = endorsed.model
    if saved.digest != model.digest:
        raise ReceiptError("its weights are not stored as they were committed")
    if endorsed.description is None:
        return (TASK_FILE,)
    if (saved.task, saved.number, saved.description) != (model.task, model.j, endorsed.description):
        raise ReceiptError(f"its {TASK_FILE} describes another model than the task does")
    return ()


def _unsent_by_name(listed: Sequence[Listed], has_peft_names: bool) -> dict[str, Listed]:
    """Return the arrays that are not committed, by the names that they would have in the file."""
    rename = peft_name if has_peft_names else str
    return {
        rename(each.name): each._replace(detail=rename(each.detail)) if each.role == TIED else each
        for each in listed
        if each.role != SENT
    }


def _require_no_weights(file: ModelFile, unknown: Collection[str]) -> None:
    """Allow only further arrays of integers, such as the buffers that another version of a library saves."""
    for name in sorted(unknown):
        if (array := file.arrays[name]()) is None or array.dtype.kind not in "biu":
            raise ReceiptError(f"its array {name} is no part of the task's model")


def _require_order(file: ModelFile, names: Sequence[str]) -> None:
    known = set(names)
    if [name for name in file.arrays if name in known] != [name for name in names if name in file.arrays]:
        raise ReceiptError("its arrays are in another order than the task's")


def _frozen(file: ModelFile, unsent: Mapping[str, Listed], digest: str, is_adapter: bool) -> list[str]:
    """Return the names of the frozen weights if the file has them all; raise `ReceiptError` unless they are the task's.

    A file may lack all of them, because its recipient loads it into a model that has them. PEFT also saves some with
    an adapter, and the digest cannot check a part.
    """
    types = {name: each.detail for name, each in unsent.items() if each.role == FROZEN}
    absent = [name for name in types if name not in file.arrays]
    may_lack_all = is_adapter or not file.is_in_folder
    if (may_lack_all and len(absent) == len(types)) or (is_adapter and absent):
        return []
    if absent:
        raise ReceiptError(f"it lacks the frozen array {absent[0]}")

    def arrays() -> Iterator[Array]:
        for name, dtype in types.items():
            if (array := as_type(file.arrays[name](), dtype)) is None:
                raise ReceiptError(f"its frozen array {name} has another type than the task's")
            yield array

    if frozen_digest(arrays()) != digest:
        raise ReceiptError("its frozen weights are not the task's")
    return list(types)


def _tied(file: ModelFile, unsent: Mapping[str, Listed], checked: Collection[str]) -> list[str]:
    """Return the second names of checked arrays; raise `ReceiptError` if one would overwrite it with other values."""
    ties = {
        name: each.detail
        for name, each in unsent.items()
        if each.role == TIED and name in file.arrays and each.detail in checked
    }
    for name, first in ties.items():
        original = file.arrays[first]()
        copy = None if original is None else as_type(file.arrays[name](), original.dtype.name)
        if original is None or copy is None or not np.array_equal(copy, original, equal_nan=copy.dtype.kind == "f"):
            raise ReceiptError(f"its array {name} differs from {first}, to which it is tied")
    return list(ties)


def _is_counter(file: ModelFile, name: str) -> bool:
    array = file.arrays[name]() if name.endswith("num_batches_tracked") else None
    return array is not None and array.dtype.kind == "i" and not array.ndim


def _has_frozen_or_tied(architecture: Architecture, listed: Sequence[Listed]) -> bool:
    is_tied = any(each.tied_to is not None for each in architecture.unsent) or any(each.role == TIED for each in listed)
    return is_tied or bool(architecture.frozen)
