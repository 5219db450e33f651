"""Where a bucket is, as its driver says. Opening a driver that has credentials sends no request."""

import sys
from types import SimpleNamespace

import pytest
import s3

from fabric_fl.blobs import BlobStore
from fabric_fl.blobs.drivers import driver_of

A, B = "http://127.0.0.1:9001", "http://127.0.0.1:9002"


@pytest.mark.parametrize(
    ("own", "partners", "is_same"),
    [
        ({"client_kwargs": {"endpoint_url": A}}, {"client_kwargs": {"endpoint_url": B}}, False),
        ({"endpoint_url": A}, {"endpoint_url": "no address"}, True),  # It cannot be opened.
        ({"endpoint_url": A}, {"client_kwargs": {"endpoint_url": "http://localhost:9001/"}}, True),
        ({"client_kwargs": {"region_name": "eu-west-1"}}, {"client_kwargs": {"region_name": "us-east-2"}}, True),
        ({"endpoint_url": A}, {"client_kwargs": {"region_name": "eu-west-1"}}, False),
        ({"endpoint_url": A}, None, True),
    ],
)
def test_buckets_of_one_name_differ_only_if_their_servers_are_known_to(monkeypatch, own, partners, is_same):
    s3.prepare(monkeypatch)
    monkeypatch.setenv("AWS_ACCESS_KEY_ID", "north")
    monkeypatch.setenv("AWS_SECRET_ACCESS_KEY", "made-up")
    monkeypatch.delenv("AWS_ENDPOINT_URL", raising=False)
    first, second = BlobStore("s3://fl/blobs", **own), BlobStore("s3a://fl/blobs/", **partners or {})

    assert (first.is_same(second), second.is_same(first)) == (is_same, is_same)


def test_an_azure_container_is_not_taken_for_a_password():
    first, second = (BlobStore(f"abfss://{name}@shared.dfs.core.windows.net/blobs") for name in ("org1", "org2"))

    assert not first.is_same(second)
    assert repr(first) == "BlobStore('abfss://org1@shared.dfs.core.windows.net/blobs')"
    assert "secret" not in repr(BlobStore("abfss://org1:secret@shared.dfs.core.windows.net/blobs"))


def test_googles_driver_follows_the_proxy_beside_further_settings(monkeypatch):
    class FileSystem(SimpleNamespace):
        _get_kwargs_from_urls = staticmethod(lambda _url: {})
        _strip_protocol = staticmethod(str)

    monkeypatch.setitem(sys.modules, "gcsfs.core", SimpleNamespace(GCSFileSystem=FileSystem))

    opened, _ = driver_of("gs://").open("gs://fl", {"session_kwargs": {"read_bufsize": 7}})

    assert opened.session_kwargs == {"trust_env": True, "read_bufsize": 7}
