"""What the pages and the API say of a played task."""

import contextlib
import csv
import dataclasses
import http.client
import io
import json
import re
from html.parser import HTMLParser
from pathlib import Path

import pytest
import python_calamine
from contract.contract_scenario import ORG1, ORG2, ORG3, TASK, Scenario
from mirrored import RecordedLedger
from scenes import RUNNING, Consortium, consortium
from served_pages import ATTRIBUTES, ServedPages
from waiting import wait_for

from fabric_fl.ledger.mirror import MirrorProgress
from fabric_fl.ledger.status import Action
from fabric_fl.reporting.actions import duty_of
from fabric_fl.web.state import ChangeNotifier
from fl_chaincode.training import open_votes, pending_actions
from hlf.devnet.identity import Organization

HOSTILE = '=cmd|"/c calc"!A1 <script>alert(1)</script> {{ 7 * 7 }}'
PATHS = (
    *("/", "/tasks", f"/tasks/{TASK}", f"/tasks/{TASK}/rounds/1", f"/tasks/{TASK}/rounds/2", f"/tasks/{TASK}/pay"),
    *("/participants", f"/participants/{ORG2}", "/todo", "/tokens"),
)


class RecordedScenario(Scenario):
    """A played task whose blocks are kept."""

    LEDGER = RecordedLedger


@pytest.fixture(scope="module")
def played():
    scenario = RecordedScenario()
    scenario.call(ORG2, "participants:Update", {"name": HOSTILE, "description": HOSTILE})
    scenario.create(budget=300)
    scores = {ORG1: 5_000, ORG2: 3_000, ORG3: -2_000}
    scenario.losses[1] = {ORG1: 250_000, ORG2: 300_000, ORG3: 350_000}
    scenario.submit_and_reveal(1)
    for who in (ORG1, ORG2):
        scenario.attest(who, 1, scores=scores)
    scenario.attest(ORG3, 1, scores=scores, wrong="by mistake")
    scenario.call(ORG1, "rounds:Commit", TASK, 1, scenario.aggregate(1))
    for who in (ORG1, ORG2):
        scenario.open(who, 1, scores)
    scenario.call(ORG1, "rounds:Settle", TASK, 1)
    scenario.submit(ORG1, 2)
    order = {"request_id": "more", "to": ORG3, "amount": 7}
    scenario.call(ORG3, "tokens:Issue", order)
    scenario.call(ORG2, "prices:Publish", {"request_id": "p", "services": {"gpu": 3}, "description": HOSTILE})
    return scenario


@pytest.fixture(scope="module")
def pages(played, tmp_path_factory):
    organisation = Organization.create("org1", ORG1, client_attributes=ATTRIBUTES)
    with ServedPages(played.ledger, tmp_path_factory.mktemp("pages"), organisation) as served:
        yield served


class Texts(HTMLParser):
    """What a reader sees, and the elements around it."""

    def __init__(self, page: str) -> None:
        super().__init__()
        self.text, self.tags = "", []
        self.feed(page)

    def handle_starttag(self, tag, attrs):
        self.tags.append((tag, dict(attrs)))

    def handle_data(self, data):
        self.text += f"{data} "


def read(pages, path: str) -> str:
    answer = pages.get(path)
    assert answer.status == 200, answer.text
    return re.sub(r"\s+", " ", Texts(answer.text).text)


def test_task_page_shows_progress_quality_and_whom_it_waits_for(pages):
    text = read(pages, f"/tasks/{TASK}")

    assert "1 of 2 models" in text
    assert re.search(rf"Waiting for an update from .*{ORG2}", text)
    assert "The global model's loss is 0.250." in text  # the lower median of what two have opened
    assert "A model is accepted when 2 of 3 validators have computed the same bytes: any two of these three" in text


def test_the_round_says_who_dissented_and_who_signed(pages):
    text = read(pages, f"/tasks/{TASK}/rounds/1")

    assert "The validators got 2 different results." in text
    assert (text.count(" the same "), text.count("outvoted another result")) == (3, 1)  # Once in the first sentence.
    assert "attestations:Submit somebody Org3MSP" in text


def test_pay_is_shown_with_its_calculation(pages):
    text = read(pages, f"/tasks/{TASK}/pay")

    assert "150 of 300 tokens were paid." in text
    assert "Round 1: 150 tokens" in text


