"""The web interface behind nginx, which runs as another user of the same machine."""

import grp
import http.client
import json
import os
import pwd
import re
import shutil
import socket
import ssl
import subprocess
import time
from contextlib import closing, contextmanager
from pathlib import Path
from urllib.parse import quote, unquote, urlencode

import pytest
from authenticator import SoftPasskey
from committedstudy import commit, study
from scenes import RecordedScenario
from served_pages import ATTRIBUTES, ServedPages
from waiting import wait_for

from fabric_fl.blobs import BlobStore
from fabric_fl.web.auth.login_client import log_in
from fabric_fl.web.auth.middleware import cookie_name
from fabric_fl.workspace.folder import Workspace
from fabric_fl.workspace.table_store import TableStore
from hlf.devnet.identity import Organization
from hlf.osutil.ports import free_ports, is_free

NGINX = shutil.which("nginx", path=f"{os.environ['PATH']}:/usr/sbin")
ORG1 = Organization.create("org1", "Org1MSP", client_attributes=ATTRIBUTES)
CONFIGURATION = """
daemon off; user nobody {group}; worker_processes 1; pid nginx.pid; error_log error.log warn;
events {{}}
http {{
    access_log off;
    client_body_temp_path body; proxy_temp_path proxy; fastcgi_temp_path fastcgi; uwsgi_temp_path uwsgi;
    scgi_temp_path scgi;
    server {{
        listen 127.0.0.1:{port} ssl sndbuf=16k; ssl_certificate tls.crt; ssl_certificate_key tls.key;
        {settings}
}}
"""
MANUAL = (Path(__file__).parents[2] / "docs/operate/web-interface.md").read_text()
SETTINGS = re.search(r"ssl_certificate_key .*?;(.*?)```", MANUAL, re.DOTALL)[1]

pytestmark = [
    pytest.mark.skipif(NGINX is None, reason="nginx is not installed"),
    pytest.mark.skipif(os.geteuid() != 0, reason="only root starts nginx as another user"),
]


class Proxy:
    """nginx with the manual's settings: it adds no header, and names the page by the address that it forwards to."""

    def __init__(self, folder, port, url):
        self.port = port
        self.log = folder / "error.log"
        (folder / "tls.crt").write_bytes(ORG1.tls.certificate_pem)
        (folder / "tls.key").write_bytes(ORG1.tls.private_key_pem)
        self.authority = folder / "ca.pem"
        self.authority.write_bytes(ORG1.tls_ca.certificate_pem)
        group = grp.getgrgid(pwd.getpwnam("nobody").pw_gid).gr_name
        settings = SETTINGS.replace("http://127.0.0.1:8686", url)
        (folder / "nginx.conf").write_text(CONFIGURATION.format(group=group, port=port, settings=settings))
        self._process = subprocess.Popen([NGINX, "-p", folder, "-c", "nginx.conf", "-e", "stderr"])

    def __enter__(self):
        wait_for(lambda: not is_free("127.0.0.1", self.port))
        return self

    def __exit__(self, *_):
        self._process.terminate()
        self._process.wait(60)

    @contextmanager
    def answer(self, method, path, body, headers):
        context = ssl.create_default_context(cafile=self.authority)
        connection = http.client.HTTPSConnection("localhost", self.port, timeout=60, context=context)
        with closing(connection):
            connection.connect()
            connection.sock.setsockopt(socket.SOL_SOCKET, socket.SO_RCVBUF, 65536)  # as on a slow line
            connection.request(method, path, body, headers)
            with connection.getresponse() as answer:
                yield answer

    def ask(self, path, table=None, **headers):
        """Return an answer's status and its first line."""
        with self.answer("GET" if table is None else "PUT", path, table, headers) as answer:
            return answer.status, answer.readline()


def test_requests_through_an_unconfigured_proxy_are_forbidden(tmp_path):
    (port,) = free_ports(1)
    with ServedPages(None, tmp_path, ORG1) as pages, Proxy(tmp_path, port, pages.url) as proxy:
        assert pages.get("/tasks").status == 200
        assert [proxy.ask(path)[0] for path in ("/", "/tasks", "/api/v1/tasks", "/metrics")] == [403] * 4


