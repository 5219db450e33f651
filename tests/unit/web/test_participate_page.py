"""Taking part in a browser: a table is added and matched, and a job is started. Nothing here trains."""

from __future__ import annotations

import html
import json
import random
import re
import urllib.parse
from contextlib import contextmanager
from pathlib import Path

import pytest
from contract.contract_scenario import ORG1, ORG2
from scenes import RUNNING, SCHEMA, consortium
from served_pages import ATTRIBUTES, ServedPages

from fabric_fl._util.waivers import how_to_waive
from fabric_fl.analyses.counts.task import counting_spec
from fabric_fl.cli.support.saved_data_args import reading_in
from fabric_fl.data import ReadingOptions
from fabric_fl.errors import FabricFLError
from fabric_fl.jobs.exit_status import recording_exit_status
from fabric_fl.jobs.lock import job_lock
from fabric_fl.jobs.supervisor import NEEDS_PERSON, WAITING
from fabric_fl.ledger.mirror import mirrored_ledger
from fabric_fl.reporting.withdrawal_text import REFUSED, TAKEN_BACK
from fabric_fl.workspace.approvals import ON_PAPER, ApprovalMissing
from fabric_fl.workspace.folder import Workspace
from fabric_fl.workspace.saved_data_options import SavedDataOptions
from fl_chaincode.records import Decline
from hlf.devnet.identity import Organization

PAGE = "/tasks/stroke/part"
NOISY = "/tasks/noisy/part"


def patients(status="Status"):
    """A list as a German ward keeps it: a title, other headers, w and m, 1 and 2, and a word for no value."""
    draw = random.Random(3)
    rows = ["Patientenliste Station 3;;;;;", f"Fallnr;Alter;Geschlecht;RR syst.;Diabetes;{status}"]
    for number in range(80):
        age, pressure = draw.randint(30, 90), draw.randint(100, 180)
        rows.append(f"{number};{age};{'mw'[number % 2]};{pressure};{draw.choice(['ja', 'nein'])};{1 + number % 4 // 3}")
    rows[12] = "10;entf.;m;130;ja;1"
    return "\r\n".join(rows).encode("cp1252")


@pytest.fixture(scope="module")
def pages(tmp_path_factory):
    folder = tmp_path_factory.mktemp("pages")
    organisation = Organization.create("org1", ORG1, client_attributes=ATTRIBUTES)
    with ServedPages(consortium().ledger, folder, organisation, desk=Workspace(folder), signs=True) as served:
        yield served


class Visitor:
    """Somebody with a browser that knows forms, and no scripts but the one that sends a table."""

    def __init__(self, pages):
        token = pages.log_in().token
        self.pages, self.headers = pages, {"Cookie": pages.cookie(token)}
        self.token = pages.people.form_token(token)

    def read(self, path=PAGE):
        self.page = self.pages.get(path, **self.headers).text
        return " ".join(html.unescape(re.sub(r"<[^>]+>", " ", self.page)).split())

    def post(self, path, **fields):
        sent = urllib.parse.urlencode({"form_token": self.token, **fields})
        answer = self.pages.post(path, sent, **self.headers)
        return self.read(answer.headers["Location"]) if answer.status == 303 else answer

    def drop(self, content, name="Liste.csv", task="stroke", place="file"):
        kept = self.pages.ask("PUT", f"/files?name={name}", content, X_Form_Token=self.token, **self.headers).json
        return self.post(f"/tasks/{task}/part/{place}", file=kept["id"])

    def fields(self, **changes):
        """Return what the page's form would send, with some fields changed."""
        fields = dict(re.findall(r'<input type="hidden" name="(shown)" value="([^"]*)">', self.page))
        for name, options in re.findall(r'<select name="([^"]+)"[^>]*>(.*?)</select>', self.page, re.DOTALL):
            listed = re.findall(r'<option value="([^"]*)"( selected)?>', options)
            fields[name] = next((each for each in listed if each[1]), listed[0])[0]
        return {name: html.unescape(value) for name, value in fields.items()} | changes


def records(pages, kind):
    with pages.service.snapshot() as reading:
        return list(mirrored_ledger(reading, pages.service.caller).records(kind))


