"""Random changes to a saved model, made without fabric-fl's own readers and writers. Some of them are harmless."""

import io
import json
import zipfile
from dataclasses import dataclass, replace
from pathlib import Path

import numpy as np

PROOF = "fabric-fl.proof"
TYPES = {"F16": "<f2", "F32": "<f4", "F64": "<f8", "I16": "<i2", "I32": "<i4", "I64": "<i8"}
SAME_SIZE = {"F32": "I32", "I32": "F32", "F16": "BF16", "BF16": "F16", "F64": "I64", "I64": "F64"}


@dataclass
class Entry:
    name: str
    dtype: str
    shape: list
    data: bytes
    shift: int = 0  # of its offsets in the header of a safetensors file
    is_fortran: bool = False  # in the header of an npy file


class Saved:
    """A model's file or folder in memory. Changes spare the values of the arrays in `spared`."""

    def __init__(self, path: Path, spared=()):
        self.suffix, self.spared, self.files, self.tail = path.suffix, spared, {}, b""
        if self.suffix == ".safetensors":
            self._read_safetensors(path.read_bytes())
            return
        if path.is_dir():
            self.files = {each.name: each.read_bytes() for each in path.iterdir()}
        else:
            with zipfile.ZipFile(path) as archive:
                self.files, label = {name: archive.read(name) for name in archive.namelist()}, archive.comment
        if self.suffix == ".npz":
            types = {np.dtype(code): name for name, code in TYPES.items()}
            arrays = {name[:-4]: np.load(io.BytesIO(self.files.pop(name))) for name in list(self.files)}
            self.entries = [Entry(name, types[a.dtype], list(a.shape), a.tobytes()) for name, a in arrays.items()]
        else:
            (self.weights,) = (name for name in self.files if name.endswith(".safetensors"))
            self._read_safetensors(self.files.pop(self.weights))
        if self.suffix:
            self.comment = json.loads(label)

    @property
    def label(self):
        return self.comment if self.suffix in (".npz", ".flmodel") else self.metadata

    def write(self, path: Path):
        if self.suffix == ".safetensors":
            path.write_bytes(self.safetensors())
            return
        if self.suffix == ".npz":
            files = {f"{entry.name}.npy": _npy(entry) for entry in self.entries} | self.files
        else:
            files = self.files | {self.weights: self.safetensors()}
        if not self.suffix:
            path.mkdir()
            for name, content in files.items():
                (path / name).write_bytes(content)
            return
        with zipfile.ZipFile(path, "w") as archive:
            archive.comment = json.dumps(self.comment).encode()
            for name, content in files.items():
                archive.writestr(name, content)

    def safetensors(self):
        header, end = {}, 0
        for entry in self.entries:
            offsets = [end + entry.shift, (end := end + len(entry.data)) + entry.shift]
            header[entry.name] = {"dtype": entry.dtype, "shape": entry.shape, "data_offsets": offsets}
        header["__metadata__"] = self.metadata
        text = json.dumps(header, separators=(",", ":"), sort_keys=self.suffix == ".flmodel").encode()
        text += b" " * (-len(text) % 8)
        return len(text).to_bytes(8, "little") + text + b"".join(entry.data for entry in self.entries) + self.tail

    def pick(self, draw):
        return draw.choice([entry for entry in self.entries if not entry.name.endswith(self.spared)])

    def pick_alike(self, draw):
        first = self.pick(draw)
        return first, draw.choice([each for each in self.entries if each.shape == first.shape])

    def _read_safetensors(self, content):
        start = 8 + int.from_bytes(content[:8], "little")
        header = json.loads(content[8:start])
        self.metadata = header.pop("__metadata__")
        self.entries = [
            Entry(name, entry["dtype"], entry["shape"], content[start:][slice(*entry["data_offsets"])])
            for name, entry in header.items()
        ]


def _npy(entry):
    file = io.BytesIO()
    header = {"descr": TYPES.get(entry.dtype, "<u2"), "fortran_order": entry.is_fortran, "shape": tuple(entry.shape)}
    np.lib.format.write_array_header_1_0(file, header)
    return file.getvalue() + entry.data


def _noise(entry, draw):
    return bytes(draw.randrange(60, 64) for _ in entry.data)  # finite in every type


