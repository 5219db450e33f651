"""The web interface's backend creates a task automatically once its initial counts are complete."""

from types import SimpleNamespace

from fabric_fl.blobs import StoreWaitError
from fabric_fl.cli.support import web_backend


def test_a_task_is_created_once_its_data_is_counted_although_the_store_was_away(monkeypatch):
    answers = iter([None, StoreWaitError("s3://fl is throttling requests"), "ready"])
    created = []

    def count_data(*_):
        answer = next(answers)
        if isinstance(answer, Exception):
            raise answer
        return answer

    monkeypatch.setattr(web_backend, "count_data", count_data)
    monkeypatch.setattr(web_backend, "create_task", lambda *arguments: created.append(arguments[-1]))
    monkeypatch.setattr("time.sleep", lambda _seconds: None)
    monkeypatch.setattr(web_backend, "_POLL_S", 0)
    session = SimpleNamespace(ledger=None, store=None, reader=None, msp_id="Org1MSP")
    coordinator = web_backend.ConnectedOrganisation(session, "fl", signs=True)
    coordinator._create_when_counted(SimpleNamespace(spec={"id": "stroke"}))
    assert created == ["ready"]


def test_a_closed_backend_stops_asking_for_counts(monkeypatch):
    coordinator = web_backend.ConnectedOrganisation(
        SimpleNamespace(ledger=None, store=None, reader=None), "fl", signs=True
    )
    polls = [coordinator.close, lambda: None]
    monkeypatch.setattr(web_backend, "count_data", lambda *_: polls.pop()())
    monkeypatch.setattr(web_backend, "_POLL_S", 0)

    coordinator._create_when_counted(SimpleNamespace(spec={"id": "stroke"}))

    assert polls == []
