"""Blob stores in buckets, against a local S3 server: the requests they make, and how errors are classified."""

import hashlib
import itertools
import json
import re
import subprocess
import sys
from pathlib import Path

import pytest
import s3

from fabric_fl.blobs import (
    BlobCorruptError,
    BlobMissingError,
    BlobReader,
    BlobRefusedError,
    BlobStore,
    BlobStoreError,
    BlobUnavailableError,
    BlobUnreachableError,
    StoreDriverError,
    StoreWaitError,
    object_stores,
)
from fabric_fl.blobs.drivers import driver_of
from fabric_fl.jobs.stores import NamedStores, own_store
from fabric_fl.network.doctor.stores import check_own_bucket
from hlf.profile import ParticipantFile

BLOB = b"a model"
DIGEST = hashlib.sha256(BLOB).hexdigest()
PLACE = f"/bucket/org1/{DIGEST}"
ABSENT = "0" * 64
PAGE = Path(__file__).parents[3] / "docs/reference/profile.md"


@pytest.fixture(scope="module")
def application():
    return s3.application()


@pytest.fixture
def server(application, monkeypatch):
    s3.prepare(monkeypatch)
    with s3.serving(application, "bucket") as server:
        yield server
        server.empty()


def options(server, **others):
    return {"endpoint_url": server.url, "key": "org1", "secret": "secret", **others}


@pytest.fixture
def store(server, tmp_path):
    return BlobStore("s3://bucket/org1", scratch=tmp_path / "scratch", **options(server))


def test_each_blob_operation_is_one_request(store, server, tmp_path):
    (tmp_path / "update").write_bytes(BLOB)
    assert store.put(BLOB).digest == DIGEST
    store.put(tmp_path / "update")
    store.adopt(tmp_path / "update", DIGEST)
    assert not (tmp_path / "update").exists()
    assert store.has(DIGEST)
    store.delete(DIGEST)
    assert not store.has(DIGEST)
    assert server.asked == [f"{what} {PLACE}" for what in ("PUT", "PUT", "PUT", "GET", "DELETE", "GET")]


def test_a_blob_is_read_in_parts_that_fit_into_memory(store, server, monkeypatch, tmp_path):
    monkeypatch.setattr(object_stores, "_PART", 3)
    store.put(BLOB)
    server.asked.clear()
    assert store.read(DIGEST, len(BLOB)) == BLOB
    assert server.asked == [f"GET {PLACE}"] * 3
    for size in (1, 5, 6, 8, 9, 20):
        with pytest.raises(BlobCorruptError, match="bytes"):
            BlobStore(tmp_path / "other").copy_from(store, DIGEST, size)


def test_missing_blob_is_detected_without_list_permission(store, server):
    server.hides = True
    assert not store.has(ABSENT)
    with pytest.raises(BlobMissingError):
        store.path(ABSENT, 7)
    store.put(BLOB)
    assert store.read(DIGEST, len(BLOB)) == BLOB


def test_the_documented_policy_is_enough(server, tmp_path, monkeypatch):
    policies = re.findall(r"```json\n(\{\n  \"Version\".*?)```", PAGE.read_text(), re.DOTALL)
    assert len(policies) == 1
    writing = policies[0].replace("fl-org1/blobs", "bucket/org1")
    reading = re.sub(r'"Action": \[.*\]', '"Action": ["s3:GetObject"]', writing)
    stores = [
        BlobStore("s3://bucket/org1", cache=tmp_path, **options(server, **user_with(policy, name, server)))
        for name, policy in {"owner": writing, "reader": reading}.items()
    ]
    monkeypatch.setattr("moto.settings.INITIAL_NO_AUTH_ACTION_COUNT", 0.0)  # from now on it asks for rights
    owner, reader = stores
    owner.put(BLOB)
    assert reader.has(DIGEST)
    with pytest.raises(StoreWaitError, match="does not let this organisation write") as refused:
        reader.put(BLOB)
    assert "smallest policy" in refused.value.remedy
    with pytest.raises(BlobRefusedError, match="does not allow deletion"):
        reader.delete(DIGEST)
    owner.delete(DIGEST)
    assert not owner.has(DIGEST)