def test_todo_page_shows_each_pending_action_with_its_command(pages):
    text = read(pages, "/todo")

    assert "Agree to 7 new tokens for Org3MSP" in text
    assert "fabric-fl tokens issue Org3MSP 7 --request-id more --profile FOLDER" in text


def test_a_participants_command_names_the_data_that_its_task_needs():
    def command(**task):
        return duty_of(Action(task["id"], 1, "updates:Submit", "now"), task).command

    arrays = {"id": "sugar", "model": {"kind": "keras"}}
    table = {"id": "sugar", "model": {"kind": "keras"}, "data": "{}"}
    counting = {"id": "sugar-data", "model": {"kind": "counts"}, "data": "{}"}
    assert command(**arrays).endswith("run sugar --data my-data.npz --holdout my-holdout.npz")
    assert command(**table) == command(**counting) == "fabric-fl participant run sugar --data FILE.csv --holdout 0.2"


def test_every_pending_action_of_the_contract_has_a_description():
    for module in (pending_actions, open_votes):
        functions = re.findall(r'"([a-z]+:[A-Z][A-Za-z]+)"', Path(module.__file__).read_text())
        assert len(functions) > 4
        for function in functions:
            about = dict.fromkeys(("absent", "validators", "q", "subject", "request_id", "to", "amount"), "x")
            duty = duty_of(Action(TASK, 1, function, "now", "suspend", about=about))
            assert not duty.what.startswith("call "), function


def test_commands_on_pages_name_the_profile_folder(played, tmp_path):
    organisation = Organization.create("org1", ORG1, client_attributes=ATTRIBUTES)
    with ServedPages(played.ledger, tmp_path, organisation, profile="/srv/our net/org1") as pages:
        assert "--request-id more --profile '/srv/our net/org1'" in read(pages, "/todo")


@pytest.mark.parametrize("path", PATHS)
def test_participant_names_are_escaped_on_every_page(pages, path):
    page = Texts(pages.get(path).text)

    assert [attributes for tag, attributes in page.tags if tag == "script" and "src" not in attributes] == []
    assert "49" not in re.sub(r"\d{3,}", "", page.text)
    if path in (f"/participants/{ORG2}", "/participants", "/tokens"):
        assert HOSTILE in page.text


def test_participant_names_are_not_formulas_in_spreadsheets(pages):
    answer = pages.get(f"/tasks/{TASK}/pay.csv")
    rows = list(csv.DictReader(io.StringIO(answer.body.decode("utf-8-sig"))))

    assert [row["name"][:2] for row in rows if row["organisation"] == ORG2] == ["'="]
    # the only vote on its update that is not its own, and 5/8 of 150 tokens
    assert (rows[0]["organisation"], rows[0]["score"], rows[0]["paid"]) == (ORG1, "0.005000", "94")

    book = python_calamine.load_workbook(io.BytesIO(pages.get(f"/tasks/{TASK}/pay.xlsx").body))
    _, *cells = book.get_sheet_by_index(0, load_merged_cells=False).to_python()
    assert [row[2] for row in cells if row[1] == ORG2] == [
        row["name"][1:] for row in rows if row["organisation"] == ORG2
    ]
    assert cells[0][3:] == [0.005, 94]


def test_the_api_answers_what_the_ledger_holds(pages, played):
    overview = pages.get("/api/v1/overview").json
    assert [(task["id"], task["round"], task["waits"][0]["what"]) for task in overview["tasks"]] == [
        (TASK, 2, "update")
    ]
    round_ = pages.get(f"/api/v1/tasks/{TASK}/rounds/1").json
    assert round_["record"] == played.round(1)
    assert {part["msp_id"]: part["agrees"] for part in round_["parts"]} == {ORG1: True, ORG2: True, ORG3: False}


def test_unknown_task_round_or_participant_is_a_404_with_a_remedy(pages):
    for path in ("/tasks/none", f"/tasks/{TASK}/rounds/9", "/participants/Org9MSP"):
        assert pages.get(path).status == 404
        answer = pages.get(f"/api/v1{path}")
        assert answer.status == 404
        assert answer.json["remedy"]


