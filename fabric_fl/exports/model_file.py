"""Where each format of model file keeps its label, and how its arrays are read.

The label is a few texts: the model's task, number and digest, and its proof. safetensors and ONNX have metadata for it,
XGBoost's JSON has attributes, and the formats that are ZIP archives have a comment, which their loaders ignore.
"""

from __future__ import annotations

import hashlib
import json
import re
import zipfile
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any, NamedTuple

from fabric_fl.learning.models.array_files import (
    MAX_HEADER_BYTES,
    NPZ,
    SAFETENSORS,
    Readers,
    add_metadata,
    open_archive,
    open_member,
    read_json,
    read_npz,
    read_safetensors,
)
from fabric_fl.ledger.receipts import ReceiptError
from fl_chaincode.errors import FLError
from fl_chaincode.records import Task
from fl_chaincode.responses import ModelDescription
from fl_chaincode.training.models import description

TASK, NUMBER, DIGEST, PROOF = (f"fabric-fl.{name}" for name in ("task", "model", "digest", "proof"))
"""The keys of a label."""

CHECKABLE = (SAFETENSORS, NPZ, ".flmodel")
"""The formats whose arrays can be read without another library, and so compared with a committed model."""

PROOF_LIMIT = 8 << 20
"""The most bytes of a proof. It has about 2 KB for each member, and the name of each array."""

TASK_FILE = "task.json"
"""The task's record in a `.flmodel` archive."""

_ARCHIVES = (NPZ, ".flmodel", ".keras")
_COMMENT_LIMIT = 65_535
_IN_FLMODEL = "model.safetensors"
_ADAPTER = "adapter_model.safetensors"
_ADAPTER_CONFIG = "adapter_config.json"
_IN_FOLDER = (_ADAPTER, "model.safetensors")  # as `save_pretrained` of PEFT and Transformers writes
_WEIGHTS = re.compile(r"(?!training_args\.bin$).*\.(safetensors|bin|h5|msgpack)(\.index\.json)?", re.IGNORECASE)


class SavedParts(NamedTuple):
    """What `SavedModel.load` reads from a `.flmodel` archive, with long texts and the weights by their SHA-256."""

    task: str
    number: int
    description: ModelDescription
    digest: str


@dataclass(frozen=True)
class ModelFile:
    """An open model file.

    Attributes:
        arrays: Its arrays by name.
        label: Its label; empty if it has none.
        others: Names of the further files in its archive or folder.
        is_ordered: Whether programs may load its arrays by position, as Keras's `set_weights` does.
        is_adapter: Whether it has the name under which PEFT looks for an adapter.
        is_in_folder: Whether it was opened as a folder, whose loaders pass over unknown and missing arrays.
        saved: The parts of a `.flmodel` archive; None for other formats.
    """

    arrays: Readers
    label: Mapping[str, Any]
    others: tuple[str, ...] = ()
    is_ordered: bool = False
    is_adapter: bool = False
    is_in_folder: bool = False
    saved: SavedParts | None = None


def weights_file(path: Path) -> Path | None:
    """Return the file with a model's arrays: `path` itself, or the one in a folder of Hugging Face, if any."""
    return next((path / name for name in _IN_FOLDER if (path / name).is_file()), None) if path.is_dir() else path


def proof_beside(path: Path) -> Path:
    """Return the path of the file that holds the label and the proof if the model's own file has no room."""
    return path.with_name(f"{path.name}.proof.json")


def add_label(path: Path, label: Mapping[str, str]) -> bool:
    """Write a label into a model file if its format has room; return False if the proof must go beside the file."""
    if path.suffix == SAFETENSORS:
        add_metadata(path, label)
    elif path.suffix in _ARCHIVES and zipfile.is_zipfile(path):
        fits = len(json.dumps(label)) <= _COMMENT_LIMIT
        with zipfile.ZipFile(path, "a") as archive:
            archive.comment = json.dumps({key: text for key, text in label.items() if fits or key != PROOF}).encode()
        return fits
    elif path.suffix == ".onnx":
        import onnx

        with path.open("ab") as file:  # Protocol Buffers merges messages that follow each other.
            entries = [{"key": key, "value": text} for key, text in label.items()]
            file.write(onnx.ModelProto(metadata_props=entries).SerializeToString())
    elif path.suffix == ".json" and "learner" in (trees := json.loads(path.read_bytes())):
        trees["learner"]["attributes"] |= label
        path.write_text(json.dumps(trees), encoding="utf-8")
    return True