def test_data_manager_matches_a_table_and_takes_part(pages):
    visitor = Visitor(pages)
    text = visitor.read()
    assert "Your table needs these columns" in text
    assert "sex female or male" in text

    text = visitor.drop(patients())
    assert "Liste.csv 80 records, 6 columns" in text
    assert "4 still open Which of your columns is “systolic_pressure”?" in text
    assert "What does “w” in “Geschlecht” mean? It is in 40 rows, first in row 4." in text
    assert 'name="begin"' not in visitor.page

    means = {
        "means.1": json.dumps(["age", "entf.", ""]),
        "means.2": json.dumps(["sex", "w", "female"]),
        "column.systolic_pressure": "RR syst.",
        "column.died": "Status",
    }
    text = visitor.post(PAGE, **visitor.fields(begin="yes", **means))
    assert "“Status” has 1 and 2. Which one means death? 1 60 people 2 20 people" in text

    text = visitor.post(PAGE, **visitor.fields(begin="yes", **{"yes.died": "2"}))
    assert "Nothing has started yet." in text  # the data manager has not seen how the table is read now
    assert pages.taking.jobs.desired_job("stroke") is None

    text = visitor.post(PAGE, **visitor.fields(begin="yes"))
    assert "Your organisation is joining now." in text
    wish = pages.taking.jobs.desired_job("stroke")
    assert wish.person == "user.org1"
    options = " ".join(wish.words)
    assert "--holdout 0.2" in options
    assert "entf." not in options  # every user of the computer reads a process's arguments
    reading = " ".join(reading_in(Path(wish.words[wish.words.index("--reading") + 1])).arguments())
    for said in ("--yes died=2", "--level sex=w=female", "--missing entf.", "--column Status=died"):
        assert said in reading

    text = visitor.post(f"{PAGE}/end")
    assert "80 records" in text  # nothing that was said is lost


def test_decline_pause_and_withdraw_state_their_consequences(tmp_path):
    organisation = Organization.create("org2", ORG2, client_attributes=ATTRIBUTES)
    with ServedPages(consortium().ledger, tmp_path, organisation, desk=Workspace(tmp_path), signs=True) as pages:
        visitor, taking = Visitor(pages), pages.taking
        assert f"Decline this task {REFUSED} Decline" in visitor.read()
        taking.jobs.begin("stroke", [])
        taking.jobs.pause("stroke")
        text = visitor.post(f"{PAGE}/refuse")
        assert "paused" not in text
        assert REFUSED in text
        assert "Decline this task" not in text
        assert [decline.participant for decline in records(pages, Decline)] == [ORG2]

        visitor.drop(patients())  # and still it can
        file = taking.choices.of("stroke").file
        taking.jobs.begin("stroke", ["--data", "x"], file=file)
        text = visitor.read()
        assert "Pause You can resume later." in text
        assert f"Withdraw from this task {TAKEN_BACK} This copy of your table is deleted." in text
        visitor.post(f"{PAGE}/end")
        assert [kept.id for kept in taking.tables.all()] == [file]
        taking.jobs.begin("stroke", ["--data", "x"], file=file)
        text = visitor.post(f"{PAGE}/end", for_good="yes")
        assert taking.jobs.desired_job("stroke") is None
        assert taking.tables.all() == []
        assert "Drop your table here" in text


def test_saved_answers_apply_to_the_next_table(pages):
    visitor = Visitor(pages)
    visitor.read()
    said = pages.taking.choices.of("stroke").said
    assert said.levels == {"sex": {"w": "female"}}
    pages.taking.choices.remember(said)

    (pages.taking.workspace.jobs / "stroke.match").unlink()  # as for a new question
    text = visitor.drop(patients())

    assert "Your table fits. 79 of 80 records are used." in text
    assert "“entf.” counts as missing. Change" in text
    text = visitor.post(PAGE, **visitor.fields(undo="missing.entf."))
    assert "“entf.” in “Alter” is not a number." in text


