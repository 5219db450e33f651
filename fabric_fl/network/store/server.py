"""Serve a folder of blobs over mutual TLS to the consortium's members, take guests' uploads, and log who read what.

``GET /DIGEST`` returns a blob or a range of it; a plain update only within its task.

A guest sends ``PUT /OPERATOR/guests/GUEST/DIGEST`` with
``Content-Range: bytes FIRST-LAST/SIZE``, or with ``bytes */SIZE`` and no body to ask where to continue. The answer is
200 once the store has the blob, and otherwise 202 with that position in ``Upload-Offset``. A guest is a member without
servers, and its operator is the member that runs this store. A note, ``alive-…``, is a small file that a job overwrites
as its heartbeat.

A reader that sends ``FL-Packing: 1`` may get the blob packed (`blobs.packing`). If a 202 has that header, the next part
may be packed, with ``Content-Range: packed FIRST-LAST/SIZE``. Positions always count the blob's own bytes.

With `upload_quota_gb`, the operator's own trainers upload as its guest, and can also ``DELETE`` at that path.
"""

from __future__ import annotations

import asyncio
import errno
import logging
import re
import ssl
from collections import defaultdict
from contextlib import suppress
from functools import cache, partial
from pathlib import Path

from aiohttp import web
from aiohttp.abc import AbstractAccessLogger
from aiohttp.typedefs import Handler, Middleware

from fabric_fl.blobs import BlobCorruptError, packing
from fabric_fl.network.consortium import Address
from fabric_fl.network.errors import NetworkError, PortTakenError
from fabric_fl.network.store.guest_uploads import GuestFolder, OwnFolder, QuotaExceededError, WrongContentError
from fabric_fl.network.store.member_list import MemberList
from fabric_fl.network.store.packed_downloads import send_packed
from fabric_fl.network.store.readers import Readers
from fabric_fl.network.store.update_readers import UpdateReaders, plain_update_in
from fl_chaincode.caller import Caller
from hlf.identity import Identity, InvalidIdentity
from hlf.osutil.json_files import json_object, read_json
from hlf.profile import ConnectionProfile, ParticipantFile, ProfileError

_PATH = re.compile(
    r"(/.*/guests/(?P<guest>[A-Za-z0-9][\w.-]*)|.*)/((?P<digest>[0-9a-f]{64})|(?P<note>alive-[0-9a-f]{32}))"
)
_RANGE = re.compile(r"(?P<unit>bytes|packed) (\*|(?P<start>[0-9]{1,18})-[0-9]{1,18})/(?P<size>[0-9]{1,18})")
_MAX_PART_BYTES = 8 * 1024 * 1024
_MAX_NOTE_BYTES = 1024
_PART_S = 300.0
_PARALLEL_PARTS = 4
_READER = "reader"

_log = logging.getLogger(__name__)


def serve(
    profile: ConnectionProfile, listen: Address, certificate: Path, key: Path, guests: Path | None = None
) -> None:
    """Serve an organisation's blobs until the process is asked to stop. It listens once its peer has answered.

    Args:
        profile: The organisation's profile, whose `store` must be a folder.
        listen: The interface and the port.
        certificate: The server's TLS certificate.
        key: Its private key.
        guests: A JSON file with each guest's quota in bytes, by MSP ID. It is read for every upload.

    Raises:
        NetworkError: The store is not a folder, or the certificate or the key cannot be used.
        PortTakenError: The server cannot listen.
    """
    folder = profile.participant.store
    if "://" in folder:
        raise NetworkError(f"{profile.msp_id}'s store is not a folder", remedy="A bucket needs no server.")
    tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
    tls.minimum_version, tls.verify_mode = ssl.TLSVersion.TLSv1_3, ssl.CERT_REQUIRED
    try:
        tls.load_cert_chain(certificate, key)
    except OSError as error:
        raise NetworkError(
            f"{certificate} and {key} cannot be used: {error}", remedy="Name a certificate and its key, both in PEM."
        ) from error
    readers = Readers(profile, tls)
    readers.start()
    application = web.Application(client_max_size=_MAX_PART_BYTES + 1, middlewares=[_members_only(readers)])
    store = _Store(profile.participant, guests, readers.members)
    application.add_routes(
        [web.get("/{path:.*}", store.read), web.put("/{path:.*}", store.write), web.delete("/{path:.*}", store.delete)]
    )
    try:
        web.run_app(
            application,
            host=listen.host,
            port=listen.port,
            ssl_context=tls,
            access_log=_log,
            access_log_class=_AccessLog,
            shutdown_timeout=1.0,  # Readers continue a broken download.
            print=None,
        )
    except OSError as error:
        raise PortTakenError(
            f"cannot listen on {listen}: {error.strerror}", remedy="Choose another address."
        ) from error


