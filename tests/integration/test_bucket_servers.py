"""`doctor` and `store free` against moto's S3 servers and Azurite, with each way to name a bucket's server.

Two companies have a bucket of the same name. Every driver gets credentials, and an address on loopback.
"""

import datetime
import json
import os
import shutil
import socket
import subprocess
import sys
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass, field
from pathlib import Path

import numpy as np
import pytest
import s3
from click.testing import CliRunner
from cryptography.hazmat.primitives.asymmetric import ec
from waiting import wait_for

import fabric_fl as fl
from fabric_fl.blobs import BlobStore
from fabric_fl.cli import main
from fabric_fl.learning import describe_mlp
from hlf.authority import CertificateAuthority, subject_name
from hlf.certificates import certificate_pem, private_key_pem
from hlf.osutil.ports import is_free

pytestmark = pytest.mark.release

KEY = "bWFkZSB1cA=="  # "made up"
S3_KEYS = {"key": "north", "secret": "made-up"}


@dataclass
class Named:
    """A store's URL and options, and what it needs in the environment."""

    url: str
    options: dict
    variables: dict = field(default_factory=dict)


@pytest.fixture(scope="module")
def north():
    """An organisation whose task has ended."""
    random = np.random.default_rng(0)
    data = {name: (random.normal(size=(20, 2)), random.integers(0, 2, 20)) for name in ("North", "South")}
    with fl.local_network(list(data)) as network:
        network["North"].create_task("tiny", describe_mlp([2, 1]), rounds=2)
        network.train("tiny", data)
        yield network["North"]


@pytest.fixture(autouse=True)
def _nothing_from_this_machine(monkeypatch):
    for name in [name for name in os.environ if name.startswith(("AWS_", "AZURE_")) or "proxy" in name.lower()]:
        monkeypatch.delenv(name)
    s3.prepare(monkeypatch)


@contextmanager
def running(*command, **options):
    """Start a server whose last argument is a port, and yield that port."""
    with socket.create_server(("127.0.0.1", 0)) as probe:
        port = probe.getsockname()[1]
    with subprocess.Popen([*command, str(port)], stdout=subprocess.DEVNULL, **options) as server:
        try:
            wait_for(lambda: not is_free("127.0.0.1", port), 120)
            yield port
        finally:
            server.kill()


def check(north, folder, own, partner, make_public, monkeypatch):
    """Move North's blobs to `own`, and copy them to `partner`. Then run the commands, as on others' channel."""
    profile = Path(shutil.copytree(north.profile, folder / "north"))
    settings = json.loads((profile / "participant.json").read_text())
    blobs = {file.name: file.read_bytes() for file in (Path(north.profile) / settings["store"]).glob("[0-9a-f]" * 64)}
    for name, value in own.variables.items():
        monkeypatch.setenv(name, value)
    stores = [BlobStore(each.url, **each.options) for each in (own, partner)]
    for store in stores:
        for blob in blobs.values():
            store.put(blob)

    def command(*words, partner=partner):
        options = {"Org1MSP": own.options, "Org2MSP": partner.options}
        changed = {"store": own.url, "stores": {"Org2MSP": partner.url}, "store_options": options}
        (profile / "participant.json").write_text(json.dumps(settings | changed))
        return CliRunner().invoke(main, [*words, "--profile", str(profile)]).output

    closed = command("doctor")
    assert "cannot be" not in closed
    assert "anyone who reaches" not in closed
    make_public()
    assert "Close the bucket to the public." in command("doctor")

    assert "your store is also that of Org2MSP" in command("store", "free", "tiny", "--yes", partner=own)
    assert all(map(stores[0].has, blobs))
    assert "Freed " in command("store", "free", "tiny", "--yes")
    assert not all(map(stores[0].has, blobs))
    assert all(map(stores[1].has, blobs))


@pytest.fixture(scope="module")
def s3_servers():
    command = [sys.executable, "-m", "moto.server", "-H", "127.0.0.1", "-p"]
    with ExitStack() as stack:
        ports = [stack.enter_context(running(*command, stderr=subprocess.DEVNULL)) for _ in range(2)]
        yield [f"http://127.0.0.1:{port}" for port in ports]