def user_with(policy, name, server):
    """Return the credentials of a user who has this policy."""
    import boto3

    admin = {"aws_access_key_id": "admin", "aws_secret_access_key": "admin", "region_name": "us-east-1"}
    iam = boto3.client("iam", endpoint_url=server.url, **admin)
    iam.create_user(UserName=name)
    iam.put_user_policy(UserName=name, PolicyName="blobs", PolicyDocument=policy)
    key = iam.create_access_key(UserName=name)["AccessKey"]
    iam.close()
    return {"key": key["AccessKeyId"], "secret": key["SecretAccessKey"]}


@pytest.mark.parametrize(
    ("answer", "code", "said"),
    [
        ((503, "SlowDown"), "FL-STORE-THROTTLED", "is throttling requests"),
        ((400, "ExpiredToken"), "FL-STORE-CREDENTIALS", "does not accept the credentials"),
    ],
)
def test_throttling_and_expired_credentials_are_named_and_writing_recovers(store, server, answer, code, said):
    server.refuse = lambda *_: answer
    with pytest.raises(StoreWaitError, match=said) as refused:
        store.put(BLOB)
    assert refused.value.code == code
    assert refused.value.remedy
    with pytest.raises(BlobUnreachableError, match=said) as unread:
        store.path(DIGEST, len(BLOB))
    assert unread.value.code == code
    assert isinstance(unread.value, BlobRefusedError) == (code == "FL-STORE-CREDENTIALS")
    server.refuse = lambda *_: None
    store.put(BLOB)
    assert store.has(DIGEST)


def test_a_single_error_of_the_server_is_no_outage(store, server):
    answers = [(500, "InternalError"), None, (503, "ServiceUnavailable"), None]
    server.refuse = lambda *_: answers.pop(0)
    store.put(BLOB)
    assert store.has(DIGEST)
    assert answers == []


class HttpError(Exception):
    """As gcsfs and Azure's library raise theirs: each keeps what was answered in another place."""

    def __init__(self, **answer):
        super().__init__("an error")
        vars(self).update(answer)


class RefreshError(Exception):
    """As google.auth raises where a token cannot be renewed."""


@pytest.mark.parametrize(
    ("error", "expected"),
    [
        (HttpError(code=429), "throttled"),
        (HttpError(code=401), "credentials"),
        (HttpError(code=503), "away"),
        (OSError("Forbidden: https://storage.googleapis.com/…"), "refused"),
        (RefreshError("invalid_grant"), "credentials"),
        (HttpError(status_code=503, error_code="ServerBusy"), "throttled"),
        (HttpError(status_code=403, error_code="AuthenticationFailed"), "credentials"),
        (HttpError(status_code=403, error_code="AuthorizationPermissionMismatch"), "refused"),
        (HttpError(status_code=404, error_code="ContainerNotFound"), "no bucket"),
        (HttpError(response={"Error": {"Code": "RequestTimeTooSkewed"}}), "credentials"),
        (ConnectionRefusedError(111, "Connection refused"), "away"),
        (TypeError("unexpected keyword 'endpoint'"), "mistake"),
    ],
)
def test_errors_of_all_drivers_are_classified_consistently(error, expected, tmp_path, monkeypatch):
    def fail(*_args, **_options):
        raise RuntimeError("the driver failed") from error

    bucket = object_stores.Bucket("s3://bucket", tmp_path, None, {})
    vars(bucket)["_place"] = (type("FileSystem", (), {"pipe_file": fail})(), "bucket")
    with pytest.raises(BlobStoreError) as refused:
        bucket.write(DIGEST, BLOB)
    words = {
        "throttled": "is throttling requests",
        "credentials": "does not accept the credentials",
        "refused": "does not let this organisation write",
        "no bucket": "there is no bucket",
    }
    assert words.get(expected, "") in refused.value.message
    assert isinstance(refused.value, StoreWaitError) == (expected not in ("no bucket", "mistake"))


@pytest.mark.parametrize(("url", "meaning"), [("gs://fl", BlobMissingError), ("az://fl", BlobRefusedError)])
def test_only_azure_distinguishes_a_missing_blob_from_a_forbidden_one(url, meaning, tmp_path):
    def refuse(*_args, **_options):
        raise HttpError(status_code=403)

    bucket = object_stores.Bucket(url, tmp_path, None, {})
    vars(bucket)["_place"] = (type("FileSystem", (), {"cat_file": refuse, "rm_file": refuse})(), "fl")
    with pytest.raises(meaning):
        bucket.path(DIGEST, len(BLOB))
    with pytest.raises(BlobRefusedError, match="does not allow deletion"):
        bucket.delete(DIGEST)


