"""Create and load an organisation's secret keys for hashing its records and its declared data sets.

One key is for hashing its records, for the random rounding of its statistics, and for the seeds of its own code. The
other is for the digests of the data sets that it declares on the ledger.
"""

from __future__ import annotations

import hmac
import secrets
from contextlib import suppress
from pathlib import Path

import numpy as np
import numpy.typing as npt
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes

from hlf.osutil.atomic_write import damaged_secret_error, read_or_create_secret

DECLARING_KEY = "declarations.key"
_BYTES = 32


def own_key(private: Path) -> bytes:
    """Return the organisation's secret key for hashing records and rounding statistics, creating it on the first call.

    The key is stored in the folder `private`. The functions below derive bytes and seeds from it.
    """
    return _read_or_create_key(private / "studies" / "key")


def secret_bytes(private: Path, seed: int, count: int) -> npt.NDArray[np.uint8]:
    """Return pseudo-random bytes derived from the organisation's secret key and a public seed, reproducibly.

    Args:
        private: The organisation's private folder.
        seed: The public seed of a task and model number.
        count: Number of bytes.
    """
    key = hmac.digest(own_key(private), str(seed).encode(), "sha256")
    stream = Cipher(algorithms.AES(key[:16]), modes.CTR(key[16:])).encryptor()
    return np.frombuffer(stream.update(bytes(count)), np.uint8)


def secret_seed(private: Path, use: str, task: str, number: int) -> int:
    """Return a 63-bit seed that only this organisation can compute, and that is the same after a restart.

    Args:
        private: The organisation's private folder.
        use: What the seed is for, such as `train`.
        task: ID of the task.
        number: Number of the round.
    """
    message = f"fl/seed/v1 {use} {task} {number}".encode()
    return int.from_bytes(hmac.digest(own_key(private), message, "sha256")[:8]) >> 1


def seed_key(private: Path, task: str) -> int:
    """Return 256 bits that only this organisation can compute, with which it lengthens its secret seeds in a task."""
    return int.from_bytes(hmac.digest(own_key(private), f"fl/seed-key/v1 {task}".encode(), "sha256"))


def declaring_key(private: Path) -> bytes:
    """Return the secret key with which an organisation hashes the data sets that it declares on the ledger.

    The key is created on the first call. It serves no other purpose, so an auditor may be given it to check the hashes.
    """
    return _read_or_create_key(private / DECLARING_KEY)


def has_declaring_key(private: Path) -> bool:
    """Return whether the key of declarations exists, as it does once data were declared from this folder."""
    return (private / DECLARING_KEY).exists()


def read_key(file: Path) -> bytes:
    """Return the key in a file, or raise an error if it is damaged (FL-SECRET-DAMAGED)."""
    return _parsed_key(file.read_bytes(), file)


def _read_or_create_key(file: Path) -> bytes:
    file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
    return _parsed_key(read_or_create_secret(file, lambda: secrets.token_hex(_BYTES).encode()), file)


def _parsed_key(stored: bytes, file: Path) -> bytes:
    with suppress(ValueError):
        if len(key := bytes.fromhex(stored.decode())) >= _BYTES:
            return key
    raise damaged_secret_error(file)
