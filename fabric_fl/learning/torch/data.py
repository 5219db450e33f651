"""Turn an organisation's arrays or PyTorch `Dataset` into batches of tensors for training and evaluation."""

from __future__ import annotations

from collections import Counter
from collections.abc import Callable, Iterator, Mapping, Sequence
from copy import copy
from typing import Any

import numpy as np

from fabric_fl.learning.datasets.convert import Array
from fabric_fl.learning.datasets.examples import Examples
from fabric_fl.learning.datasets.holdout import HoldoutFraction
from fabric_fl.learning.errors import DataError
from fabric_fl.learning.own_code_hint import OWN_CODE_HINT
from fabric_fl.learning.torch.distributed import world_size
from fabric_fl.learning.torch.runtime import torch
from fabric_fl.learning.torch.sampling import loader_like, sampled_examples

_REMEDY_EXAMPLE = "Correct it, or leave it out of the data set."
_REMEDY_PADDING = "For texts of different lengths, give a DataLoader with a `collate_fn` that pads them."
_FORMS = "Give a pair (features, labels) of arrays, a torch Dataset with a length, or a DataLoader of one."


class TorchData:
    """Indexed access to an organisation's examples, in batches for PyTorch.

    Args:
        data: Arrays as (features, labels) or (features, labels, weights); a `Dataset` with a length; or a
            `DataLoader` of one. The loader decides which examples are drawn and how they are joined into a batch; the
            task decides their order.
        workers: Number of worker processes that read examples; a `DataLoader` keeps its own number if that is larger.

    Attributes:
        classes: Names of the classes, in the order of their numbers; empty where the data does not say.
        has_repeats: Whether a sampler of an unknown kind repeats examples.

    Raises:
        DataError: The data have none of these forms, are empty, or hold arrays with values that are not finite.
    """

    def __init__(self, data: Any, workers: int = 0) -> None:
        self._collate: Callable[[list[Any]], Any] | None = None
        self._examples: Examples | None = None
        self.classes: tuple[str, ...] = ()
        self._workers = workers
        self._reading: dict[str, Any] = {}
        self._worker_context: Any = None
        self._probabilities: Array | None = None
        self._draws: int | None = None
        self.has_repeats = False
        self._source = data  # None once examples are excluded
        if isinstance(data, torch.utils.data.DataLoader):
            self._collate, self._workers = data.collate_fn, max(workers, data.num_workers)
            self._reading = {"pin_memory": data.pin_memory, "worker_init_fn": data.worker_init_fn}
            self._worker_context = data.multiprocessing_context
            if _is_map_style_dataset(data.dataset):
                data, self._probabilities, self._draws, self.has_repeats = sampled_examples(data, world_size())
            else:
                data = data.dataset
        if isinstance(data, Examples) or _are_arrays(data):
            self._examples = Examples.of(data)
            return
        if not _is_map_style_dataset(data):
            message = f"the data are a {type(data).__name__}, which cannot be indexed"
            raise DataError(message, code="FL-DATA-TYPE", remedy=_FORMS)
        self._dataset = data
        if not len(data):
            raise DataError("there are no examples", code="FL-DATA-EMPTY")
        self.classes = _classes_of(data)

    def __len__(self) -> int:
        """Return how many examples there are now: a data set may grow between rounds."""
        return len(self._dataset if self._examples is None else self._examples)

    @property
    def dataset(self) -> Any:
        """The data set that is read; None for arrays."""
        return self._dataset if self._examples is None else None

    @property
    def weights(self) -> Array | None:
        """How much each example counts in training; None if all count the same."""
        return None if self._examples is None else self._examples.weights

    def batches(self, chosen: Sequence[Array]) -> Iterator[Any]:
        """Yield a batch for each array of example indices: (features, labels), or whatever the data set collates.

        Raises:
            DataError: An example cannot be read, or differs in its shape (FL-DATA-EXAMPLE).
        """
        if self._examples is not None:
            for numbers in chosen:
                x, y = self._examples.x[numbers], self._examples.y[numbers]
                # PyTorch's layers take float32. Integers, such as token IDs, keep their type.
                yield torch.from_numpy(x.astype(np.float32) if x.dtype.kind in "fb" else x), torch.from_numpy(y)
            return
        workers = self._workers if len(chosen) > 1 else 0
        read = iter(
            torch.utils.data.DataLoader(
                self._dataset,
                batch_sampler=[numbers.tolist() for numbers in chosen],
                collate_fn=self._collate,
                num_workers=workers,
                multiprocessing_context=self._worker_context if workers else None,
                **self._reading,
            )
        )
        for numbers in chosen:
            try:
                batch = next(read)
            except (MemoryError, torch.OutOfMemoryError):
                raise
            except Exception as error:  # whatever the data set raises
                raise self._unreadable_batch_error(numbers, error) from error
            yield batch

    def parts(self) -> Iterator[tuple[Array, Array]]:
        """Yield all examples in order, as chunks of (features, labels), so that they can be hashed.

        An example from a `Dataset` or `DataLoader` may have any structure. So it is yielded as a chunk of one row that
        holds the raw bytes of all its tensors, with a dummy label of 0.
        """
        if self._examples is not None:
            yield from self._examples.parts()
            return
        for batch in self.batches([np.array([number]) for number in range(len(self))]):
            said = b"".join(tensor.detach().cpu().numpy().tobytes() for tensor in tensors_in(batch))
            yield np.frombuffer(said, np.uint8)[np.newaxis], np.zeros(1)

    def each_example(self) -> Iterator[Any]:
        """Yield the examples in order, as the data set returns them, or as (features, label)."""
        if self._examples is None:
            return (self._dataset[number] for number in range(len(self)))
        return (example for x, y in self._examples.parts() for example in zip(x, y, strict=True))

    def only(self, chosen: np.ndarray[Any, np.dtype[np.bool_]]) -> TorchData:
        """Return the examples that a boolean mask selects, without reading a data set."""
        if self._examples is not None:
            return TorchData(self._examples.only(chosen), self._workers)
        some = copy(self)
        some._source = None
        some._dataset = torch.utils.data.Subset(self._dataset, np.flatnonzero(chosen).tolist())
        if self._probabilities is not None:
            some._probabilities = self._probabilities[chosen] / self._probabilities[chosen].sum()
            some._draws = max(1, round((self._draws or len(self)) * chosen.mean()))
        return some

    def in_form_of(self, given: Any) -> Any:
        """Return these examples in the same form (arrays, data set or loader) as `given`, the data they came from.

        `given` itself is returned if no example was excluded.
        """
        if given is self._source:
            return given
        if self._examples is None:
            is_loader = isinstance(given, torch.utils.data.DataLoader)
            return loader_like(given, self._dataset, self._probabilities, self._draws) if is_loader else self._dataset
        if _are_arrays(given) and torch.is_tensor(given[0]):
            return next(self.batches([np.arange(len(self))]))
        return self._examples.x, self._examples.y

    def split(self, share: HoldoutFraction) -> tuple[TorchData | None, TorchData | None]:
        """Split the examples into (training data, held-out data); a part without examples is None.

        In a `Dataset`, an example's position decides whether it is held out, because random augmentation may change
        its content at each reading.
        """
        if self._examples is not None:
            sides = self._examples.split(share)
            trained, held_out = (None if side is None else TorchData(side, self._workers) for side in sides)
            return trained, held_out
        positions = np.arange(len(self))
        kept = share.holdout_mask([(positions, positions)])
        return None if kept.all() else self.only(~kept), self.only(kept) if kept.any() else None

    def read_all(self, size: int) -> None:
        """Read every example once, in batches of `size`, to find unreadable or non-finite ones before training.

        Raises:
            DataError: As `batches`; or an example holds NaN or infinity.
        """
        if self._examples is not None:
            return  # Arrays were checked when they were given.
        for batch in self.batches(self.in_order(size)):
            if not all(tensor.isfinite().all() for tensor in tensors_in(batch)):
                raise DataError(
                    f"example {self.first_non_finite()} of the data set holds NaN or infinity",
                    code="FL-DATA-NOT-FINITE",
                )

    def in_order(self, size: int) -> list[Array]:
        """Return the indices of all examples in order, cut into batches."""
        return [np.arange(start, min(start + size, len(self))) for start in range(0, len(self), size)]

    def shuffled(self, size: int, seed: int, epochs: int) -> list[Array]:
        """Return the indices of each batch, shuffled anew for every epoch.

        A single example at the end joins the previous batch, because batch normalisation cannot train on one.
        """
        batches: list[Array] = []
        for epoch in range(epochs):
            random = np.random.default_rng((seed, epoch))
            if self._probabilities is None:
                order = random.permutation(len(self))
            else:
                order = random.choice(len(self._probabilities), self._draws or len(self), p=self._probabilities)
            cuts = list(range(size, len(order), size))
            if size > 1 and cuts and len(order) - cuts[-1] == 1:
                cuts.pop()
            batches += np.split(order, cuts)
        return batches

    def first_non_finite(self) -> int | None:
        """Return the index of the first example that contains NaN or infinity; None if all examples are finite."""
        if self._examples is not None:
            return None  # Arrays were checked when they were given.
        for number, batch in enumerate(self.batches([np.array([index]) for index in range(len(self))])):
            if not all(tensor.isfinite().all() for tensor in tensors_in(batch)):
                return number
        return None

    def _unreadable_batch_error(self, numbers: Array, error: Exception) -> DataError:
        """Return the error that names the example for which a batch cannot be made."""
        shapes: dict[int, str] = {}
        for number in numbers.tolist():
            try:
                example = self._dataset[number]
            except Exception as own:  # noqa: BLE001 -- whatever the data set raises
                return DataError(
                    f"example {number} of the data set cannot be read: {type(own).__name__}: {own}",
                    code="FL-DATA-EXAMPLE",
                    remedy=_REMEDY_EXAMPLE,
                )
            parts = example if isinstance(example, tuple | list) else [example]
            shapes[number] = ", ".join(str(list(part.shape)) for part in parts if hasattr(part, "shape"))
        usual = Counter(shapes.values()).most_common(1)[0][0]
        odd = next((number for number, shape in shapes.items() if shape != usual), None)
        if odd is None:
            said = f"examples {numbers[0]} to {numbers[-1]} cannot form a batch: {type(error).__name__}: {error}"
            return DataError(said, code="FL-DATA-EXAMPLE", remedy=f"{_REMEDY_EXAMPLE} {_REMEDY_PADDING}")
        return DataError(
            f"example {odd} of the data set has the shape {shapes[odd]}, and others have {usual}",
            code="FL-DATA-EXAMPLE",
            remedy="Give all examples the same shape, as `Resize` and `convert('RGB')` do for images, or leave it out. "
            + _REMEDY_PADDING,
        )


