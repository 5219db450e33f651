"""Model files as a stranger can write them: changed at random, or as costly to check as the limits allow.

Anyone can found a network, so the stranger also signs receipts, with any content.
"""

from __future__ import annotations

import datetime
import hashlib
import io
import json
import re
import zipfile
from base64 import b64decode, b64encode, encodebytes
from collections.abc import Callable, Iterable, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path
from random import Random
from typing import Any, Self

import numpy as np
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec
from devnet_ledgers import organizations
from fabric_protos.peer import proposal_pb2, proposal_response_pb2

from fabric_fl.aggregation import ModelBlob, Tensors, digest, encode
from fabric_fl.exports.model_file import DIGEST, NUMBER, PROOF, PROOF_LIMIT, TASK, proof_beside
from fabric_fl.learning.models.array_files import MAX_ARRAYS, MAX_HEADER_BYTES, MAX_JSON_VALUES
from fabric_fl.ledger.receipts import MAX_CERTIFICATES, MAX_MEMBER_CERTIFICATES, MAX_MEMBERS, MAX_RESPONSE_BYTES
from hlf import protoutil
from hlf.authority import subject_name
from hlf.certificates import certificate_pem
from hlf.identity import Identity, SigningIdentity

_ODD = (
    *(
        None,
        True,
        False,
        0,
        -1,
        1,
        2,
        2**31,
        2**53 - 1,
        -(2**63),
        2**64,
        10**400,
        0.5,
        1e308,
        float("nan"),
        float("inf"),
    ),
    *(
        "",
        "0",
        "x" * 300,
        "\ud800",
        "\x00\x1b[2J\n",
        "é😀",
        "../..",
        "{",
        "O",
        "f4,f4",
        "(9,9)f8",
        "BF16",
        "F64",
        "tied",
    ),
    *([], {}, [[]], [None], [""], [0, 0], [[0, 0]], [2**40] * 16, {"": {}}, [{}], [{"participant": 1}]),
)
_PEM = re.compile(r"-----BEGIN CERTIFICATE-----(.*?)-----END", re.DOTALL)


