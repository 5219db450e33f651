"""Signing keys in a hardware security module (HSM): a PKCS#11 token, named by the variables that Fabric's `peer` reads.

A process keeps one session for each key. Tokens lock after a few wrong PINs, and services are restarted
automatically, so a rejected PIN is also noted in a file, which stops later processes from logging in.
"""

from __future__ import annotations

import hashlib
import logging
import os
import threading
import time
from collections.abc import Iterator, Mapping
from contextlib import ExitStack, contextmanager, suppress
from dataclasses import dataclass, field
from importlib.util import find_spec
from pathlib import Path
from typing import Any, NoReturn, Self

from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ec, utils
from cryptography.hazmat.primitives.serialization import Encoding, PublicFormat

from hlf import signing
from hlf.errors import FabricError
from hlf.osutil.pip_hint import package_command
from hlf.osutil.portability import lock, unlock

LIBRARY = "CORE_PEER_BCCSP_PKCS11_LIBRARY"
_LABEL = "CORE_PEER_BCCSP_PKCS11_LABEL"
_PIN = "CORE_PEER_BCCSP_PKCS11_PIN"
_KEY_IDS = "CORE_PEER_BCCSP_PKCS11_KEYIDS"
_ALT_ID = "CORE_PEER_BCCSP_PKCS11_ALTID"
_REJECTION_FILE = "pin-rejected"
_LOCK_FILE = "login.lock"
_PATIENCE_S = 60.0  # for a token that has answered before
_PAUSE_S = 1.0

_log = logging.getLogger(__name__)


class HSMError(FabricError):
    """A signing key in a hardware security module cannot be used."""

    code = "FL-HSM"
    remedy = "Check CORE_PEER_BCCSP_PKCS11_LIBRARY, _LABEL and _PIN, and that this machine can reach the token."


@dataclass(frozen=True)
class _Token:
    """The settings with which to log in to a token."""

    library: str
    label: str
    pin: str = field(repr=False)


_lock = threading.Lock()  # python-pkcs11 initialises a library for one thread at a time.
_handles: dict[tuple[_Token, bytes], Any] = {}  # By token and public key's hash. Each keeps its session open.
_rejected: set[_Token] = set()
_found: set[tuple[_Token, bytes]] = set()  # Keys that have signed before, and so are worth waiting for.