def test_corrected_file_keeps_the_earlier_answers(tmp_path):
    organisation = Organization.create("org1", ORG1, client_attributes=ATTRIBUTES)
    with ServedPages(consortium().ledger, tmp_path, organisation, desk=Workspace(tmp_path), signs=True) as pages:
        visitor = Visitor(pages)
        visitor.read()
        visitor.drop(patients())
        answers = {
            "means.2": json.dumps(["sex", "w", "female"]),
            "column.systolic_pressure": "RR syst.",
            "column.died": "Status",
        }
        visitor.post(PAGE, **visitor.fields(**answers))
        text = visitor.post(PAGE, **visitor.fields(**{"yes.died": "2"}))
        assert "1 still open “entf.” in “Alter” is not a number. It is in row 13." in text

        text = visitor.drop(patients().replace(b"entf.", b"61"), name="Liste-neu.csv")

        assert "80 of 80 records are used." in text

        text = visitor.drop(patients("Ausgang"), name="andere.csv")  # another table is another matter

        assert "What does “w” in “Geschlecht” mean?" in text


def test_unsupported_file_is_reported_under_its_own_name(pages):
    visitor = Visitor(pages)

    text = visitor.drop(b"$FL2@(#) SPSS DATA FILE", name="umfrage.sav")

    assert "Umfrage.sav is an SPSS file" in text
    assert "In SPSS: File, Save as, CSV." in text
    assert "Drop your table here" in text


def test_participate_page_needs_the_data_manager_role(pages):
    refused = pages.get(PAGE)
    assert refused.status == 403
    assert "data manager" in refused.text


def test_a_made_up_table_or_answer_is_refused(pages):
    visitor = Visitor(pages)

    assert visitor.post(f"{PAGE}/file", file="../../connection").status == 404
    assert visitor.post(PAGE, **{"means.1": "[1"}).status == 422


def test_required_approval_is_requested_before_the_job_runs(tmp_path):
    organisation = Organization.create("org1", ORG1, client_attributes=ATTRIBUTES)
    with ServedPages(
        consortium().ledger, tmp_path, organisation, desk=Workspace(tmp_path), signs=True, approval=True
    ) as pages:
        visitor = Visitor(pages)
        visitor.read()
        visitor.drop(patients())
        answers = {
            "means.1": json.dumps(["age", "entf.", ""]),
            "means.2": json.dumps(["sex", "w", "female"]),
            "column.systolic_pressure": "RR syst.",
            "column.died": "Status",
        }
        visitor.post(PAGE, **visitor.fields(**answers))
        text = visitor.post(PAGE, **visitor.fields(**{"yes.died": "2"}))
        assert "Request approval" in text

        visitor.post(PAGE, **visitor.fields(begin="yes"))

        asked = pages.taking.approvals.latest_request("stroke")
        assert asked.by == "user.org1"
        assert 0 < asked.statement.records < 79  # some are kept for scoring
        assert "In sex, w means female." in asked.statement.match
        assert "Liste.csv" in visitor.read("/tasks/stroke/approval")
        assert asked.statement.title in visitor.read("/")
        assert 'href="/tasks/stroke/approval">Review the request' in visitor.page
        private, parts = pages.taking.settings.private, pages.taking.jobs
        text = visitor.read()  # before any process has said so
        assert "Waiting for approval" in text
        assert "joining now" not in text
        with pytest.raises(ApprovalMissing), job_lock(private, "stroke"), recording_exit_status(private, "stroke"):
            raise ApprovalMissing("nobody has approved it")  # as `participant run` says
        assert "Waiting for approval" in visitor.read()
        assert parts.state("stroke").name == NEEDS_PERSON

        pages.taking.approvals.decline("stroke", asked.digest, "Dr Data", ON_PAPER, "The ethics vote is missing")

        assert "Dr Data has declined: The ethics vote is missing" in visitor.read()
        assert "Dr Data has declined it: The ethics vote is missing" in visitor.read("/")
        assert "Review the request" not in visitor.page

        pages.taking.approvals.approve("stroke", asked.digest, "Dr Data", ON_PAPER)

        assert parts.state("stroke").name == WAITING  # so the page starts it again
        assert "Your organisation is joining now." in visitor.read()

        visitor.post("/tasks/stroke/approval/take-back", why="A patient has objected.")

        assert parts.desired_job("stroke") is None
        assert pages.taking.tables.all() == []


