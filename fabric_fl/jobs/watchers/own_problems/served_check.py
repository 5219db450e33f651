"""Check that the folder into which a job writes is the one that partners read, and not a copy of it."""

from __future__ import annotations

import secrets
import threading
from collections.abc import Callable
from contextlib import suppress
from typing import Self

from fabric_fl.aggregation.codec import digest
from fabric_fl.blobs import BlobStore
from fabric_fl.errors import FabricFLError
from fabric_fl.jobs.store_access import StoreAccess
from fabric_fl.jobs.stores import store_of
from hlf.osutil import scheduler
from hlf.profile import ParticipantFile

UNSERVED_REMEDY = (
    "If this folder is a copy, no update will arrive. Mount your organisation's folder instead, or let the job upload: "
    "see `fabric-fl docs cluster`."
)


class ServedCheck:
    """Puts a new blob into the store's folder, and asks for it at the published address. `with` deletes that blob.

    The blob is random, because a copy of the folder would inherit a fixed one.
    """

    def __init__(self, settings: ParticipantFile) -> None:
        self._settings = settings
        self._sample = secrets.token_bytes(32)
        self._lock = threading.Lock()
        self._has_ended = False
        self._error: Exception | None = None

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        with self._lock:
            self._has_ended = True
        self._delete_sample()

    def problem(self) -> str:
        """Return the problem if the server answers that it lacks the blob; otherwise "".

        Silence shows nothing: behind NAT, the address may fail only from here.
        """
        settings = self._settings
        url = None if "://" in settings.store else StoreAccess(settings).published_url(settings.msp_id)
        if url is None or not url.startswith(("https://", "http://")):
            return ""
        try:
            with self._lock:
                if self._has_ended:
                    return ""
                stored = BlobStore(settings.store).put(self._sample)
            if store_of(settings, settings.msp_id, url).has(stored.digest):
                return ""
        except FabricFLError:
            return ""
        finally:
            self._delete_sample()
        return f"your partners fetch your updates from {url}, but that store does not serve {settings.store}"

    def start(self, report: Callable[[str], None]) -> None:
        """Check in a thread, so that a silent address delays nothing, and call `report` there with any problem."""

        def check() -> None:
            problem = self.problem()
            try:
                if problem and not self._has_ended:
                    report(problem)
            except Exception as error:  # noqa: BLE001 - A filter or a callback may make the warning an error.
                self._error = error

        scheduler.start_thread(check, "served-check")

    def raise_if_failed(self) -> None:
        """Raise what `report` has raised, if anything."""
        if self._error is not None:
            raise self._error

    def _delete_sample(self) -> None:
        if "://" not in self._settings.store:
            with suppress(FabricFLError, OSError):
                BlobStore(self._settings.store).delete(digest(self._sample))