class TokenKey(ec.EllipticCurvePrivateKey):
    """A private key in a token. It only signs.

    Its ID is the SHA-256 of its public point, as Fabric's tools store it, or else the one that `KeyIDs` or `AltID`
    names. The hash comes first, because a shell may have `AltID` for an administrator's key.

    Args:
        public: The public key.
        environ: The variables that name the token.
        folder: The identity's MSP folder, in which a rejected PIN is noted.

    Raises:
        HSMError: The token cannot be reached, rejects the PIN, or lacks the key.
    """

    def __init__(self, public: ec.EllipticCurvePublicKey, environ: Mapping[str, str], folder: Path) -> None:
        for name in (LIBRARY, _LABEL, _PIN):
            if not environ.get(name) or not environ[name].isprintable():
                raise HSMError(f"{name} is not set, or has a character such as a line break")
        if find_spec("pkcs11") is None:
            remedy = f"Install the extra `hsm`, or run `{package_command('python-pkcs11')}`."
            raise HSMError("a key in an HSM needs the package python-pkcs11", remedy=remedy)
        self._public = public
        self._id = hashlib.sha256(public.public_bytes(Encoding.X962, PublicFormat.UncompressedPoint)).digest()
        self._other_id = _configured_id(self._id, environ)
        self._token = _Token(environ[LIBRARY], environ[_LABEL], environ[_PIN])
        self._rejection = folder / _REJECTION_FILE
        self._sign_digest(hashlib.sha256().digest(), _PATIENCE_S if (self._token, self._id) in _found else 0.0)
        _found.add((self._token, self._id))

    @property
    def curve(self) -> ec.EllipticCurve:
        """The key's curve."""
        return self._public.curve

    @property
    def key_size(self) -> int:
        """The key's size in bits."""
        return self._public.key_size

    def public_key(self) -> ec.EllipticCurvePublicKey:
        """Return the public key."""
        return self._public

    def sign(
        self, data: bytes | bytearray | memoryview, signature_algorithm: ec.EllipticCurveSignatureAlgorithm
    ) -> bytes:
        """Return an ECDSA signature in DER. Raise `HSMError` if the token stays out of reach for a minute."""
        if not isinstance(signature_algorithm.algorithm, utils.Prehashed):
            digest = hashes.Hash(signature_algorithm.algorithm)
            digest.update(data)
            data = digest.finalize()
        return signing.to_fabric(self._sign_digest(bytes(data), _PATIENCE_S), self.curve)

    def _refuse(self, *_: Any, **__: Any) -> NoReturn:
        remedy = "Use the token's own tools to manage the key."
        raise HSMError(f"the key in the token {self._token.label!r} can only sign", remedy=remedy)

    exchange = private_bytes = private_numbers = _refuse

    def __copy__(self) -> Self:
        return self

    def __deepcopy__(self, memo: dict[Any, Any]) -> Self:
        return self

    def _sign_digest(self, digest: bytes, patience_s: float) -> bytes:
        """Return the token's signature, connecting again after each failure until the patience is used up."""
        import pkcs11

        deadline, pause = time.monotonic() + patience_s, 0.0
        while True:
            with _lock:
                try:
                    if (self._token, self._id) not in _handles:
                        _handles[self._token, self._id] = self._find_key()
                    return bytes(_handles[self._token, self._id].sign(digest, mechanism=pkcs11.Mechanism.ECDSA))
                except pkcs11.PKCS11Error as error:
                    _disconnect(self._token.library)
                    problem = f"the token {self._token.label!r} cannot be used: {str(error) or type(error).__name__}"
            if time.monotonic() >= deadline:
                raise HSMError(problem)
            if not pause:
                _log.warning("connecting again, because %s", problem)
            time.sleep(pause)
            pause = _PAUSE_S

    def _find_key(self) -> Any:
        """Return the first key with one of the IDs that signs for the certificate. Several keys can share an ID."""
        import pkcs11

        with _one_process_at_a_time(self._rejection.with_name(_LOCK_FILE)):
            session = self._log_in()
        has_other_key = False
        for key_id in filter(None, (self._id, os.fsencode(self._other_id))):
            wanted = {pkcs11.Attribute.CLASS: pkcs11.ObjectClass.PRIVATE_KEY, pkcs11.Attribute.ID: key_id}
            for key in list(session.get_objects(wanted)):  # The search must end before the session signs.
                if self._is_own(key):
                    return key
                has_other_key = True
        _disconnect(self._token.library)
        ids = self._id.hex() + (f" or {self._other_id!r}" if self._other_id else "")
        held = "only a key that does not sign for the certificate," if has_other_key else "no private key"
        raise HSMError(
            f"the token {self._token.label!r} holds {held} with the ID {ids}",
            remedy=f"Set {_ALT_ID} to the ID (CKA_ID) of the certificate's key, check {_KEY_IDS} if it is set, or name "
            "another token.",
        )

    def _is_own(self, key: Any) -> bool:
        """Return whether a key of the token makes signatures that the public key verifies."""
        import pkcs11

        if key.key_type != pkcs11.KeyType.EC or not isinstance(key, pkcs11.SignMixin):
            return False
        signature = bytes(key.sign(hashlib.sha256().digest(), mechanism=pkcs11.Mechanism.ECDSA))
        try:
            return signing.verify(self._public, b"", signing.to_fabric(signature, self.curve))
        except ValueError:  # The key is on another curve.
            return False

    def _log_in(self) -> Any:
        """Open a session, unless the token has rejected a PIN before."""
        import pkcs11

        label = self._token.label
        remedy = f"Correct {_PIN}, delete {self._rejection} if it exists, and start again."
        if self._token in _rejected or self._rejection.exists():
            raise HSMError(f"the token {label!r} has rejected a PIN, and another try could lock it", remedy=remedy)
        # Like Fabric, take the first of several tokens with this label.
        token = next(pkcs11.lib(self._token.library).get_tokens(token_label=label), None)
        if token is None:
            raise pkcs11.NoSuchToken("No token matching this label")
        try:
            return token.open(user_pin=self._token.pin)
        except pkcs11.UserAlreadyLoggedIn:  # All sessions of a process share one login.
            return token.open()
        except (pkcs11.PinLocked, pkcs11.PinExpired):
            remedy = "Ask the HSM's administrator for a new PIN."
            raise HSMError(f"the PIN of the token {label!r} is locked or has expired", remedy=remedy) from None
        except (pkcs11.PinIncorrect, pkcs11.PinInvalid, pkcs11.PinLenRange):
            _rejected.add(self._token)
            with suppress(OSError):  # The folder may be read-only.
                self._rejection.touch()
            raise HSMError(f"the token {label!r} rejects the PIN", remedy=remedy) from None


def _configured_id(key_hash: bytes, environ: Mapping[str, str]) -> str:
    """Return the ID that `peer`'s variables give to the key with this hash; "" if they give none."""
    pairs = (pair.split() for pair in environ.get(_KEY_IDS, "").split(","))
    named = {pair[0].lower(): pair[1] for pair in pairs if len(pair) == 2}
    return named.get(key_hash.hex(), environ.get(_ALT_ID, ""))


@contextmanager
def _one_process_at_a_time(path: Path) -> Iterator[None]:
    """Hold a lock file, so that services which start together do not all try a wrong PIN."""
    with ExitStack() as stack:
        with suppress(OSError):  # The folder may be read-only.
            file = stack.enter_context(path.open("ab"))
            lock(file, wait=True)
            stack.callback(unlock, file)
        yield


def _disconnect(library: str) -> None:
    """End a library's sessions, so that it looks for its tokens again when it is next used."""
    import pkcs11

    for token, key_id in list(_handles):
        if token.library == library:
            del _handles[token, key_id]
    with suppress(pkcs11.PKCS11Error):
        pkcs11.lib(library).finalize()