@contextmanager
def open_model_file(place: Path) -> Iterator[ModelFile]:
    """Open a file in one of the formats `CHECKABLE`, or a folder with one. Its arrays are read only on request.

    Raises:
        ReceiptError: A library may load other weights from the folder.
        ValueError: The file is damaged, or is not in the format that its name says.
        OSError: The file cannot be read.
    """
    path = weights_file(place) or place
    try:
        with ExitStack() as stack:
            file = stack.enter_context(path.open("rb"))
            if path.suffix == SAFETENSORS:
                arrays, metadata = read_safetensors(file)
                label, others = _label_with_proof(metadata, path), _beside(path, metadata) if path != place else ()
                yield ModelFile(arrays, label, others, is_adapter=path.name == _ADAPTER, is_in_folder=path != place)
                return
            archive = stack.enter_context(open_archive(file))
            label = _label_with_proof(json.loads(archive.comment) if archive.comment.startswith(b"{") else {}, path)
            if path.suffix == NPZ:
                yield ModelFile(read_npz(archive), label, is_ordered=True)
            else:
                arrays, _ = read_safetensors(stack.enter_context(open_member(archive, _IN_FLMODEL)))
                others = tuple(name for name in archive.namelist() if name not in (_IN_FLMODEL, TASK_FILE))
                yield ModelFile(arrays, label, others, saved=_saved_parts(archive))
    except (zipfile.BadZipFile, EOFError, MemoryError, RuntimeError) as error:
        raise ValueError(str(error) or "it is cut short") from error


def _beside(path: Path, metadata: Mapping[str, Any]) -> tuple[str, ...]:
    """Return the other names in a folder; raise `ReceiptError` unless a library loads `path` from it as it is."""
    names = tuple(sorted(each.name for each in path.parent.iterdir() if each != path))
    if rivals := list(filter(_WEIGHTS.fullmatch, names)):
        raise ReceiptError(f"it also has {rivals[0]}, which a library may load instead of {path.name}")
    if path.name == _ADAPTER and _ADAPTER_CONFIG not in names:
        raise ReceiptError(f"it lacks {_ADAPTER_CONFIG}, without which no library loads {_ADAPTER}")
    if metadata.get("format", "pt") != "pt":  # Transformers 4 would rename and transpose the arrays.
        raise ReceiptError(f"its {path.name} says that it is not for PyTorch")
    return names


def _saved_parts(archive: zipfile.ZipFile) -> SavedParts:
    with open_member(archive, TASK_FILE) as file:
        text = file.read(PROOF_LIMIT + 1)
    if len(text) > PROOF_LIMIT:
        raise ValueError(f"its {TASK_FILE} is longer than {PROOF_LIMIT:,} bytes")
    try:
        about = read_json(text.decode())
        task, number = Task.from_json(about["task"]), about["number"]
        described = description(task)  # `from_json` has not checked the fields' types.
    except (AttributeError, FLError, KeyError, TypeError) as error:
        raise ValueError(f"its {TASK_FILE} is not a task's record") from error
    digest = hashlib.sha256()
    with open_member(archive, _IN_FLMODEL) as file:
        while chunk := file.read(1 << 20):
            digest.update(chunk)
    return SavedParts(task.id, number, described, digest.hexdigest())


def _label_with_proof(label: dict[str, Any], path: Path) -> dict[str, Any]:
    """Return a file's own label, completed by the one beside the file if it has no proof."""
    if PROOF in label or not proof_beside(path).is_file():
        return label
    with proof_beside(path).open(encoding="utf-8") as file:
        text = file.read(MAX_HEADER_BYTES)
    if not text.startswith("{"):
        raise ValueError(f"{proof_beside(path).name} is not a JSON object")
    return {**read_json(text), **label}