def table_of(count):
    rows = (f"{30 + row % 60},{'fm'[row % 2]},{100 + row},no,{'no' if row % 3 else 'yes'}\n" for row in range(count))
    return ("age,sex,systolic_pressure,diabetes,died\n" + "".join(rows)).encode()


@contextmanager
def asked_with_noise(folder, *, is_counting=False, has_sent=False, **options):
    """Yield a data manager who has added a table for the task `noisy`, whose purpose has privacy budgets."""
    scene = consortium()
    spec = scene.read("tasks:Read", "heart")
    for who in scene.organisations:
        scene.declare(who, purpose="care")
        scene.call(who, "privacy:Declare", {"purpose": "care", "epsilon": "3", "delta": "0.00001"})
    if is_counting:
        counts = scene.read("tasks:Read", "stroke-data")
        scene.call(
            ORG1, "tasks:Create", counting_spec(spec | {"id": "noisy", "purpose": "care"}, counts["model"], SCHEMA)
        )
    else:
        noise = {"batches": 1, "clip": "1", "noise": "8"}
        scene.create(id="noisy", model=spec["model"], data=spec["data"], purpose="care", privacy=noise, budget=0)
    if has_sent:
        scene.submit_and_reveal(1, "noisy")
    organisation = Organization.create("org1", ORG1, client_attributes=ATTRIBUTES)
    with ServedPages(scene.ledger, folder, organisation, desk=Workspace(folder), signs=True, **options) as pages:
        visitor = Visitor(pages)
        visitor.drop(table_of(80), task="noisy")
        yield visitor


def holdout_of_new_job(visitor):
    visitor.post(NOISY, **visitor.fields(begin="yes"))
    words = visitor.pages.taking.jobs.desired_job("noisy").words
    return words[words.index("--holdout") + 1] if "--holdout" in words else None


@pytest.mark.parametrize("is_counting", [False, True])
def test_a_task_with_noise_holds_out_no_share(tmp_path, is_counting):
    with asked_with_noise(tmp_path, is_counting=is_counting) as visitor:
        assert "Drop a second table here" in visitor.read(NOISY)
        assert holdout_of_new_job(visitor) is None
        assert json.loads((tmp_path / "desk/parts/noisy.json").read_text())["holdout"] == ""


@pytest.mark.parametrize("has_sent", [True, False])
def test_a_job_with_noise_keeps_a_saved_share_only_if_it_has_sent_something(tmp_path, has_sent):
    with asked_with_noise(tmp_path, has_sent=has_sent) as visitor:
        SavedDataOptions(tmp_path / "table", 0.2, ReadingOptions()).keep(visitor.pages.taking.settings.private, "noisy")

        assert ("second table" in visitor.read(NOISY)) != has_sent
        assert holdout_of_new_job(visitor) == ("0.2" if has_sent else None)


@pytest.mark.parametrize(
    ("code", "name"),
    [
        ("FL-PRIVACY-KEYS", "readable-keys"),
        ("FL-DATA-FORGOTTEN", "forgotten-tasks"),
        ("FL-MASK-SHOWN", "revealed-update"),
    ],
)
def test_one_question_accepts_the_leak_that_has_stopped_a_job_and_no_other(tmp_path, code, name):
    with asked_with_noise(tmp_path) as visitor:
        taking = visitor.pages.taking
        holdout_of_new_job(visitor)
        before = taking.jobs.desired_job("noisy")
        with pytest.raises(FabricFLError), job_lock(taking.settings.private, "noisy"):
            raise FabricFLError("there is a leak", code=code, remedy=f"Accept this with {how_to_waive(name)}.")

        text = visitor.post(f"{NOISY}/accept", leak="holdout-share")
        assert "Accept this with the button below. Do you" in text
        assert "--accept-only" not in text
        assert f'name="leak" value="{name}"' in visitor.page
        assert taking.jobs.desired_job("noisy") == before

        assert "Your organisation is joining now." in visitor.post(f"{NOISY}/accept", leak=name)
        after = taking.jobs.desired_job("noisy")
        assert (list(after.words), after.file) == ([*before.words, "--accept-only", name], before.file)