def other_values(saved, draw):
    entry = saved.pick(draw)
    entry.data = draw.choice([bytes(len(entry.data)), _noise(entry, draw)])


def swapped_values(saved, draw):
    first, second = saved.pick_alike(draw)
    first.data, second.data, first.dtype, second.dtype = second.data, first.data, second.dtype, first.dtype


def swapped_names(saved, draw):
    first, second = saved.pick_alike(draw)
    first.name, second.name = second.name, first.name


def other_name(saved, draw):
    entry = draw.choice(saved.entries)
    name = entry.name
    entry.name = draw.choice([f"{name}:0", name.replace("_", " "), name.upper(), f"module.{name}", f"000:{name}"])


def other_names(saved, draw):
    naming = draw.choice(["{place:03}:{name}", "base_model.model.{name}", "{short}"])
    for place, entry in enumerate(saved.entries):
        short = entry.name.removeprefix("base_model.model.").split(":")[-1]
        entry.name = naming.format(place=place, name=entry.name, short=short)


def other_order(saved, draw):
    at = draw.randrange(len(saved.entries))
    to = draw.choice([at + 1, draw.randrange(len(saved.entries))])
    saved.entries.insert(to, saved.entries.pop(at))


def other_type(saved, draw):
    entry = saved.pick(draw)
    entry.dtype = SAME_SIZE.get(entry.dtype, "F32")


def converted(saved, draw):
    entry, wanted = saved.pick(draw), draw.choice(["F16", "F64", "F64", "I32"])
    if entry.dtype in TYPES:
        with np.errstate(all="ignore"):
            entry.data = np.frombuffer(entry.data, TYPES[entry.dtype]).astype(TYPES[wanted]).tobytes()
        entry.dtype = wanted


def other_description(saved, draw):
    entry = saved.pick(draw)
    match draw.randrange(4):
        case 0:
            entry.shape = draw.choice([entry.shape[::-1], [1, *entry.shape]])
        case 1:
            entry.shift, entry.is_fortran = draw.choice([-4, 4, len(entry.data)]), True
        case 2:
            saved.tail = bytes(8)
        case 3:
            saved.label.update(draw.choice([{"format": "tf"}, {"note": "copied"}, {"note": 1}]))


def fewer_arrays(saved, draw):
    saved.entries.remove(draw.choice(saved.entries))


def further_array(saved, draw):
    entry = saved.pick(draw)
    tied = ["lm_head.weight", "base_model.model.transformer.wte.weight"]
    name = draw.choice(["extra", f"{entry.name}:0", f"transformer.{entry.name}", *tied])
    dtype = draw.choice([entry.dtype, SAME_SIZE.get(entry.dtype, "F32")])
    added = replace(entry, name=name, dtype=dtype, data=_noise(entry, draw))
    saved.entries.insert(draw.randrange(len(saved.entries) + 1), added)


def further_file(saved, draw):
    """Add a file with other weights, which takes the true one's name if that is the other of the two usual ones."""
    if saved.suffix in (".safetensors", ".npz"):
        return
    true, saved.entries = saved.entries, [replace(entry, data=_noise(entry, draw)) for entry in saved.entries]
    name = draw.choice(["model.safetensors", "adapter_model.safetensors", "pytorch_model.bin", "notes.txt"])
    saved.files[name], saved.entries = saved.safetensors(), true
    if name == saved.weights and not saved.suffix:
        (saved.weights,) = {"model.safetensors", "adapter_model.safetensors"} - {name}


def other_task(saved, draw):
    if "task.json" in saved.files:
        about = json.loads(saved.files["task.json"])
        about["task"]["model"] |= draw.choice([{"loss": "binary_crossentropy"}, {"architecture": '{"layers":[3,1]}'}])
        saved.files["task.json"] = json.dumps(about).encode()


def shorter_proof(saved, draw):
    proof = json.loads(saved.label[PROOF])
    proof.pop(draw.choice(["architecture", "listing", "caveats"]), None)
    saved.label[PROOF] = json.dumps(proof)


CHANGES = (
    *(other_values, swapped_values, swapped_names, other_name, other_names, other_order, other_type, converted),
    *(other_description, fewer_arrays, further_array, further_file, other_task, shorter_proof),
)
