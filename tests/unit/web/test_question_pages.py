"""The list of questions, and a question's page in each of its states."""

import html
import io
import re
import zipfile
from dataclasses import replace
from types import SimpleNamespace

import pytest
from answers import ANSWERED, Questions, computed, plan, questions
from committedstudy import commit, study
from contract.contract_scenario import ORG1, ORG2
from served_pages import ATTRIBUTES, ServedPages
from visitors import Visitor

from fabric_fl.analyses.computation import too_few_records_error
from fabric_fl.analyses.text.related_tasks import context_of
from fabric_fl.blobs import BlobStore
from fabric_fl.errors import FabricFLError
from fabric_fl.ledger import FLLedger
from fabric_fl.web.results import Results
from fabric_fl.web.view_context import View
from fabric_fl.web.views.questions import questions_page
from fabric_fl.web.views.tasks import question_page
from fabric_fl.workspace.folder import Workspace
from fl_chaincode.caller import Caller
from hlf.devnet.identity import Organization


@pytest.fixture(scope="module")
def scene(tmp_path_factory):
    folder = tmp_path_factory.mktemp("pages")
    store = BlobStore(folder / "store")
    scenario = questions(store)
    scenario.ask("foreign", plan("Is it ours to correct?", "Myeloma", replaces="associated"), by=ORG2, joined=())
    commit(scenario.ledger, store, "old-ratios", *study("logistic", first=True, columns=["age", "stage"]))
    commit(scenario.ledger, store, "old-curves", *study("survival", first=True, time="days"))
    commit(scenario.ledger, store, "summary", *study("summary"))
    commit(scenario.ledger, store, "trees", *study("trees", trees=2, depth=2))
    organisation = Organization.create("org1", ORG1, client_attributes=ATTRIBUTES)
    with ServedPages(scenario.ledger, folder, organisation, signs=True, desk=Workspace(folder)) as served:
        yield served, Visitor(served, served.log_in().token)


def text(answer):
    assert answer.status == 200, answer.text
    return " ".join(html.unescape(re.sub(r"<[^>]+>", " ", answer.text.partition("<main")[2])).split())


def h1(answer):
    return html.unescape(re.search(r"<h1[^>]*>(.*?)</h1>", answer.text, re.DOTALL)[1])


def test_each_question_is_in_exactly_one_group(scene):
    pages, doctor = scene
    groups = re.split(r"Waiting for you|Under way|>Answered <|No longer valid", doctor.get("/tasks").text)[1:]
    names = [set(re.findall(r'<div>\s*<a href="/tasks/([\w-]+)"', group)) for group in groups]

    assert names[0] == {"yours", "declined", "foreign"}
    assert names[1] == {"sent", "later"}
    assert names[2] >= {"trial", "yes-or-no", "associated", "prediction", "no-difference"}
    assert names[3] == {"replaced", "withdrawn", "lapsed"}
    assert sum(map(len, names)) == pages.get("/api/v1/questions").json["total"]
    assert "Waiting for you" not in pages.get("/tasks").text


def test_the_list_is_searched_and_paged_without_a_script(scene, monkeypatch):
    pages, _ = scene
    assert [each["question"]["name"] for each in pages.get("/api/v1/questions?find=WILMS").json["answered"]] == [
        "prediction"
    ]
    assert "No question has these words." in text(pages.get("/tasks?find=gout"))

    monkeypatch.setattr("fabric_fl.web.views.questions._PAGE", 5)
    listed, query = [], ""
    while query is not None:
        page = pages.get(f"/api/v1/questions{query}").json
        listed += [each["question"]["name"] for group in ("under_way", "answered", "invalid") for each in page[group]]
        query = page["older"] and f"?before={page['older']}"
    assert len(listed) == len(set(listed)) == page["total"]


@pytest.mark.parametrize(
    ("name", "picture"),
    [
        *{"trial": "curves", "yes-or-no": "dots", "associated": "forest", "prediction": "calculator"}.items(),
        *{"old-ratios": "forest", "old-curves": "curves", "summary": "table", "trees": "bars"}.items(),
    ],
)
def test_list_page_report_and_api_have_the_same_sentence(scene, name, picture):
    pages, _ = scene
    page, sentence = pages.get(f"/api/v1/questions/{name}").json, h1(pages.get(f"/tasks/{name}"))

    assert (page["headline"]["sentence"], page["pictures"]["main"]) == (sentence, picture)
    assert sentence in text(pages.get("/tasks"))
    assert sentence in text(pages.get(f"/tasks/{name}/report"))


def test_the_pictures_have_the_numbers_of_the_sentence(scene):
    pages, _ = scene
    trial, often = (pages.get(f"/api/v1/questions/{name}").json for name in ("trial", "yes-or-no"))

    for line in trial["pictures"]["curves"]["lines"]:
        assert re.search(rf"{line['horizon']['text']} in [\d,]+ {line['name'].lower()}", trial["headline"]["sentence"])
    for group in often["pictures"]["dots"]["groups"]:
        assert f"{group['risk']} {group['name'].lower()}" in often["headline"]["sentence"]
    made, model = computed("yes-or-no", ANSWERED["yes-or-no"])
    assert made.report(model).flow.analysed == 1200 - 36
    assert "excluded because age was missing 1,164 records analysed" in text(pages.get("/tasks/yes-or-no"))


