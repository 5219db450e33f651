"""The device's HTTPS client, which polls the organisation's service for work, trains, and sends the update.

A device keeps its update in memory until the next round, so it can send it again without training if the service has
lost it. After its own restart, it trains again and gets the same bytes.
"""

from __future__ import annotations

import hashlib
import http.client
import json
import logging
import ssl
import time
from base64 import b64encode
from dataclasses import dataclass, field
from io import BytesIO
from pathlib import Path
from typing import Any
from urllib.parse import unquote, urlsplit
from urllib.request import getproxies, proxy_bypass

from fl_device.data import COUNTS, OwnData
from fl_device.errors import DeviceError
from fl_device.update import train

logger = logging.getLogger(__name__)

_TIMEOUT_S = 60
_MAX_BACKOFF_S = 600
_REREAD_S = 10
_NO_CHECK_TIME = 0x200000  # OpenSSL's X509_V_FLAG_NO_CHECK_TIME: this machine's clock may say 1970
_LOOPBACK_HOSTS = ("localhost", "127.0.0.1", "::1")
_KINDS = ("numpy-mlp", COUNTS)


class Busy(Exception):  # noqa: N818 - a request to retry, not an error
    """The service asks the device to retry later.

    Attributes:
        seconds: The time to wait before the retry.
    """

    def __init__(self, seconds: float) -> None:
        super().__init__(f"the service is busy for {seconds} s")
        self.seconds = seconds


@dataclass(frozen=True)
class Identity:
    """A device's credentials and the service's address, from the file that `fabric-fl device add` writes."""

    name: str
    secret: str = field(repr=False)
    url: str
    root: str = field(repr=False)

    @classmethod
    def load(cls, path: Path) -> Identity:
        """Read a device's name, secret, service address and root certificate from its JSON credentials file.

        Raises:
            DeviceError: The file cannot be read, or is not a device's credentials file.
        """
        try:
            fields = json.loads(path.read_text(encoding="utf-8"))
            return cls(**{name: str(fields[name]) for name in ("name", "secret", "url", "root")})
        except (OSError, ValueError, KeyError, TypeError) as error:
            raise DeviceError("FL-DEVICE-FILE", f"{path} is not a device's file: {error}") from error


