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
    session = SimpleNamespace(ledger=None, store=None, reader=None, msp_id="Org1MSP")
    coordinator = web_backend.ConnectedOrganisation(session, "fl", signs=True)
    coordinator._create_when_counted(SimpleNamespace(spec={"id": "stroke"}))
    assert created == ["ready"]