def test_renewed_credentials_are_read_by_a_running_job(server, tmp_path, monkeypatch):
    profiles = tmp_path / "credentials"
    monkeypatch.setenv("AWS_SHARED_CREDENTIALS_FILE", str(profiles))
    profiles.write_text("[hospital]\naws_access_key_id = old\naws_secret_access_key = secret\n")
    server.refuse = lambda _method, _path, key: None if key == "new" else (403, "InvalidAccessKeyId")
    store = BlobStore("s3://bucket/org1", cache=tmp_path / "cache", profile="hospital", endpoint_url=server.url)
    with pytest.raises(StoreWaitError, match="credentials"):
        store.put(BLOB)
    profiles.write_text("[hospital]\naws_access_key_id = new\naws_secret_access_key = secret\n")
    store.put(BLOB)


def test_a_bucket_that_does_not_exist_is_no_outage(server, tmp_path):
    store = BlobStore("s3://misspelt/org1", cache=tmp_path, **options(server))
    with pytest.raises(BlobStoreError, match="there is no bucket s3://misspelt/org1") as refused:
        store.put(BLOB)
    assert not isinstance(refused.value, StoreWaitError)
    with pytest.raises(BlobUnreachableError, match="there is no bucket"):
        store.path(DIGEST, len(BLOB))


def test_fetched_blob_is_published_as_soon_as_the_own_store_is_back(store, server, tmp_path):
    (other := BlobStore(tmp_path / "other")).put(BLOB)
    second = other.put(b"another")
    reader = BlobReader(store, {"Org2MSP": other})
    server.refuse = lambda method, *_: (500, "InternalError") if method == "PUT" else None
    with pytest.raises(StoreWaitError):
        reader.fetch(DIGEST, len(BLOB), ["Org2MSP"])
    with pytest.raises(StoreWaitError):  # nothing more is fetched meanwhile, which would fill the disk
        reader.fetch(second.digest, second.size, ["Org2MSP"])
    other.delete(DIGEST)
    server.refuse = lambda *_: None
    assert reader.fetch(DIGEST, len(BLOB), ["Org2MSP"]).read_bytes() == BLOB  # and nothing is fetched twice
    assert store.has(DIGEST)
    assert not store.has(second.digest)


def test_kept_blob_is_usable_at_once_and_published_by_sync(store, server, tmp_path):
    (tmp_path / "copy").write_bytes(BLOB)
    server.refuse = lambda *_: (500, "InternalError")
    path = BlobReader(store, {}).keep(tmp_path / "copy", DIGEST, len(BLOB))
    assert path.read_bytes() == BLOB
    with pytest.raises(StoreWaitError):
        store.sync([])
    server.refuse = lambda *_: None
    store.sync([])
    assert store.has(DIGEST)


def test_store_outage_is_distinguished_from_a_missing_blob(store, server):
    reader = BlobReader(store, {})
    with pytest.raises(BlobUnavailableError) as missing:
        reader.fetch(ABSENT, 7, [])
    server.refuse = lambda *_: (500, "InternalError")
    with pytest.raises(BlobUnavailableError) as away:
        reader.fetch(ABSENT, 7, [])
    assert (missing.value.away, away.value.away) == (False, True)


LARGE = bytes(range(45))
LARGE_DIGEST = hashlib.sha256(LARGE).hexdigest()
OUTAGE = (503, "ServiceUnavailable")


@pytest.fixture
def five_parts(monkeypatch):
    """Let `LARGE` go in five parts."""
    monkeypatch.setattr(object_stores, "_UPLOAD_PART", 10)
    monkeypatch.setattr("moto.s3.models.S3_UPLOAD_PART_MIN_SIZE", 10)


def requests(server):
    """Return what the server was asked since the last call: parts by their number, and without repetitions."""
    names = {
        r"POST .*\?uploads": "begin",
        "POST": "complete",
        "DELETE .*uploadId": "abort",
        r"PUT .*Number=(\d)": r"\1",
    }
    asked, server.asked = server.asked, []
    words = (
        next((match.expand(name) for pattern, name in names.items() if (match := re.match(pattern, each))), "other")
        for each in asked
    )
    return " ".join(word for word, _ in itertools.groupby(words))


def put_until(store, server, request, answer=OUTAGE):
    """Upload `LARGE` until the server gives this answer to a request that matches, and return the error."""
    server.refuse = lambda *_: answer if re.search(request, server.asked[-1]) else None
    with pytest.raises(BlobStoreError) as failure:
        store.put(LARGE)
    server.refuse = lambda *_: None
    return failure.value


