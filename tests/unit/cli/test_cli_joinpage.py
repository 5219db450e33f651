"""The page of an organisation that has an invitation and no network yet."""

from __future__ import annotations

import http.client
import threading
import urllib.parse
from pathlib import Path

import pytest
from committedstudy import patients, study
from pilot import Pilot
from specifications import specification
from waiting import wait_for

from fabric_fl.aggregation import ModelBlob, Tensors
from fabric_fl.cli.support.joinpage import FolderJoining
from fabric_fl.learning.models.model_file import SavedModel
from fabric_fl.ledger.memory import MemoryLedger
from fabric_fl.network.membership.invitation import Invitation, Request
from fabric_fl.network.membership.joining import Newcomer
from fabric_fl.web.server import listen, server
from fabric_fl.web.views.onboarding import create_join_app
from fl_chaincode.records import Task
from hlf.devnet.identity import Organization

WORD = "a-word-that-nobody-guesses"
MEMBER = Organization.create("org1", "Org1MSP")


@pytest.fixture
def invitation(tmp_path, monkeypatch) -> Invitation:
    """One of a pilot, with a model of diabetes to try."""
    chain = MemoryLedger(("Org1MSP", "Org2MSP", "Org3MSP"))
    client = chain.client("Org1MSP")
    client.init_consortium()
    for msp_id in ("Org1MSP", "Org2MSP", "Org3MSP"):
        chain.client(msp_id).register("St Mary")
    made, numbers = study("logistic", columns=["age", "stage"])
    spec = specification(id="diabetes", data=made.terms.to_text())
    spec["model"] |= {"kind": made.kind, "architecture": made.architecture, "loss": "none"}
    task = client.create_task(spec)
    model = SavedModel(Task.from_json(task.to_json()), 1, ModelBlob(Tensors.in_order([("sums", numbers)])))
    return Pilot(tmp_path, monkeypatch).members(MEMBER, client).invite("St. Lukas", "Anna", model=model.to_bytes())


@pytest.fixture
def ask(tmp_path, monkeypatch):
    """Send requests to the page; return status, place and text."""
    folder = tmp_path / "guest"
    folder.mkdir()
    agreed = threading.Event()
    monkeypatch.setattr(Newcomer, "wait", lambda *_: agreed.wait(60))
    monkeypatch.setattr(Newcomer, "begin", lambda self, request: self.profile(request))
    listening = listen("127.0.0.1", 0)
    serving = server(create_join_app(FolderJoining(folder, folder / ".network"), WORD), listening)
    thread = threading.Thread(target=serving.run, args=([listening.socket],), daemon=True)
    thread.start()

    def send(method: str, path: str = "", body: bytes | str | None = None) -> tuple[int, str]:
        connection = http.client.HTTPConnection("127.0.0.1", listening.socket.getsockname()[1], timeout=60)
        try:
            connection.request(method, f"/join/{WORD}{path}", body)
            answer = connection.getresponse()
            assert answer.status == 404 or answer.headers["Cache-Control"] == "no-store"
            return answer.status, answer.read().decode()
        finally:
            connection.close()

    send.agreed = agreed
    yield send
    agreed.set()
    serving.should_exit = True
    thread.join(60)


def test_newcomer_tries_the_model_requests_to_join_and_becomes_a_member(
    ask, invitation: Invitation, tmp_path: Path
) -> None:
    assert "Open your invitation" in ask("GET")[1]
    status, said = ask("POST", "/invitation", urllib.parse.urlencode({"content": "holiday photo"}))
    assert (status, "incomplete, or has been changed" in said) == (422, True)
    assert ask("POST", "/invitation", urllib.parse.urlencode({"content": invitation.to_bytes().decode()}))[0] == 303
    assert "St Mary invites St. Lukas" in ask("GET")[1]

    said = ask("PUT", "/try?name=ours.csv", patients(9).to_csv(index=False).encode())[1]
    assert said.startswith("Of 100 pairs of your records the model ranks ")
    assert said.endswith("Nothing has been sent.")

    assert ask("POST", "/ask", urllib.parse.urlencode({"name": "St. Lukas", "contact": "Eva"}))[0] == 303
    wait_for(lambda: "Send one file back" in ask("GET")[1])
    request = Request.from_text(ask("GET", "/request.fl")[1])
    assert (request.name, request.contact, request.invitation) == ("St. Lukas", "Eva", invitation.digest)
    assert " · ".join(request.words) in ask("GET")[1]

    ask.agreed.set()
    wait_for(lambda: "You are a member" in ask("GET")[1])


def test_join_page_is_not_found_without_its_secret_link(ask) -> None:
    assert ask("GET", "x")[0] == 404