def events(pages, path: str, count: int, **headers: str) -> list[dict]:
    """Read so many events from a stream."""
    connection = http.client.HTTPConnection("127.0.0.1", pages.port, timeout=60)
    connection.request("GET", path, headers={name.replace("_", "-"): text for name, text in headers.items()})
    response, received = connection.getresponse(), []
    while len(received) < count:
        event = {}
        while line := response.readline().decode().rstrip("\n"):
            name, _, value = line.partition(": ")
            event[name] = value
        if "data" in event:
            received.append(event)
    response.close()
    connection.close()
    return received


def test_a_reader_of_events_misses_none_and_continues_where_it_stopped(pages, played):
    calls = [call for block in played.ledger.blocks for call in block.calls]

    received = events(pages, "/api/v1/events?after=0-0", len(calls))
    assert [json.loads(event["data"])["transaction"] for event in received] == [call.transaction for call in calls]
    again = events(pages, "/api/v1/events", 3, Last_Event_ID=received[-4]["id"])
    assert again == received[-3:]


def test_event_stream_reader_without_any_event_yet_resumes_without_gaps(played, tmp_path):
    organisation = Organization.create("org1", ORG1, client_attributes=ATTRIBUTES)
    whole = played.ledger.blocks
    last = max(index for index, block in enumerate(whole) if block.calls)
    played.ledger.blocks = whole[:last]
    try:
        with ServedPages(played.ledger, tmp_path, organisation) as pages:
            with contextlib.closing(http.client.HTTPConnection("127.0.0.1", pages.port, timeout=60)) as connection:
                connection.request("GET", "/api/v1/events")
                with connection.getresponse() as answer:
                    name, _, seen = answer.readline().decode().strip().partition(": ")
            played.ledger.blocks = whole
            pages.follow()  # while nobody reads

            assert name == "id"
            (event,) = events(pages, "/api/v1/events", 1, Last_Event_ID=seen)
            assert json.loads(event["data"])["transaction"] == whole[last].calls[0].transaction
    finally:
        played.ledger.blocks = whole


def test_changes_stream_notifies_an_open_page(pages):
    number = pages.service.changes.number
    assert events(pages, f"/changes?seen={number - 1}", 1)[0]["event"] == "changed"
    pages.service.changes.notify()
    assert events(pages, "/changes", 1, Last_Event_ID=str(number))[0]["id"] == str(number + 1)


def test_deleted_mirror_gives_status_503(played, tmp_path):
    organisation = Organization.create("org1", ORG1, client_attributes=ATTRIBUTES)
    with ServedPages(played.ledger, tmp_path, organisation) as pages:
        pages.service.mirror.delete()

        assert pages.get("/tasks").status == 503
        assert pages.get("/api/v1/tasks").json["code"] == "FL-COORDINATOR-COPY"


@pytest.mark.parametrize(
    "progress",
    [
        pytest.param(MirrorProgress(), id="the server has just started"),
        pytest.param(MirrorProgress(problem="the peer does not answer"), id="it has started before its peer"),
        pytest.param(MirrorProgress(height=1, behind=9, problem=""), id="it rebuilds the copy"),
        pytest.param(MirrorProgress(height=10, problem=""), id="another process rebuilds the copy"),
    ],
)
def test_a_task_that_the_copy_has_not_reached_gives_status_503(played, tmp_path, progress):
    organisation = Organization.create("org1", ORG1, client_attributes=ATTRIBUTES)
    with ServedPages(None, tmp_path, organisation) as pages:
        pages.service._follower.following = progress

        page, answer = pages.get(f"/tasks/{TASK}"), pages.get(f"/api/v1/tasks/{TASK}")

        assert (page.status, page.headers["Retry-After"]) == (503, "1")
        assert (answer.status, answer.json["code"]) == (503, "FL-COORDINATOR-COPY")
        assert pages.get("/nowhere").status == 404

        pages.ledger = played.ledger
        pages.follow()

        assert pages.get(f"/tasks/{TASK}").status == 200


@pytest.mark.parametrize("problem", ["", "the peer does not answer"])
def test_a_task_that_a_complete_copy_lacks_gives_status_404(played, tmp_path, monkeypatch, problem):
    organisation = Organization.create("org1", ORG1, client_attributes=ATTRIBUTES)
    with ServedPages(played.ledger, tmp_path, organisation) as pages:
        follower, reading = pages.service._follower, pages.service.mirror.reading
        progress = MirrorProgress(height=len(played.ledger.blocks), problem=problem)
        follower.following = progress

        @contextlib.contextmanager
        def reading_while_a_block_arrives():
            with reading() as snapshot:
                follower.following = dataclasses.replace(progress, height=progress.height + 1)
                yield snapshot

        monkeypatch.setattr(pages.service.mirror, "reading", reading_while_a_block_arrives)

        assert pages.get("/api/v1/tasks/other").status == 404


