"""Errors of the web interface for authenticated users, each with a code and a remedy."""

import threading

import pytest
from contract.contract_scenario import ORG1, ORG2, ORG3, TASK, Scenario
from mirrored import RecordedLedger
from served_pages import ServedPages
from waiting import wait_for

from fabric_fl.cli import web as coordinator
from fabric_fl.errors import FabricFLError
from fabric_fl.reporting.verdict import RecomputedRound
from fabric_fl.web.auth.login_client import LoginError, log_in
from fabric_fl.web.views.audit import Recomputations
from fl_chaincode.caller import ROLES_ATTRIBUTE
from hlf.devnet.identity import Organization
from hlf.osutil.ports import free_ports


class RecordedScenario(Scenario):
    """A played task whose blocks are kept."""

    LEDGER = RecordedLedger


@pytest.fixture(scope="module")
def pages(tmp_path_factory):
    """The page of an organisation that signs, read by its auditor."""
    scenario = RecordedScenario()
    scenario.create()
    auditor = Organization.create("org1", ORG1, client_attributes={ROLES_ATTRIBUTE: "auditor"})
    with ServedPages(scenario.ledger, tmp_path_factory.mktemp("pages"), auditor, signs=True) as served:
        yield served


def test_an_auditor_creates_no_task(pages):
    form = f"template={TASK}&id=second&trainers={ORG1}&trainers={ORG2}&validators={ORG1}&validators={ORG3}"
    session = pages.log_in().token

    assert "Create it as" not in pages.get(f"/tasks/new?{form}", Cookie=pages.cookie(session)).text
    refused = pages.post("/tasks", form, Authorization=f"Bearer {session}")
    assert (refused.status, "FL-PAGE-ROLE" in refused.text) == (403, True)


@pytest.mark.parametrize(("path", "number"), [(f"/tasks/{TASK}/proof", "99"), ("/tasks/none/proof", "")])
def test_recomputation_of_an_unknown_task_or_round_is_a_404(pages, path, number):
    assert pages.post(path, f"number={number}").status == 404


def test_a_recomputed_round_that_differs_is_shown_with_its_remarks(pages, monkeypatch):
    differing = RecomputedRound(1, "a" * 64, "b" * 64, "differs", ("another model", "another payment"))
    monkeypatch.setattr(pages.acting, "recompute", lambda task, number: [differing])
    path = f"/tasks/{TASK}/proof"

    assert pages.post(path).status == 303
    wait_for(lambda: "<progress" not in pages.get(path).text, 60)

    assert "another model; another payment" in pages.get(path).text


def test_there_is_no_audit_file_of_an_unknown_task(pages):
    assert pages.get("/tasks/none/audit").status == 404


def test_api_errors_point_to_the_openapi_description(pages):
    for path, status, code in (("/nothing", 404, "FL-API-PATH"), ("/events?after=yesterday", 422, "FL-API-REQUEST")):
        answer = pages.get(f"/api/v1{path}")
        assert (answer.status, answer.json["code"]) == (status, code)
        assert "openapi.json" in answer.json["remedy"]


class Slow:
    """An organisation that recomputes until it is told to end."""

    def __init__(self) -> None:
        self.ended = threading.Event()

    def recompute(self, task: str, number: int | None):
        self.ended.wait(60)
        yield RecomputedRound(1, "a", "a", "identical", ())


def test_one_task_is_recomputed_at_a_time():
    organisation, changed = Slow(), threading.Event()
    recomputations = Recomputations(organisation, changed.set)
    recomputations.start("first", None, 1)
    recomputations.start("first", None, 1)  # who asks again looks at the same

    with pytest.raises(FabricFLError, match="FL-PROOF-BUSY: first is being recomputed"):
        recomputations.start("second", None, 1)
    organisation.ended.set()
    assert changed.wait(60)


def test_login_to_an_invalid_or_unreachable_address_fails_with_a_remedy(pages):
    (port,) = free_ports(1)
    for address in ("fl.hospital.example", f"http://127.0.0.1:{port}"):
        with pytest.raises(LoginError) as refused:
            log_in(address, pages.organisation.client)
        assert refused.value.remedy


def test_without_the_extra_the_command_says_how_to_install_it(monkeypatch):
    monkeypatch.setattr(coordinator, "_EXTRA", ("no_such_package",))

    with pytest.raises(FabricFLError, match="FL-COORDINATOR-EXTRA") as refused:
        coordinator._require_web_packages()
    assert "web" in refused.value.remedy