@pytest.mark.parametrize("way", ["endpoint-url", "client-kwargs", "profile", "environment"])
def test_s3(north, s3_servers, way, tmp_path, monkeypatch):
    import s3fs

    url, config = f"s3://{way}/blobs", tmp_path / "config"
    section = "[profile p{}]\nendpoint_url = {}\naws_access_key_id = north\naws_secret_access_key = made-up\n"
    config.write_text("".join(section.format(number, server) for number, server in enumerate(s3_servers)))
    variables = {"AWS_ENDPOINT_URL": s3_servers[0], "AWS_ACCESS_KEY_ID": "north", "AWS_SECRET_ACCESS_KEY": "made-up"}
    explicit = [Named(url, {"endpoint_url": server, **S3_KEYS}) for server in s3_servers]
    own, partner = {
        "endpoint-url": explicit,
        "client-kwargs": [Named(url, {"client_kwargs": {"endpoint_url": each}, **S3_KEYS}) for each in s3_servers],
        "profile": [Named(url, {"profile": name}, {"AWS_CONFIG_FILE": str(config)}) for name in ("p0", "p1")],
        "environment": [Named(url, {}, variables), explicit[1]],
    }[way]
    administrators = [s3fs.S3FileSystem(skip_instance_cache=True, **each.options) for each in explicit]
    for administrator in administrators:
        administrator.call_s3("create_bucket", Bucket=way)
    rule = {"Effect": "Allow", "Principal": "*", "Action": "s3:GetObject", "Resource": f"arn:aws:s3:::{way}/*"}

    def make_public():
        policy = json.dumps({"Version": "2012-10-17", "Statement": [rule]})
        administrators[0].call_s3("put_bucket_policy", Bucket=way, Policy=policy)

    check(north, tmp_path, own, partner, make_public, monkeypatch)


@pytest.fixture(scope="module")
def azurite(tmp_path_factory):
    """The host of a server with the accounts `north` and `south`, and the file of its TLS root."""
    pytest.importorskip("adlfs")
    if not (program := shutil.which("azurite-blob")):
        pytest.skip("azurite-blob is not on PATH")
    folder = tmp_path_factory.mktemp("azurite")
    authority, key = CertificateAuthority.create("ca", "azurite"), ec.generate_private_key(ec.SECP256R1())
    certificate = authority.issue(key.public_key(), subject_name("server", ()), hosts=("127.0.0.1",), tls=True)
    (folder / "root.pem").write_bytes(authority.certificate_pem)
    (folder / "cert.pem").write_bytes(certificate_pem(certificate))
    (folder / "key.pem").write_bytes(private_key_pem(key))
    options = "--disableTelemetry --inMemoryPersistence --skipApiVersionCheck --cert cert.pem --key key.pem"
    variables = {"PATH": os.environ["PATH"], "AZURITE_ACCOUNTS": f"north:{KEY};south:{KEY}"}
    with running(program, *options.split(), "--blobHost", "127.0.0.1", "--blobPort", cwd=folder, env=variables) as port:
        yield f"127.0.0.1:{port}", folder / "root.pem"


@pytest.mark.parametrize("way", ["connection-string", "account-key", "sas-token", "abfss", "environment"])
def test_azure(north, azurite, way, tmp_path, monkeypatch):
    import aiohttp.connector
    from azure.storage.blob import BlobServiceClient, generate_container_sas

    host, root = azurite
    aiohttp.connector._SSL_CONTEXT_VERIFIED.load_verify_locations(root)  # It has read SSL_CERT_FILE on import.
    accounts, url = ("north", "south"), f"az://{way}/blobs"
    strings = {name: f"AccountName={name};AccountKey={KEY};BlobEndpoint=https://{host}/{name}" for name in accounts}
    expiry = datetime.datetime.now(datetime.UTC) + datetime.timedelta(hours=1)

    def named(account, way):
        at = {"account_host": f"{host}/{account}"}
        token = generate_container_sas(account, url.split("/")[2], KEY, permission="rcwd", expiry=expiry)
        return {
            "connection-string": Named(url, {"connection_string": strings[account]}),
            "account-key": Named(url, {"account_name": account, "account_key": KEY, **at}),
            "sas-token": Named(url, {"account_name": account, "sas_token": token, **at}),
            "abfss": Named(f"abfss://abfss@{account}.dfs.core.windows.net/blobs", {"account_key": KEY, **at}),
            "environment": Named(url, {}, {"AZURE_STORAGE_CONNECTION_STRING": strings[account]}),
        }[way]

    containers = [
        BlobServiceClient.from_connection_string(text, connection_verify=str(root)).create_container(way)
        for text in strings.values()
    ]
    own, partner = named("north", way), named("south", "sas-token" if way == "environment" else way)

    check(north, tmp_path, own, partner, lambda: containers[0].set_container_access_policy({}, "blob"), monkeypatch)


@pytest.mark.parametrize(
    ("variables", "options", "server"),
    [
        ({"CONNECTION_STRING": f"AccountName=north;AccountKey={KEY}"}, {"anon": True}, "south.blob.core.windows.net"),
        ({"CONNECTION_STRING": "BlobEndpoint=http://127.0.0.1:1/south;SharedAccessSignature=sig=a"}, {}, "127.0.0.1:1"),
        ({"ACCOUNT_KEY": KEY}, {"sas_token": "sig=theirs"}, "south.blob.core.windows.net"),
    ],
)
def test_the_environment_counts_only_for_the_same_azure_account(variables, options, server, monkeypatch):
    """Only the driver's choice is read: no request is sent."""
    pytest.importorskip("adlfs")
    for name, value in variables.items():
        monkeypatch.setenv(f"AZURE_STORAGE_{name}", value)

    bucket = BlobStore("az://fl/blobs", account_name="south", **options).bucket

    assert bucket.public_url("").split("/")[2] == server
    assert bucket._place[0].account_key is None