def _members_only(readers: Readers) -> Middleware:
    @web.middleware
    async def check(request: web.Request, handler: Handler) -> web.StreamResponse:
        connection = request.get_extra_info("ssl_object")
        is_known = readers.members.is_known  # Read this twice, because the list can come or go during `identify`.
        request[_READER] = connection and readers.identify(connection.getpeercert(binary_form=True))
        if not request[_READER] and not (is_known and readers.members.is_known):
            raise web.HTTPServiceUnavailable(text="The store waits for the contract to list the consortium's members.")
        if not request[_READER]:
            raise web.HTTPForbidden(text="This certificate is revoked, or not that of a present member.")
        return await handler(request)

    return check


class _Store:
    """The handlers of requests, whose sender is known to be a member."""

    def __init__(self, settings: ParticipantFile, quotas: Path | None, members: MemberList) -> None:
        self._settings, self._quotas = settings, quotas
        self._members = members
        self._update_readers = UpdateReaders(members.query)
        self._blobs = Path(settings.store)
        self._own = OwnFolder(self._blobs, settings.msp_id)
        self._folder_of = cache(partial(GuestFolder, self._blobs))
        self._turns: defaultdict[str, asyncio.Semaphore] = defaultdict(partial(asyncio.Semaphore, _PARALLEL_PARTS))

    async def read(self, request: web.Request) -> web.StreamResponse:
        path = _parse_path(request)
        is_guests_note = path["note"] and path["guest"] not in (None, self._settings.msp_id)
        folder = GuestFolder(self._blobs, path["guest"]).path if is_guests_note else self._blobs
        file = folder / (path["digest"] or path["note"])
        if _is_missing(file):  # aiohttp 3.9 would drop the connection.
            return web.Response(status=404)
        if path["note"]:
            return web.FileResponse(file)
        await self._require_reader_of(file, {identity.msp_id for identity in request[_READER]})
        packed = await send_packed(request, file)
        return web.FileResponse(file) if packed is None else packed

    async def _require_reader_of(self, file: Path, msp_ids: set[str]) -> None:
        """Reject a request for a plain update, unless it comes from within its task or its sender has allowed it."""
        own = self._settings.msp_id
        try:
            update = None if own in msp_ids else await asyncio.to_thread(plain_update_in, file)
        except FileNotFoundError as error:
            raise web.HTTPNotFound from error
        if update is None or (update.sender == own and msp_ids & self._members.named):
            return
        is_admitted = await self._update_readers.admits(update, msp_ids)
        if is_admitted is None:
            raise web.HTTPServiceUnavailable(text="The store waits for the contract to say who takes part in the task.")
        if not is_admitted:
            raise web.HTTPForbidden(text="A plain update is served only to its task's trainers and validators.")

    async def write(self, request: web.Request) -> web.StreamResponse:
        path = _parse_path(request)
        quota = self._require_quota(request[_READER], path["guest"])
        async with self._turns[path["guest"]]:  # Limit the parts that one guest has in memory at a time.
            data = await asyncio.wait_for(request.read(), _PART_S)
            try:
                offset = await asyncio.to_thread(self._store, request, path, data, quota)
            except QuotaExceededError as error:
                raise web.HTTPInsufficientStorage(text=str(error)) from error
            except WrongContentError as error:
                raise web.HTTPUnprocessableEntity(text=str(error)) from error
            except OSError as error:
                if error.errno in (errno.ENOSPC, errno.EDQUOT):
                    raise web.HTTPInsufficientStorage(text="the operator's disk is full") from error
                raise
        if offset is None:
            return web.Response()
        return web.Response(status=202, headers={"Upload-Offset": str(offset), **packing.offer()})

    async def delete(self, request: web.Request) -> web.StreamResponse:
        path = _parse_path(request)
        if path["guest"] != self._settings.msp_id:
            raise web.HTTPMethodNotAllowed(request.method, ["GET", "HEAD", "PUT"])
        self._require_quota(request[_READER], path["guest"])
        await asyncio.to_thread(self._own.delete, path["digest"] or path["note"])
        return web.Response()

    def _require_quota(self, senders: list[Identity], owner: str | None) -> int:
        """Return the bytes that the owner of a share may keep here, or reject a sender that may not act for it."""
        sender = next((each for each in senders if each.msp_id == owner), None)
        quota = None if sender is None else self._quota_of(sender)
        if quota is None:
            names = " or ".join(each.msp_id for each in senders)
            raise web.HTTPForbidden(text=f"{names} may not upload to this address.")
        return quota

    def _quota_of(self, sender: Identity) -> int | None:
        if sender.msp_id != self._settings.msp_id:
            return None if self._quotas is None else read_json(self._quotas, json_object).get(sender.msp_id)
        with suppress(ProfileError, InvalidIdentity):
            if self._settings.file and "trainer" in Caller(sender.msp_id, attributes=sender.attributes).roles:
                return ParticipantFile.load(self._settings.file).upload_quota_gb * 10**9 or None
        return None

    def _store(self, request: web.Request, path: re.Match[str], data: bytes, quota: int) -> int | None:
        folder = self._own if path["guest"] == self._settings.msp_id else self._folder_of(path["guest"])
        if path["note"] and len(data) <= _MAX_NOTE_BYTES:
            folder.write_note(path["note"], data, quota)
            return None
        part = _RANGE.fullmatch(request.headers.get("Content-Range", ""))
        if part is None or path["note"]:
            raise WrongContentError("a blob needs a Content-Range, and a note must be small")
        size, start = int(part["size"]), int(part["start"] or 0)
        if part["unit"] == "packed":
            data = _unpacked(data, min(_MAX_PART_BYTES, max(0, size - start)))
        return folder.receive(path["digest"], size, start, data, quota)


