"""An organisation's keys: one for what it tells of its table, and one for the digests of what it declares."""

from __future__ import annotations

import hmac
import secrets
from pathlib import Path

import numpy as np
import numpy.typing as npt
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes

from hlf.osutil.atomic_write import write_whole

_BYTES = 32


def own_key(private: Path) -> bytes:
    """Return the key for secret digits, counts in threes and hashes of patients; the first call makes it."""
    return _key(private / "studies" / "key")


def secret_bytes(private: Path, seed: int, count: int) -> npt.NDArray[np.uint8]:
    """Return an organisation's secret bytes for a round, the same ones each time.

    Args:
        private: Its private folder.
        seed: That of a task and model number, which everybody knows.
        count: How many.
    """
    key = hmac.digest(own_key(private), str(seed).encode(), "sha256")
    stream = Cipher(algorithms.AES(key[:16]), modes.CTR(key[16:])).encryptor()
    return np.frombuffer(stream.update(bytes(count)), np.uint8)


def declaring_key(private: Path) -> bytes:
    """Return the key with which an organisation's declared digests are made: it shows this one to an auditor."""
    return _key(private / "declarations.key")


def _key(file: Path) -> bytes:
    if not file.exists():
        file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        write_whole(file, secrets.token_hex(_BYTES), durable=True)
        file.chmod(0o600)
    return bytes.fromhex(file.read_text(encoding="utf-8"))
