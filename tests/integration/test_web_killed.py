"""Web servers are stateless: they can be killed, lose their ledger mirror and run side by side."""

import contextlib
import http.client
import re
import signal
import threading
import urllib.error
import urllib.parse
import urllib.request

import pytest
from agreeing import Agreeing
from coordinator_command import serving
from organisations import patients, task_specification
from waiting import wait_for

from fabric_fl.learning import NumpyTrainer
from fabric_fl.ledger.mirror import Mirror
from fabric_fl.testing import Network
from fabric_fl.web.auth.login_client import log_in
from hlf.profile import ConnectionProfile

PAGES = ("/", "/training", "/tasks/second", "/tasks/second/rounds/2", "/tasks/second/pay", "/participants", "/tokens")


@pytest.fixture(scope="module")
def participants(tmp_path_factory):
    """Two organisations and a task that serves as a template."""
    with Network(2, command=None) as network:
        people = [
            Agreeing.connect(network.organization(name), trainer=NumpyTrainer(patients(index), patients(index + 9)))
            for index, name in enumerate(network.names)
        ]
        people[0].ledger.init_consortium()
        for number, person in enumerate(people, start=1):
            person.register(f"Hospital {number}")
        everybody = {"trainers": list(network.msp_ids), "validators": list(network.msp_ids), "q": 2}
        spec = task_specification(
            tmp_path_factory.mktemp("model"), people[0]._member.store, id="first", budget=0, **everybody
        )
        people[0].ledger.create_task(spec)
        yield network.organization("org1"), people
        for person in people:
            person.close()


def read(url: str, path: str) -> str:
    """Return a page without its process's change counter. Ask again while the server says that it builds its copy."""

    def page() -> str:
        try:
            with urllib.request.urlopen(url + path, timeout=60) as answer:
                return answer.read().decode()
        except urllib.error.HTTPError as error:
            with error:
                if error.code != 503:
                    raise
            return ""

    return re.sub(r"seen=\d+", "", wait_for(page))


def create(url: str, token: str) -> str:
    """Have the organisation create the task; return where the page leads then."""
    everybody = ["Org1MSP", "Org2MSP"]
    form = {"template": "first", "id": "second", "trainers": everybody, "validators": everybody}
    request = urllib.request.Request(f"{url}/tasks", urllib.parse.urlencode(form, doseq=True).encode())
    request.add_header("Authorization", f"Bearer {token}")
    with urllib.request.urlopen(request, timeout=60) as answer:
        return urllib.parse.urlsplit(answer.url).path


def attempt(url: str, token: str) -> None:
    """Ask a page that may be killed before it answers."""
    with contextlib.suppress(OSError, http.client.HTTPException):
        create(url, token)


def test_an_interrupted_server_ends_without_an_error(participants):
    with serving(participants[0], "--sign") as (server, url):
        read(url, "/")

        server.send_signal(signal.SIGINT)

        assert server.wait(60) == 0


def test_a_server_completes_an_abandoned_copy_although_no_new_block_comes(participants):
    profile, _ = participants
    with serving(profile) as (_, url):
        read(url, "/api/v1/tasks/first")

        Mirror.of(profile).empty()

        assert '"first"' in read(url, "/api/v1/tasks/first")


def test_a_task_continues_while_web_servers_are_killed_and_lose_their_mirror(participants):
    profile, people = participants
    copy = Mirror(profile / "coordinator" / "ledger.sqlite")
    with serving(profile, "--sign") as (first, one), serving(profile, "--sign") as (_, other):
        token = log_in(one, ConnectionProfile.load(profile).identity).token
        asked = threading.Thread(target=attempt, args=(one, token))
        asked.start()
        wait_for(lambda: "second" in read(other, "/training"), 120)
        first.kill()  # while somebody waits for its answer, or just after
        asked.join(60)
        assert create(other, token) == "/tasks/second"

        running = [threading.Thread(target=each.run, args=("second",), daemon=True) for each in people]
        for thread in running:
            thread.start()
        wait_for(lambda: "Round 2" in read(other, "/tasks/second"), 60)
        copy.delete()
        for thread in running:
            thread.join(60)

        with serving(profile, "--sign") as (_, again):
            wait_for(lambda: "finished" in read(again, "/tasks/second"), 120)
            wait_for(lambda: all(read(again, path) == read(other, path) for path in PAGES), 120)
    with copy.reading() as reading:
        calls = reading.rows("SELECT count(*) FROM call WHERE function = 'tasks:Create' AND task = 'second'")
    assert calls == [(1,)]