@pytest.mark.usefixtures("five_parts")
class TestUploadsInParts:
    @pytest.mark.parametrize("answer", [OUTAGE, (400, "ExpiredToken"), (400, "IncompleteBody")])
    def test_only_the_missing_parts_are_sent_after_each_outage(self, store, server, tmp_path, answer):
        attempts = []
        for request in ("partNumber=3", "partNumber=5", "POST .*uploadId"):
            assert isinstance(put_until(store, server, request, answer), StoreWaitError)
            attempts.append(requests(server))
        (tmp_path / "update").write_bytes(LARGE)
        store.adopt(tmp_path / "update", LARGE_DIGEST)

        assert [*attempts, requests(server)] == ["begin 1 2 3", "3 4 5", "5 complete", "complete"]
        assert BlobStore("s3://bucket/org1", **options(server)).read(LARGE_DIGEST, len(LARGE)) == LARGE

    def test_progress_goes_on_from_the_confirmed_parts(self, store, server):
        put_until(store, server, "partNumber=3")
        seen = []
        server.refuse = lambda *_: seen.extend((each.resumed_from, each.done) for each in store.uploads())

        store.put(LARGE)

        assert seen == [(20, 20), (20, 30), (20, 40), (20, 40)]

    @pytest.mark.parametrize(
        ("request_", "answer"),
        [
            ("partNumber=3", (404, "NoSuchUpload")),
            ("POST .*uploadId", (404, "NoSuchUpload")),
            ("POST .*uploadId", (400, "InvalidPart")),
        ],
    )
    def test_an_upload_that_the_store_has_discarded_starts_again(self, store, server, request_, answer):
        error = put_until(store, server, request_, answer)
        requests(server)
        store.put(LARGE)

        assert isinstance(error, StoreWaitError)
        assert error.message == f"s3://bucket/org1 has discarded an unfinished upload ({answer[1]})"
        assert requests(server) == "begin 1 2 3 4 5 complete"
        assert store.read(LARGE_DIGEST, len(LARGE)) == LARGE

    def test_a_completed_upload_whose_answer_was_lost_is_not_repeated(self, store, server):
        put_until(store, server, "POST .*uploadId")
        BlobStore("s3://bucket/org1", **options(server)).put(LARGE)  # as if the request had arrived
        requests(server)
        server.refuse = lambda method, *_: (404, "NoSuchUpload") if method == "POST" else None

        store.put(LARGE)

        assert requests(server) == "complete other"

    def test_the_parts_are_deleted_after_an_error_that_waiting_does_not_cure(self, store, server):
        error = put_until(store, server, "partNumber=2", (400, "EntityTooLarge"))

        assert not isinstance(error, StoreWaitError)
        assert requests(server) == "begin 1 2 abort"

    def test_deleting_a_blob_deletes_the_parts_of_its_interrupted_upload(self, store, server):
        put_until(store, server, "partNumber=2")
        store.delete(LARGE_DIGEST)
        store.put(LARGE)

        assert requests(server) == "begin 1 2 abort other begin 1 2 3 4 5 complete"

    def test_a_queued_upload_continues_before_a_newer_one_begins(self, store, server, tmp_path):
        server.refuse = lambda *_: None if re.search(r"\?uploads|partNumber=[12]", server.asked[-1]) else OUTAGE
        for data in (LARGE, BLOB):
            (tmp_path / "copy").write_bytes(data)
            store.keep(tmp_path / "copy", hashlib.sha256(data).hexdigest(), len(data))
        server.refuse = lambda *_: None

        store.sync([])

        assert requests(server) == "begin 1 2 3 4 5 complete other"


@pytest.mark.parametrize(
    ("url", "package"), [("gs://fl/org1", "gcsfs"), ("az://fl/org1", "adlfs"), ("s3://fl", "s3fs")]
)
def test_a_missing_driver_is_named_with_the_command_that_installs_it(url, package, monkeypatch, tmp_path):
    monkeypatch.setattr("importlib.util.find_spec", lambda _name: None)
    with pytest.raises(StoreDriverError, match=f"needs the package {package}") as missing:
        BlobStore(url, cache=tmp_path).put(BLOB)
    assert f"pip install {package}" in missing.value.remedy