@dataclass
class Parts:
    """A model file, taken apart.

    Attributes:
        label: Its label without the proof.
        proof: Its proof, parsed.
        header: The arrays' entries in a safetensors file; None for an archive.
        content: The bytes after that header, or the archive's members by name.
        is_proof_beside: Whether the proof goes into a `.proof.json` file even if the model's file has room.
    """

    label: Any
    proof: Any
    header: Any
    content: Any
    is_proof_beside: bool = False

    @classmethod
    def read(cls, path: Path) -> Self:
        whole, header = path.read_bytes(), None
        if path.suffix == ".safetensors":
            end = 8 + int.from_bytes(whole[:8], "little")
            header, content = json.loads(whole[8:end]), whole[end:]
            label = header.pop("__metadata__")
        else:
            with zipfile.ZipFile(path) as archive:
                label, content = json.loads(archive.comment), {name: archive.read(name) for name in archive.namelist()}
        return cls(label, json.loads(label.pop(PROOF)), header, content)

    def write(self, path: Path, change: Callable[[Any], Any] = lambda value: value) -> Path:
        """Write the file, with its header or its archive's label as `change` returns it."""
        label = self.label | {PROOF: _compact(self.proof)}
        proof_beside(path).unlink(missing_ok=True)
        if self.is_proof_beside:
            proof_beside(path).write_text(_compact({PROOF: label.pop(PROOF)}))
        if self.header is not None:
            text = _compact(change(self.header | {"__metadata__": label})).encode()
            path.write_bytes(len(text).to_bytes(8, "little") + text + self.content)
            return path
        with zipfile.ZipFile(path, "w") as archive:
            for name, content in self.content.items():
                archive.writestr(name, content)
            if len(text := _compact(change(label)).encode()) < 2**16:
                archive.comment = text
            else:
                proof_beside(path).write_bytes(text)
        return path

    @property
    def answer(self) -> Any:
        """The contract's answer in the receipt."""
        return json.loads(self._action().response.payload)

    def sign(self, answer: Any = None, members: Sequence[tuple[SigningIdentity, str, str]] = ()) -> None:
        """Have a stranger's peers sign the receipt's query with this answer, and label the file for it.

        Args:
            answer: What the contract is to have answered; by default the same as before.
            members: Each member's peer, roots and intermediates; by default three usual ones.
        """
        members = members or [(each.node, each.ca.certificate_pem.decode(), "") for each in organizations()[:3]]
        receipt, action = self.proof["receipt"], self._action()
        answer = self.answer if answer is None else answer
        action.response.payload = _compact(answer).encode()
        payload = proposal_response_pb2.ProposalResponsePayload(extension=action.SerializeToString())
        with suppress(protoutil.MalformedMessage):
            payload.proposal_hash = protoutil.unpack_proposal(b64decode(receipt["proposal"])).hash
        signed = [protoutil.endorse(payload.SerializeToString(), peer) for peer, _, _ in members]
        receipt |= {
            "response": _text(payload.SerializeToString()),
            "endorsements": [[_text(each.endorser), _text(each.signature)] for each in signed],
            "roots": {peer.msp_id: roots for peer, roots, _ in members},
            "intermediates": {peer.msp_id: intermediates for peer, _, intermediates in members},
        }
        with suppress(KeyError, TypeError):
            model = answer["model"]
            self.label |= {TASK: model["task"], NUMBER: str(model["j"]), DIGEST: model["digest"]}

    def sign_architecture(self, architecture: Any) -> None:
        answer, self.proof["architecture"] = self.answer, _compact(architecture)
        answer["description"]["architecture"] = hashlib.sha256(self.proof["architecture"].encode()).hexdigest()
        self.sign(answer)

    def commit(self, arrays: dict[str, np.ndarray], further: Iterable[str] = ()) -> None:
        """Make float32 arrays the file's content and its signed model. `further` names empty arrays to add."""
        model, answer = ModelBlob(Tensors.in_order(list(arrays.items()))), self.answer
        self.proof["arrays"] = dict(zip(model.layout.names, model.layout.shapes, strict=True))
        answer["model"]["digest"] = digest(encode(model))
        self.sign(answer)
        self.sign_architecture({})
        arrays = arrays | dict.fromkeys(further, np.zeros(0, "f4"))
        if self.header is None:
            self.content = {f"{name}.npy": _npy(array) for name, array in arrays.items()}
            return
        self.header, self.content, end = {}, b"".join(array.tobytes() for array in arrays.values()), 0
        for name, array in arrays.items():
            self.header[name] = {"dtype": "F32", "shape": array.shape, "data_offsets": [end, end := end + array.nbytes]}

    def _action(self) -> proposal_pb2.ChaincodeAction:
        payload = proposal_response_pb2.ProposalResponsePayload.FromString(b64decode(self.proof["receipt"]["response"]))
        return proposal_pb2.ChaincodeAction.FromString(payload.extension)


def write_changed(original: Path, path: Path, draw: Random) -> None:
    """Write a copy of a model file in which one layer is changed at random. The layers around it stay valid."""
    parts = Parts.read(original)
    match draw.choice(("bytes", "label", "content", "proof", "proof", "answer", "answer", "architecture", "query")):
        case "bytes":
            path.write_bytes(_changed_bytes(original.read_bytes(), draw))
            return
        case "label":
            parts.write(path, lambda value: _changed(value, draw))
            return
        case "content" if parts.header is None:
            name = draw.choice(list(parts.content))
            content = parts.content[name]
            is_json = name.endswith(".json")
            parts.content[name] = _changed(content.decode(), draw) if is_json else _changed_bytes(content, draw)
            if not isinstance(parts.content[name], bytes):
                parts.content[name] = str(parts.content[name]).encode(errors="replace")
        case "answer":
            parts.sign(_changed(parts.answer, draw))
        case "architecture" if parts.proof["architecture"]:
            parts.sign_architecture(_changed(json.loads(parts.proof["architecture"]), draw))
        case "query":
            receipt = parts.proof["receipt"]
            receipt["proposal"] = _text(_changed_bytes(b64decode(receipt["proposal"]), draw))
            parts.sign()
        case _:
            for _ in range(draw.choice((1, 1, 2, 4))):
                parts.proof = _changed(parts.proof, draw)
    parts.write(path)