def test_people_log_in_through_a_proxy_and_events_come_at_once(tmp_path):
    (port,) = free_ports(1)
    with (
        ServedPages(None, tmp_path, ORG1, public_host=f"localhost:{port}") as pages,
        Proxy(tmp_path, port, pages.url) as proxy,
    ):
        assert proxy.ask("/tasks")[0] == pages.get("/tasks").status == 401
        login = log_in(f"https://localhost:{port}", ORG1.client, proxy.authority)
        assert login.link.startswith(f"https://localhost:{port}/login#ticket=")
        cookie = f"{cookie_name('Org1MSP', pages.listening.rules)}={login.token}"
        assert cookie.startswith("__Host-")
        assert proxy.ask("/tasks", Cookie=cookie)[0] == 200
        assert proxy.ask("/changes", Cookie=cookie) == (200, b"event: changed\n")
        assert proxy.ask("/api/v1/events", Cookie=cookie) == (200, b"id: 0-999999999\n")


def test_a_colleague_makes_a_passkey_and_logs_in_with_it_through_the_proxy(tmp_path):
    (port,) = free_ports(1)
    origin = f"https://localhost:{port}"
    device, form = SoftPasskey(origin), {"Content-Type": "application/x-www-form-urlencoded", "Origin": origin}

    def challenge():
        with proxy.answer("POST", "/login/challenge", "", form) as answer:
            return json.load(answer)["challenge"].encode()

    def enter(path, **fields):
        with proxy.answer("POST", path, urlencode(fields), form) as answer:
            return answer.status, answer.headers.get("Set-Cookie", "")

    with (
        ServedPages(None, tmp_path, ORG1, public_host=f"localhost:{port}", desk=Workspace(tmp_path)) as pages,
        Proxy(tmp_path, port, pages.url) as proxy,
    ):
        _, word = pages.people.users.invite("Anna", ["reader"], "Eve")
        assert enter("/login/invited", passkey=device.make(challenge()), word=word)[0] == 303
        assert enter("/login/passkey", passkey=device.sign(challenge(), origin=f"http://localhost:{port}"))[1] == ""
        status, cookie = enter("/login/passkey", passkey=device.sign(challenge()))

        assert (status, cookie[:7]) == (303, "__Host-")
        assert proxy.ask("/tasks", Cookie=cookie.partition(";")[0])[0] == 200


def test_a_large_table_arrives_through_the_documented_proxy(tmp_path):
    (port,), desk = free_ports(1), Workspace(tmp_path)
    with (
        ServedPages(None, tmp_path, ORG1, public_host=f"localhost:{port}", desk=desk) as pages,
        Proxy(tmp_path, port, pages.url) as proxy,
    ):
        token = log_in(f"https://localhost:{port}", ORG1.client, proxy.authority).token
        assert proxy.ask("/files?name=ward.csv", b"1,2\n" * 1_000_000, Authorization=f"Bearer {token}")[0] == 201

    assert [file.size for file in TableStore(desk).all()] == [4_000_000]


def test_predictions_pass_the_proxy_without_a_copy_on_its_disk_whatever_their_name(tmp_path):
    (port,), scenario = free_ports(1), RecordedScenario()
    commit(scenario.ledger, BlobStore(tmp_path / "store"), "risk", *study("logistic", columns=["age", "stage"]))
    table = b"age,stage,note\n" + b"".join(b"71,III,%d%s\n" % (number, b"x" * 1000) for number in range(1000))
    with (
        ServedPages(
            scenario.ledger, tmp_path, ORG1, public_host=f"localhost:{port}", desk=Workspace(tmp_path)
        ) as pages,
        Proxy(tmp_path, port, pages.url) as proxy,
    ):
        login = {"Authorization": f"Bearer {log_in(f'https://localhost:{port}', ORG1.client, proxy.authority).token}"}
        added = json.loads(proxy.ask(f"/files?name={quote('患者' * 95)}.csv", table, **login)[1])
        form = login | {"Content-Type": "application/x-www-form-urlencoded"}
        with proxy.answer("POST", "/tasks/risk/predictions", f"file={added['id']}", form) as answer:
            time.sleep(0.5)  # A proxy that buffers takes the whole response meanwhile.
            assert answer.status == 200
            assert answer.read().count(b"\n") == 1001

    assert unquote(answer.headers["Content-Disposition"]).endswith("''" + "患者" * 33 + "-predictions.csv")
    assert proxy.log.read_text() == ""  # nginx warns of each temporary file.
