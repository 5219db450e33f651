"""What speaks to object stores, and how it is installed."""

from __future__ import annotations

import importlib
import importlib.util
from dataclasses import dataclass
from typing import Any

from fabric_fl.blobs.errors import StoreDriverError
from hlf.osutil.pip_hint import package_command

_S3 = {
    # A single error of the server is no outage, so each request is made twice. More would hide for a minute that a
    # store wants fewer requests, because the driver repeats those by itself, too.
    "config_kwargs": {"connect_timeout": 10, "read_timeout": 30, "retries": {"total_max_attempts": 2}},
    "max_concurrency": 2,  # parts of 50 MB of a large blob
}


@dataclass(frozen=True)
class Driver:
    """What speaks to a kind of store.

    Attributes:
        package: Its name on PyPI, and in Python.
        filesystem: Its class for fsspec.
        options: With which it is started, unless somebody says otherwise.
        hides: Whether the store answers 403 also for what is not there, when somebody may not list.
        repeats_s: For how many seconds the driver tries again before it says what a store has answered.
        trusted: The environment variable in which it looks for certificate authorities.
    """

    package: str
    filesystem: str
    options: dict[str, Any]
    hides: bool = True
    repeats_s: float = 0.0
    trusted: str = "SSL_CERT_FILE"

    def open(self, url: str, options: dict[str, Any]) -> tuple[Any, str]:
        """Return the file system for a URL, and the path in it.

        fsspec's own registry has another class for Google's buckets, which first asks what kind of bucket it is: over a
        second protocol, for a right of its own, and for a minute where nobody answers.
        """
        module = importlib.import_module(f"{self.package}.core" if self.package == "gcsfs" else self.package)
        kind = getattr(module, self.filesystem)
        # not shared with others: new credentials are read by making a new one
        given = {**self.options, "skip_instance_cache": True, **kind._get_kwargs_from_urls(url), **options}
        filesystem = kind(**given)
        if hasattr(filesystem, "connect"):  # s3fs would read its 300 kB of rules in the time of the first blob
            filesystem.connect()
        return filesystem, kind._strip_protocol(url)


_DRIVERS = {
    **dict.fromkeys(("s3", "s3a"), Driver("s3fs", "S3FileSystem", _S3, trusted="AWS_CA_BUNDLE")),
    **dict.fromkeys(("gs", "gcs"), Driver("gcsfs", "GCSFileSystem", {}, repeats_s=40.0)),
    **dict.fromkeys(("az", "abfs", "abfss"), Driver("adlfs", "AzureBlobFileSystem", {}, hides=False, repeats_s=100.0)),
}


def driver_of(url: str) -> Driver | None:
    """Return the driver for the object store that a URL names; None if it does not name an object store."""
    return _DRIVERS.get(url.partition("://")[0])


def require_driver(url: str) -> Driver | None:
    """Return what `driver_of` does, if it is installed.

    Raises:
        StoreDriverError: Its remedy is the command that installs it.
    """
    driver = driver_of(url)
    if driver is not None and importlib.util.find_spec(driver.package) is None:
        raise StoreDriverError(
            f"{url.rpartition('@')[2]} needs the package {driver.package}, which is not installed",
            remedy=f"Install it: {package_command(driver.package)}",
        )
    return driver