def test_a_replaced_result_leads_to_its_correction_and_only_its_creator_can_replace_it(scene):
    pages, _ = scene
    replaced = pages.get("/tasks/replaced")

    assert h1(replaced) == "This result has been replaced."
    assert h1(pages.get("/tasks/trial")) in text(replaced)
    assert "Do not use this result" in text(pages.get("/tasks/replaced?as-it-was"))
    assert "Riverside Hospital has replaced it with trial" in text(pages.get("/tasks/replaced/report"))
    assert "Do not use" not in text(pages.get("/tasks/associated"))


@pytest.mark.parametrize(
    ("changes", "earlier"), [({}, 0), ({"replaces": ""}, 1), ({"about": "sex"}, 1)], ids=["corrected", "new", "other"]
)
def test_a_correction_is_no_further_question_unless_it_tests_another_column(tmp_path, monkeypatch, changes, earlier):
    scenario, store = Questions(), BlobStore(tmp_path)
    commit(scenario.ledger, store, "replaced", *computed("replaced", ANSWERED["replaced"]))
    made, model = computed("trial", ANSWERED["trial"])
    terms = replace(made.terms, plan=replace(ANSWERED["trial"], **changes))
    later = SimpleNamespace(kind=made.kind, architecture=made.architecture, terms=terms)
    task = commit(scenario.ledger, store, "trial", later, model)
    ledger = FLLedger(scenario.ledger.contract(Caller(ORG1)))
    monkeypatch.setattr(FLLedger, "created_ms", lambda _, name: ["replaced", "trial"].index(name))

    assert context_of(ledger, task).earlier == earlier


@pytest.mark.parametrize(
    ("name", "sentence"),
    [
        ("sent", "Your question has been sent to two organisations."),
        ("later", "Waiting for University Clinic North."),
        ("yours", "This question is waiting for your organisation."),
        ("declined", "Lakeview Medical Centre does not take part."),
        ("lapsed", "This question has expired."),
        ("withdrawn", "This result has been withdrawn."),
    ],
)
def test_a_question_without_a_valid_result_says_why(scene, name, sentence):
    pages, doctor = scene
    assert h1(doctor.get(f"/tasks/{name}")) == sentence
    assert pages.get(f"/api/v1/questions/{name}").json["question"]["name"] == name


def test_only_the_creator_can_withdraw_or_correct(scene):
    pages, doctor = scene
    assert 'href="/ask?replaces=trial"' in doctor.get("/tasks/trial").text
    assert "withdraw_question" not in pages.get("/tasks/trial").text + doctor.get("/tasks/yours").text
    assert "FL-TASK-SPONSOR" in doctor.send("/decide/withdraw_question", task="yours", reason="No.").text


def test_a_result_that_cannot_be_fetched_is_explained_and_the_list_tries_only_once(scene):
    pages, _ = scene
    asked = []

    def model(task, _number):
        asked.append(task.id)
        raise FabricFLError("no store has it", remedy="Try again later.")

    results = Results(SimpleNamespace(model=model, compared=lambda _: ""))
    with pages.service.snapshot() as reading:
        view = View(reading, pages.service.caller, results)
        assert {entry.result for entry in questions_page(view).answered} == {""}
        assert len(asked) == 1
        assert question_page(view, "trial").problem.endswith("no store has it. Try again later.")


def test_a_model_without_records_does_not_hide_the_other_results_of_the_list(scene):
    pages, _ = scene

    def model(task, number):
        if task.id == "trees":
            raise too_few_records_error("no records are left")
        return pages.acting.model(task, number)

    with pages.service.snapshot() as reading:
        answered = questions_page(View(reading, pages.service.caller, Results(SimpleNamespace(model=model)))).answered
    assert [entry.question.name for entry in answered if not entry.result] == ["trees"]


@pytest.mark.parametrize("page", ["calculator", "calculator.html"])
def test_the_calculator_of_a_withdrawn_result_has_a_warning(scene, page):
    pages, _ = scene

    assert "Do not use this result: Riverside Hospital has withdrawn it." in pages.get(f"/tasks/withdrawn/{page}").text
    assert "Do not use" not in pages.get(f"/tasks/prediction/{page}").text


def test_the_files_for_a_paper_come_as_one_archive(scene):
    pages, _ = scene
    with zipfile.ZipFile(io.BytesIO(pages.get("/tasks/yes-or-no/paper.zip").body)) as archive:
        assert {"yes-or-no-paper/paper.html", "yes-or-no-paper/tables.xlsx"} <= set(archive.namelist())