def _changed(value: Any, draw: Random) -> Any:
    """Return a JSON value with one part replaced, removed or repeated, also within texts of JSON, PEM or Base64."""
    if draw.random() < 0.06 or not value:
        return draw.choice(_ODD)
    if isinstance(value, dict):
        key = draw.choice(list(value))
        rest, other = {name: item for name, item in value.items() if name != key}, str(draw.choice(_ODD))
        changes = (rest, rest | {other: value[key]}, value | {other: value[key]})
        return draw.choice(changes) if draw.random() < 0.12 else value | {key: _changed(value[key], draw)}
    if isinstance(value, list):
        at = draw.randrange(len(value))
        instead = [value[at]] * draw.choice((0, 2, 20)) if draw.random() < 0.2 else [_changed(value[at], draw)]
        return [*value[:at], *instead, *value[at + 1 :]]
    if isinstance(value, str) and draw.random() < 0.8:
        with suppress(ValueError):
            if value.startswith("{"):
                return _compact(_changed(json.loads(value), draw))
            if pem := _PEM.search(value):
                return value.replace(pem[1], "\n" + encodebytes(_changed_bytes(b64decode(pem[1]), draw)).decode())
            if len(value) > 64:
                return _text(_changed_bytes(b64decode(value), draw))
            return _changed_bytes(value.encode(), draw).decode("latin-1")
    return value + draw.choice((-1, 1)) if isinstance(value, int) and draw.random() < 0.4 else draw.choice(_ODD)


def _changed_bytes(content: bytes, draw: Random) -> bytes:
    for _ in range(draw.choice((1, 1, 1, 2, 8))):
        # Headers are at the start, and an archive's directory comes before its comment.
        start = draw.choice((0, max(0, content.find(b"PK\x01\x02"))))
        at = min(start + draw.randrange(200), len(content)) if draw.random() < 0.5 else draw.randint(0, len(content))
        flipped = bytes(byte ^ 1 << draw.randrange(8) for byte in content[at : at + 1])
        same_length = draw.choice((flipped, flipped, draw.randbytes(1), b"\x00", b"\xff" * 4))
        new, old = draw.choice(
            ((same_length, len(same_length)),) * 7 + ((b"", 1), (b"", 10**9), (draw.randbytes(3), 0))
        )
        content = content[:at] + new + content[at + old :]
    return content


def members_with_chains(count: int, length: int) -> list[tuple[SigningIdentity, str, str]]:
    """Return members for `Parts.sign`, whose `length` CAs have one name, so that a verifier tries each for each."""
    keys = [ec.generate_private_key(ec.SECP521R1()) for _ in range(length + 1)]
    name, start = subject_name("ca", ()), datetime.datetime(2020, 1, 1, tzinfo=datetime.UTC)

    def pem(at: int, serial: int = 1) -> str:
        subject = name if at < length else subject_name("peer0", ("peer",))
        builder = x509.CertificateBuilder(name, subject, keys[at].public_key(), serial).not_valid_before(start)
        builder = builder.not_valid_after(start.replace(2040))
        builder = builder.add_extension(x509.BasicConstraints(ca=at < length, path_length=None), critical=True)
        return certificate_pem(builder.sign(keys[max(0, at - 1)], hashes.SHA256())).decode()

    peer, between = pem(length).encode(), "".join(map(pem, range(1, length)))
    return [(SigningIdentity(Identity(f"M{n}", peer), keys[-1]), pem(0, n + 1), between) for n in range(count)]


def _long_chains(parts: Parts, share: float) -> None:
    count = int(share * MAX_CERTIFICATES / (MAX_MEMBER_CERTIFICATES - 1)) or 1  # Longer chains are rejected.
    parts.sign(members=members_with_chains(count, MAX_MEMBER_CERTIFICATES - 1))


