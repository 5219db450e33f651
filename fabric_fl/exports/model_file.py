"""Where each format of model file keeps its label, and how its arrays are read.

The label is a few texts: the model's task, number and digest, and its proof. safetensors and ONNX have metadata for it,
XGBoost's JSON has attributes, and the formats that are ZIP archives have a comment, which their loaders ignore.
"""

from __future__ import annotations

import json
import zipfile
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from fabric_fl.learning.models.array_files import (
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

TASK, NUMBER, DIGEST, PROOF = (f"fabric-fl.{name}" for name in ("task", "model", "digest", "proof"))
"""The keys of a label."""

CHECKABLE = (SAFETENSORS, NPZ, ".flmodel")
"""The formats whose arrays can be read without another library, and so compared with a committed model."""

PROOF_LIMIT = 8 << 20
"""The most bytes of a proof. It has about 2 KB for each member, and the name of each array."""

_ARCHIVES = (NPZ, ".flmodel", ".keras")
_COMMENT_LIMIT = 65_535
_IN_FLMODEL = "model.safetensors"
_IN_FOLDER = ("adapter_model.safetensors", "model.safetensors")  # as `save_pretrained` of PEFT and Transformers writes


@dataclass(frozen=True)
class ModelFile:
    """An open model file.

    Attributes:
        arrays: Its arrays by name.
        label: Its label; empty if it has none.
        others: Names of what it holds besides arrays, such as the task's record in a `.flmodel` file.
        is_ordered: Whether programs may load its arrays by position, as Keras's `set_weights` does.
    """

    arrays: Readers
    label: Mapping[str, Any]
    others: tuple[str, ...] = ()
    is_ordered: bool = False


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
def open_model_file(path: Path) -> Iterator[ModelFile]:
    """Open a file in one of the formats `CHECKABLE`. Its arrays are read only on request.

    Raises:
        ValueError: The file is damaged, or is not in the format that its name says.
        OSError: The file cannot be read.
    """
    try:
        with ExitStack() as stack:
            file = stack.enter_context(path.open("rb"))
            if path.suffix == SAFETENSORS:
                arrays, metadata = read_safetensors(file)
                yield ModelFile(arrays, _label_with_proof(metadata, path))
                return
            archive = stack.enter_context(open_archive(file))
            label = _label_with_proof(json.loads(archive.comment) if archive.comment.startswith(b"{") else {}, path)
            if path.suffix == NPZ:
                yield ModelFile(read_npz(archive), label, is_ordered=True)
            else:
                arrays, _ = read_safetensors(stack.enter_context(open_member(archive, _IN_FLMODEL)))
                yield ModelFile(arrays, label, tuple(name for name in archive.namelist() if name != _IN_FLMODEL))
    except (zipfile.BadZipFile, EOFError, MemoryError, RuntimeError) as error:
        raise ValueError(str(error) or "it is cut short") from error


def _label_with_proof(label: dict[str, Any], path: Path) -> dict[str, Any]:
    """Return a file's own label, completed by the one beside the file if it has no proof."""
    if PROOF in label or not proof_beside(path).is_file():
        return label
    with proof_beside(path).open(encoding="utf-8") as file:
        text = file.read(2 * PROOF_LIMIT)  # JSON escapes the proof's quotation marks.
    if not text.startswith("{"):
        raise ValueError(f"{proof_beside(path).name} is not a JSON object")
    return {**read_json(text), **label}