def test_rapid_changes_are_coalesced_into_one_notification():
    news = ChangeNotifier(0.5)
    for _ in range(9):
        news.notify()
    assert news.number == 1

    wait_for(lambda: news.number == 2)  # for the eight that came after the first
    news.notify(immediately=True)
    assert news.number == 3


@pytest.fixture(scope="module")
def hospitals(tmp_path_factory):
    """A finished task of 40 rounds, one that runs, and one whose data is being counted."""
    organisation = Organization.create("org1", ORG1, client_attributes=ATTRIBUTES)
    with ServedPages(consortium(worse=ORG3).ledger, tmp_path_factory.mktemp("hospitals"), organisation) as served:
        yield served


def test_task_page_begins_with_its_result(hospitals):
    text = read(hospitals, "/tasks/heart")

    assert "Predicts death from age, sex, systolic pressure and diabetes." in text
    for shown in text, read(hospitals, "/tasks/heart/report"):
        assert "The global model is right for 86 of 100 records. This does not show that the model is useful" in shown
        assert "simplest guess" not in shown
    assert "Model 40 is far worse on the held-out records of Lakeview Medical Centre" in text
    assert text.index("right for 86") < text.index("fabric-fl models predict heart") < text.index("Round 39")


def test_data_page_describes_each_column_with_its_counts(hospitals):
    text = read(hospitals, "/tasks/heart/data")

    assert "died predicted Yes or no no 355 yes 145 Records without it were excluded, and not counted." in text
    assert "sex One of 2 kinds female 200 male 300 At most 9 missing in each organisation" in text
    assert "systolic_pressure A number from 50 to 260 mmHg" in text
    assert "42 missing" in text


def test_counting_and_training_are_one_task(hospitals):
    listed = read(hospitals, "/training")
    assert "stroke counting" in listed
    assert "stroke-data" not in listed + read(hospitals, "/")

    text = read(hospitals, "/tasks/stroke")
    assert "Your task has been sent to two organisations." in text
    assert "fabric-fl participant run stroke --data FILE.csv --holdout 0.2 --profile FOLDER" in text
    assert "This task is one step of stroke" in read(hospitals, "/tasks/stroke-data")
    assert hospitals.get("/api/v1/tasks").json["tasks"][0]["id"] == "stroke-data"


def test_rounds_that_paid_the_same_are_one_line(hospitals):
    text = read(hospitals, "/tasks/heart/pay")

    assert "Rounds 3 to 40: 99 tokens each" in text
    assert re.findall(r"Round \d+: \d+ tokens", text) == ["Round 2: 91 tokens", "Round 1: 99 tokens"]


def test_organisations_with_the_same_name_are_shown_with_their_msp_ids(tmp_path):
    scenario = Consortium({ORG1: "City Hospital", ORG2: "City hospital ", ORG3: "Lakeview"})
    organisation = Organization.create("org1", ORG1, client_attributes=ATTRIBUTES)
    with ServedPages(scenario.ledger, tmp_path, organisation) as pages:
        text = read(pages, "/participants")

    assert "City Hospital (Org1MSP)" in text
    assert "City hospital (Org2MSP)" in text
    assert "Lakeview Cardiology" in text  # its name alone, then what it does


def test_downloaded_report_is_self_contained(hospitals):
    answer = hospitals.get("/tasks/heart/report.html")
    text = re.sub(r"\s+", " ", Texts(answer.text).text)

    assert answer.headers["Content-Disposition"] == 'attachment; filename="heart-report.html"'
    assert re.findall(r"(?:src=|url\(|@import|<script|<link)", answer.text) == []
    assert "Closing report, 2023-11-14 heart" in text
    assert "The global model is right for 86 of 100 records" in text
    assert "Riverside Hospital set 4 000 tokens aside." in text
    assert "and 48 went back." in text
    assert "Report so far" in read(hospitals, f"/tasks/{RUNNING}/report")