def _members_sign_a_long_record(parts: Parts, share: float) -> None:
    answer = parts.answer
    answer["model"]["included"] = ["a"] * int(share * (MAX_RESPONSE_BYTES - 5000) / 4)
    parts.sign(answer, members_with_chains(int(share * MAX_MEMBERS), 1))


def _committed_arrays(parts: Parts, share: float) -> None:
    parts.commit({f"a{at}": np.zeros((), "f4") for at in range(int(share * MAX_ARRAYS))})


def _negative_variances(parts: Parts, share: float) -> None:
    count = int(share * (MAX_JSON_VALUES - 1000) / 3)
    parts.commit({"running_var": np.zeros(count, "f4")})
    parts.proof["negatives"] = {"000:running_var": [[at, -1] for at in range(count)]}


def _ties_to_one_array(parts: Parts, share: float) -> None:
    """The copies are true, and so take room: the file has about 100 MB."""
    names = [f"t{at}" for at in range(int(share * MAX_ARRAYS) - 1)]
    parts.commit({"a": np.zeros(800, "f4")}, names)
    parts.content *= len(names) + 1
    for at, name in enumerate(names, 1):
        parts.header[name] |= {"shape": [800], "data_offsets": [3200 * at, 3200 * (at + 1)]}
    parts.sign_architecture({"listing": [[at, name, "tied", "a"] for at, name in enumerate(names, 1)]})


def _listed_arrays(parts: Parts, share: float) -> None:
    names = [f"{at}num_batches_tracked" for at in range(int(share * 0.9 * MAX_ARRAYS))]
    parts.commit({"a": np.zeros(1, "f4")}, names)
    parts.proof["listing"] = [[at, name, "other", ""] for at, name in enumerate(names, 1)]


def _names_in_the_header(parts: Parts, share: float) -> None:
    count = int(share * (MAX_JSON_VALUES - 1000))
    parts.label |= {f"{at:07}": f"{at:06}" for at in range(count)}


def _lists_in_the_proof(parts: Parts, share: float) -> None:
    parts.proof["more"] = [[[[[[[[[[]]]]]]]]]] * int(share * (MAX_JSON_VALUES - 1000) / 10)
    parts.proof["text"] = "x" * int(share * PROOF_LIMIT / 2)
    parts.label["text"] = "x" * int(share * (MAX_HEADER_BYTES - 0.7 * PROOF_LIMIT))


def _unprintable_names(parts: Parts, share: float) -> None:
    parts.commit({"a": np.zeros(1, "f4")}, ["\u2028" * int(share * (MAX_HEADER_BYTES - 100_000) / 6)])


def _all_at_once(parts: Parts, share: float) -> None:
    """The header and the file beside it each have their own limits."""
    _committed_arrays(parts, share)
    _long_chains(parts, share)
    parts.proof["more"] = {f"{at:x}": 0 for at in range(int(share * (MAX_JSON_VALUES - 2.2 * MAX_ARRAYS)))}
    parts.label |= {f"{at}": "" for at in range(int(share * (MAX_JSON_VALUES - 7.1 * MAX_ARRAYS)))}
    parts.is_proof_beside = True


COSTLY: dict[str, tuple[str, Callable[[Parts, float], None]]] = {
    "long chains of certificates": (".safetensors", _long_chains),
    "many members and a long record": (".safetensors", _members_sign_a_long_record),
    "many arrays": (".safetensors", _committed_arrays),
    "many arrays in an archive": (".npz", _committed_arrays),
    "many negative variances": (".safetensors", _negative_variances),
    "many ties": (".safetensors", _ties_to_one_array),
    "many listed arrays": (".safetensors", _listed_arrays),
    "many names in the header": (".safetensors", _names_in_the_header),
    "many lists in the proof": (".safetensors", _lists_in_the_proof),
    "all at once": (".safetensors", _all_at_once),
    "a long name": (".safetensors", _unprintable_names),
}
"""A format, and a function that fills a file of it up to a share of some limits."""


def _compact(value: Any) -> str:
    return json.dumps(value, separators=(",", ":"))


def _text(content: bytes) -> str:
    return b64encode(content).decode()


def _npy(array: np.ndarray) -> bytes:
    np.save(file := io.BytesIO(), array)
    return file.getvalue()