def test_two_companies_have_each_their_own_server_and_credentials(application, server, tmp_path):
    with s3.serving(application, "fl-org2") as second:
        server.refuse = lambda _method, _path, key: None if key == "org1" else (403, "InvalidAccessKeyId")
        second.refuse = lambda _method, _path, key: None if key == "reader-of-org2" else (403, "InvalidAccessKeyId")
        (tmp_path / "participant.json").write_text(
            json.dumps(
                {
                    "schema": 1,
                    "msp_id": "Org1MSP",
                    "channel": "fl",
                    "chaincode": "fl",
                    "private": "private",
                    "store": "s3://bucket/org1",
                    "stores": {"Org2MSP": "s3://fl-org2"},
                    "store_options": {
                        "Org1MSP": options(server),
                        "Org2MSP": options(second, key="reader-of-org2"),
                    },
                }
            )
        )
        settings = ParticipantFile.load(tmp_path / "participant.json")
        assert "secret" not in repr(settings)
        own, others = own_store(settings), NamedStores(settings)
        others["Org2MSP"].put(BLOB)
        path = BlobReader(own, others).fetch(DIGEST, len(BLOB), ["Org2MSP"])
        assert path.is_relative_to(tmp_path / "private")
        assert own.has(DIGEST)


FETCH = """
import os, sys
from pathlib import Path
from fabric_fl.blobs import BlobStore
store = BlobStore("memory://bucket", scratch=Path(sys.argv[1]))
kept = [store.path(store.put(bytes([number]) * 1000).digest, 1000) for number in range(3)]
used = [store.path(store.put(bytes([number]) * 1000).digest, 1000).read_bytes() for number in range(20)]
print(sum(path.exists() for path in kept), sum(path.stat().st_size for path in Path(sys.argv[1]).rglob("*")
      if path.is_file()))
sys.stdout.flush()
os.kill(os.getpid(), 9)
"""


def test_copies_stay_while_they_are_used_and_do_not_outlive_a_killed_process(tmp_path):
    outputs = [
        subprocess.run([sys.executable, "-c", FETCH, tmp_path], capture_output=True, text=True, check=False).stdout
        for _ in range(2)
    ]
    # three are in use, one has just been, and four are at hand for who asks again
    assert outputs == ["3 8000\n"] * 2
    assert len(list(tmp_path.iterdir())) == 1  # the second removed what the first had left


@pytest.mark.parametrize(
    "refusal", [(403, "SignatureDoesNotMatch"), (411, "MissingContentLength"), (400, "UnsupportedChecksumHeader")]
)
def test_a_rejected_checksum_gets_a_remedy_that_works(store, server, refusal):
    server.checksum_refusal = refusal
    with pytest.raises(BlobStoreError) as caught:
        store.put(BLOB)
    assert "checksum" in caught.value.message
    setting = json.loads("{" + re.search(r'"config_kwargs": {.*}', caught.value.remedy)[0] + "}")
    corrected = BlobStore("s3://bucket/org1", **options(server, **setting))
    assert corrected.put(BLOB).digest == DIGEST

    server.refuse = lambda *_: (403, "SignatureDoesNotMatch")
    with pytest.raises(StoreWaitError, match="does not accept the credentials"):
        corrected.put(BLOB)


def test_a_users_settings_replace_only_the_defaults_that_they_name(server):
    filesystem, _ = driver_of("s3://").open("s3://bucket", options(server, config_kwargs={"read_timeout": 99}))
    config = filesystem.s3.meta.config
    assert (config.connect_timeout, config.read_timeout, config.retries["total_max_attempts"]) == (10, 99, 2)


def test_doctor_warns_of_a_bucket_that_keeps_deleted_updates(store, server, tmp_path):
    fields = {"schema": 1, "msp_id": "Org1MSP", "channel": "fl", "chaincode": "fl", "private": "private", "stores": {}}
    fields |= {"store": "s3://bucket/org1", "store_options": {"Org1MSP": options(server)}}
    (tmp_path / "participant.json").write_text(json.dumps(fields))
    settings = ParticipantFile.load(tmp_path / "participant.json")
    assert not list(check_own_bucket(settings))

    administrator, _ = driver_of("s3://").open("s3://bucket", options(server))
    administrator.call_s3("put_bucket_versioning", Bucket="bucket", VersioningConfiguration={"Status": "Enabled"})
    store.delete(store.put(BLOB).digest)
    assert administrator.call_s3("list_object_versions", Bucket="bucket", Prefix=f"org1/{DIGEST}")["Versions"]
    (warning,) = check_own_bucket(settings)
    assert "has versioning, so it keeps the updates" in warning.problem
