"""Create and load an organisation's two secret keys.

One key is for hashing its records and for the random rounding of its statistics. The other is for the digests of the
data sets that it declares on the ledger.
"""

from __future__ import annotations

import hmac
import secrets
from pathlib import Path

import numpy as np
import numpy.typing as npt
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes

from hlf.osutil.atomic_write import write_atomically

_BYTES = 32


def own_key(private: Path) -> bytes:
    """Return the organisation's secret key for its statistics, creating it on the first call.

    Secret bytes, random rounding and the hashes of patients are derived from it.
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


def declaring_key(private: Path) -> bytes:
    """Return the secret key for the digests in an organisation's data declarations. An auditor may be shown it."""
    return _read_or_create_key(private / "declarations.key")


def _read_or_create_key(file: Path) -> bytes:
    if not file.exists():
        file.parent.mkdir(mode=0o700, parents=True, exist_ok=True)
        write_atomically(file, secrets.token_hex(_BYTES), durable=True)
        file.chmod(0o600)
    return bytes.fromhex(file.read_text(encoding="utf-8"))