def _is_missing(file: Path) -> bool:
    try:
        file.stat()
    except OSError as error:
        return isinstance(error, FileNotFoundError)
    return False


def _unpacked(part: bytes, limit: int) -> bytes:
    if not packing.IS_AVAILABLE:
        raise WrongContentError("this store takes no packed parts")
    try:
        return b"".join(packing.unpack([part], limit))
    except BlobCorruptError as error:
        raise WrongContentError(error.message) from error


def _parse_path(request: web.Request) -> re.Match[str]:
    path = _PATH.fullmatch(request.path)
    if path is None:
        raise web.HTTPNotFound
    return path


class _AccessLog(AbstractAccessLogger):
    """Logs each request, except for members' signs of life and for parts that do not finish an upload."""

    def log(self, request: web.BaseRequest, response: web.StreamResponse, time: float) -> None:
        readers: list[Identity] = request.get(_READER) or []
        path = _PATH.fullmatch(request.path)
        if readers and (response.status == 202 or (path is not None and path["note"])):
            return
        connection = request.get_extra_info("peercert") or {}
        subject = ",".join(f"{name}={value}" for part in connection.get("subject", ()) for name, value in part)
        # `repr` keeps a caller's text from forging a line.
        who = " or ".join(f"{reader.msp_id} {reader.common_name!r}" for reader in readers) or f"refused {subject!r}"
        size = response.headers.get(packing.SIZE_HEADER) or response.content_length or 0
        sent = response.headers.get("Content-Range") or f"{size} bytes"
        self.logger.info(
            "%s from %s: %s %r %s %s", who, request.remote, request.method, request.path, response.status, sent
        )