def _is_map_style_dataset(data: Any) -> bool:
    is_stream = isinstance(data, str | bytes | Mapping | torch.utils.data.IterableDataset)
    return not is_stream and hasattr(data, "__len__") and hasattr(data, "__getitem__")


def _are_arrays(data: Any) -> bool:
    """Return whether `data` is (features, labels) or (features, labels, weights), and not a list of examples."""
    if not isinstance(data, tuple | list):
        return False
    return len(data) == 2 or (len(data) == 3 and all(hasattr(part, "shape") for part in data))


def _classes_of(dataset: Any) -> tuple[str, ...]:
    """Return the names of classes as torchvision's data sets have them, also inside of a subset.

    The result is empty if the data set has a `target_transform`, because its labels may then not be indices into the
    list of names.
    """
    while not hasattr(dataset, "classes") and hasattr(dataset, "dataset"):
        dataset = dataset.dataset
    classes = getattr(dataset, "classes", None)
    if not isinstance(classes, list | tuple) or getattr(dataset, "target_transform", None) is not None:
        return ()
    return tuple(map(str, classes))


def features_and_labels(batch: Any) -> tuple[Any, Any]:
    """Split a batch into (features, labels). It is a pair, or a dict of named inputs with a `labels` key.

    Raises:
        DataError: The batch has neither form.
    """
    if isinstance(batch, list | tuple) and len(batch) == 2:
        return batch[0], batch[1]
    if isinstance(batch, Mapping) and (key := next((key for key in ("labels", "label") if key in batch), None)):
        inputs = {name: value for name, value in batch.items() if name != key}
        return next(iter(inputs.values())) if len(inputs) == 1 else inputs, batch[key]
    raise DataError(
        "the data set's elements are not pairs (features, labels), nor dicts with `labels`",
        code="FL-DATA-SHAPE",
        remedy=f"Let its `__getitem__` return one of these.\n{OWN_CODE_HINT}",
    )


def tensors_in(batch: Any) -> Iterator[Any]:
    """Yield the tensors of a batch, at any depth of nesting."""
    if isinstance(batch, torch.Tensor):
        yield batch
    elif isinstance(batch, Mapping):
        for inner in batch.values():
            yield from tensors_in(inner)
    elif isinstance(batch, list | tuple):
        for inner in batch:
            yield from tensors_in(inner)


def to_device(batch: Any, device: Any) -> Any:
    """Return a batch with its tensors on a device. A named tuple, and an object with `to`, keep their class."""
    if isinstance(batch, torch.Tensor):
        # Apple's GPUs have no float64
        return batch.to(device, torch.float32 if batch.dtype == torch.float64 else batch.dtype)
    if callable(getattr(batch, "to", None)):  # such as transformers' BatchEncoding, or a batch of graphs
        return batch.to(device)
    if isinstance(batch, tuple) and hasattr(batch, "_fields"):
        return type(batch)(*(to_device(inner, device) for inner in batch))
    if isinstance(batch, Mapping):
        return {name: to_device(inner, device) for name, inner in batch.items()}
    if isinstance(batch, list | tuple):
        return [to_device(inner, device) for inner in batch]
    return batch