class Device:
    """The client of one machine, which keeps its connection and its latest update.

    Args:
        identity: The device's credentials and the service's address.
        data: The device's local examples.

    Attributes:
        sent: The number of this device's updates that the service has counted.
    """

    def __init__(self, identity: Identity, data: OwnData) -> None:
        self._identity = identity
        self._data = data
        self._address = urlsplit(identity.url)
        self._tls = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)  # This protocol verifies the host name.
        try:
            self._tls.load_verify_locations(cadata=identity.root)
        except (ssl.SSLError, ValueError) as error:
            raise DeviceError("FL-DEVICE-FILE", f"the root certificate of {identity.name} is damaged") from error
        self._tls.verify_flags = ssl.VerifyFlags(self._tls.verify_flags | _NO_CHECK_TIME)
        self._connection: http.client.HTTPSConnection | None = None
        self._task: dict[str, Any] | None = None
        self._round = ""
        self._update = b""
        self._examples = 0
        self._fetched = ("", b"")
        self.sent = 0

    def run(self) -> None:
        """Poll the service for training work until the process ends, retrying failures with exponential backoff.

        Raises:
            DeviceError: A problem that an operator must fix. It is also reported to the service.
        """
        failures, reported = 0, ""
        while True:
            try:
                pause = self.step()
                failures, reported = 0, ""
            except Busy as busy:
                pause = busy.seconds
            except DeviceError as error:
                self.disconnect()
                if not self._data.can_recover(error):
                    raise
                pause, self._task = _REREAD_S, None  # The service may have another task by then.
                if str(error) != reported:
                    logger.warning("skipping rounds until the file can be used: %s. %s", error, error.remedy)
                reported = str(error)
            except (OSError, http.client.HTTPException) as error:
                pause = min(_MAX_BACKOFF_S, 2**failures)
                failures = min(failures + 1, 10)
                logger.warning("%s does not answer, trying again in %d s: %s", self._identity.url, pause, error)
            if pause:
                self.disconnect()
                time.sleep(pause)

    def step(self) -> float:
        """Ask the service for work once, and do any that it assigns; return the seconds until the next poll.

        Raises:
            DeviceError: The device's data or the model do not match the task, or the service no longer knows the
                device.
            Busy: The service has too much to do.
            OSError: The service does not answer, or the connection broke.
        """
        try:
            examples = self._data.count(self._task)
            answer, pause = self._get_json(f"/v1/work?examples={examples}")
            self._task = answer.get("task")
            if answer["state"] != "train":
                # If the task changes the number of usable examples, report the new number at once.
                return max(1.0, pause) if examples == self._data.count(self._require_supported(self._task)) else 0.0
            self._send_update(answer)
        except DeviceError as error:
            self._report_error(error)
            raise
        return 0.0

    def disconnect(self) -> None:
        """End the connection, so that a waiting device costs the service nothing."""
        if self._connection is not None:
            self._connection.close()
            self._connection = None

    def _send_update(self, work: dict[str, Any]) -> None:
        """Upload this device's model update or histogram counts for a round, computing them unless already cached."""
        if work["round"] != self._round:
            self._examples = self._data.count(self._require_supported(work["task"]))
            self._round, self._update = "", b""  # Free the old update first: two may not fit in memory.
            self._update = self._compute_counts_or_update(work)
            self._round = work["round"]
        headers = {"X-Examples": str(self._examples), "Content-Length": str(len(self._update))}
        # A file object is sent in blocks, each with its own timeout. A slow upload can take minutes.
        status, _, content = self._send_request("PUT", f"/v1/updates/{self._round}", BytesIO(self._update), headers)
        if status == http.client.CONFLICT:
            self._round, self._update = "", b""
        elif status != http.client.OK:
            raise OSError(f"the update was refused: {status} {content[:200].decode(errors='replace')}")
        else:
            self.sent += 1
            logger.info("sent what was learnt from %d examples", self._examples)

    def _compute_counts_or_update(self, work: dict[str, Any]) -> bytes:
        if work["task"]["kind"] == COUNTS:
            return self._data.table(work["task"]).counts().astype("<i4").tobytes()
        x, y = self._data.examples(work["task"])
        return train(
            work, self._download_model(work["model"]["digest"], work["model"]["size"]), x, y, self._identity.name
        )

    def _download_model(self, digest: str, size: int) -> bytes:
        """Download and verify a model. After a broken connection, the next call resumes the download."""
        if self._fetched[0] != digest:
            self._fetched = (digest, b"")
        while (before := len(self._fetched[1])) < size:
            headers = {"Range": f"bytes={before}-"} if before else {}
            status, _, part = self._send_request("GET", f"/v1/models/{digest}", headers=headers)
            if status not in (http.client.OK, http.client.PARTIAL_CONTENT) or not part:
                raise OSError(f"the model is not there any more: {status}")
            self._fetched = (digest, part if status == http.client.OK else self._fetched[1] + part)
        (_, model), self._fetched = self._fetched, ("", b"")
        if hashlib.sha256(model).hexdigest() != digest:
            raise OSError("the model does not have the expected digest")
        return model

    def _require_supported(self, task: dict[str, Any] | None) -> dict[str, Any] | None:
        if task is not None and task["kind"] not in _KINDS:
            raise DeviceError("FL-MODEL-KIND", f"devices do not train models of the kind {task['kind']!r}")
        return task

    def _report_error(self, error: DeviceError) -> None:
        try:
            self._send_request("GET", f"/v1/work?examples=0&problem={error.code}")
        except (OSError, http.client.HTTPException, DeviceError, Busy) as failure:
            logger.info("the problem could not be reported: %s", failure)

    def _get_json(self, path: str) -> tuple[dict[str, Any], float]:
        """Send a GET request to the service; return its JSON response and its Retry-After time in seconds."""
        status, pause, content = self._send_request("GET", path)
        if status != http.client.OK:
            raise OSError(f"{status} {content[:200].decode(errors='replace')}")
        try:
            answer: dict[str, Any] = json.loads(content)
        except ValueError as error:
            raise OSError(f"another program answers at this address: {error}") from error
        return answer, pause

    def _connect(self) -> http.client.HTTPSConnection:
        """Return a connection to the service, through the proxy that the environment names."""
        host, port = self._address.hostname or "", self._address.port or 443
        proxy = getproxies().get("https")
        if not proxy or host in _LOOPBACK_HOSTS or proxy_bypass(host):
            return http.client.HTTPSConnection(host, port, timeout=_TIMEOUT_S, context=self._tls)
        proxy_url = urlsplit(proxy if "://" in proxy else f"http://{proxy}")
        connection = http.client.HTTPSConnection(
            proxy_url.hostname or "", proxy_url.port or 80, timeout=_TIMEOUT_S, context=self._tls
        )
        user = f"{unquote(proxy_url.username or '')}:{unquote(proxy_url.password or '')}"
        proxy_headers = (
            {"Proxy-Authorization": f"Basic {b64encode(user.encode()).decode()}"} if proxy_url.username else {}
        )
        connection.set_tunnel(host, port, proxy_headers)
        return connection

    def _send_request(
        self, method: str, path: str, body: BytesIO | None = None, headers: dict[str, str] | None = None
    ) -> tuple[int, float, bytes]:
        """Send a request, and return the response's status, Retry-After in seconds, and body."""
        identity = self._identity
        credentials = {"Authorization": f"Bearer {identity.name}:{identity.secret}"}
        if self._connection is None:
            self._connection = self._connect()
        try:
            self._connection.request(method, path, body, {**credentials, **(headers or {})})
            response = self._connection.getresponse()
            try:
                content = response.read()
            except http.client.IncompleteRead as broken:
                if method != "GET" or "models" not in path:
                    raise
                content = broken.partial
                self.disconnect()
        except BaseException:
            self.disconnect()
            raise
        later = response.headers.get("Retry-After", "")
        pause = float(later) if later.isdecimal() else 0.0
        if response.status == http.client.UNAUTHORIZED:
            raise DeviceError("FL-DEVICE-REFUSED", f"{identity.url} does not know {identity.name}, or its secret")
        if response.status == http.client.SERVICE_UNAVAILABLE:
            raise Busy(pause or 1.0)
        return response.status, pause, content