def test_a_second_table_is_checked_approved_held_out_and_deleted(tmp_path):
    with asked_with_noise(tmp_path, approval=True) as visitor:
        taking = visitor.pages.taking
        text = visitor.drop(b"age,weight\n50,70\n", "wrong.csv", "noisy", "holdout")
        assert "the held-out records in wrong.csv do not fit" in text
        assert 'name="begin"' not in visitor.page
        assert "Drop a second table here" in visitor.post(f"{NOISY}/holdout")
        assert len(taking.tables.all()) == 1

        assert "test.csv" in visitor.drop(table_of(30), "test.csv", "noisy", "holdout")
        assert Path(holdout_of_new_job(visitor)).read_bytes() == table_of(30)

        assert taking.approvals.latest_request("noisy").statement.records == 80
        assert "30 held-out records" in visitor.read("/tasks/noisy/approval")
        assert all(taking.jobs.is_table_in_use(table.id) for table in taking.tables.all())
        visitor.post(f"{NOISY}/end", for_good="yes")
        assert taking.tables.all() == []


@pytest.mark.parametrize("task", ["stroke", RUNNING], ids=["counting", "training"])
def test_a_paused_task_is_listed_with_its_way_back(tmp_path, task):
    organisation = Organization.create("org1", ORG1, client_attributes=ATTRIBUTES)
    with ServedPages(consortium().ledger, tmp_path, organisation, desk=Workspace(tmp_path), signs=True) as pages:
        visitor, jobs, part = Visitor(pages), pages.taking.jobs, f"/tasks/{task}/part"
        paths = ("/", "/training", "/todo", f"/tasks/{task}")
        visitor.drop(patients(), task=task)
        file = pages.taking.choices.of(task).file
        jobs.begin(task, ["--data", "x"], file=file)
        assert not any("paused" in visitor.read(path) for path in paths)

        for _ in range(2):
            assert "Your organisation has paused its part." in visitor.post(f"{part}/end")
        assert jobs.desired_jobs() == []
        for path in paths:
            assert "paused" in visitor.read(path), path
            assert f'href="{part}">Resume</a>' in visitor.page, path
        assert f"{task} paused when the question ends" in visitor.read("/data")

        jobs.begin(task, ["--data", "x"], file=file)
        assert not any("paused" in visitor.read(path) for path in paths)
        visitor.post(f"{part}/end")
        visitor.post(f"{part}/end", for_good="yes")
        assert (jobs.paused_jobs(), pages.taking.tables.all()) == ({}, [])


def test_a_pause_ends_with_its_task_or_with_a_job_from_the_command_line(pages):
    jobs = pages.taking.jobs
    jobs.begin("heart", [])
    jobs.pause("heart")
    with job_lock(pages.taking.settings.private, "heart"):
        assert "heart" not in jobs.paused_jobs()
        jobs.stop_paused()  # This would end the test's own process.
    assert "heart" in jobs.paused_jobs()
    assert "paused" not in Visitor(pages).read("/tasks/heart")

    pages.taking.forget_ended(pages.service.has_ended)
    assert "heart" not in jobs.paused_jobs()


def test_a_joiner_of_a_plain_task_must_tick_that_others_may_read_its_updates(tmp_path):
    organisation = Organization.create("org2", ORG2, client_attributes=ATTRIBUTES)
    with ServedPages(consortium().ledger, tmp_path, organisation, desk=Workspace(tmp_path), signs=True) as pages:
        visitor, page, jobs = Visitor(pages), f"/tasks/{RUNNING}/part", pages.taking.jobs
        assert "may read our updates" in visitor.drop(b"arrays", "data.npz", RUNNING)
        assert 'name="plain-updates" value="yes" required>' in visitor.page

        visitor.post(page, begin="yes")
        assert jobs.desired_job(RUNNING) is None
        visitor.post(page, begin="yes", **{"plain-updates": "yes"})
        assert "--accept-only plain-updates" in " ".join(jobs.desired_job(RUNNING).words)
