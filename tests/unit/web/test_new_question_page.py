"""Writing and sending a question in the browser. Its table is visible only to the person who added it."""

import csv
import html
import io
import re
import urllib.parse
from dataclasses import replace
from types import SimpleNamespace

import pytest
from contract.contract_scenario import ORG1
from cryptography.hazmat.primitives.asymmetric import ec
from scenes import consortium
from served_pages import ATTRIBUTES, ServedPages

from fabric_fl.data import DataSpec, ReadingOptions
from fabric_fl.tasks.taskfile import read_task_file
from fabric_fl.web.auth.middleware import cookie_name
from fabric_fl.web.views import new_question
from fabric_fl.web.views.new_question import resume_sent_questions
from fabric_fl.workspace.drafts import Drafts
from fabric_fl.workspace.folder import Workspace
from fabric_fl.workspace.saved_mappings import ChoiceStore
from hlf.authority import subject_name
from hlf.certificates import certificate_pem
from hlf.devnet.identity import Organization
from hlf.identity import Identity, SigningIdentity

HEADER = ("Patient no", "Enrolled", "Last seen", "Relapse", "Therapy", "Tumour size (mm)")


def rows():
    """Return 150 patients whose values cannot appear in a plan by chance."""
    for number in range(150):
        seen = f"{1 + number % 28:02}.07.{2014 + number % 5}"
        size = 23.07 + number * 0.31
        yield (
            880_017 + number,
            f"{1 + number % 27:02}.02.2013",
            seen,
            ("ja", "nein")[number % 3 > 0],
            ("yes", "no")[number % 2],
            f"{size:.2f}",
        )


def table():
    """Return the table as a file."""
    file = io.StringIO()
    csv.writer(file, delimiter=";").writerows([HEADER, *rows()])
    return file.getvalue()


class Person:
    """Somebody with a browser, who is logged in."""

    def __init__(self, pages, identity):
        self._pages = pages
        self._cookie = f"{cookie_name(ORG1, pages.listening.rules)}={pages.log_in(identity).token}"

    def get(self, path):
        return self._pages.get(path, Cookie=self._cookie)

    def put(self, content):
        return self._pages.ask("PUT", "/files?name=ward.csv", content, Cookie=self._cookie, X_Form_Token=self._token())

    def post(self, path, **fields):
        fields = {name.replace("__", ":"): value for name, value in fields.items()} | {"form_token": self._token()}
        return self._pages.post(path, urllib.parse.urlencode(fields), Cookie=self._cookie)

    def answer(self, path, **fields):
        """Send these fields, then name the patients and give harmless answers about the study's design."""
        self.post(path, patients="Ward 3", **fields)
        asked = map(html.unescape, re.findall(r'name="(design\.[^"]+)"', self.get(path).text))
        self.post(path, **{name: "no" if "else end" in name else "yes" for name in asked})

    def _token(self):
        return re.search(r'name="form_token" value="([^"]+)"', self.get("/todo").text)[1]


@pytest.fixture(scope="module")
def organisation():
    return Organization.create("org1", ORG1, client_attributes=ATTRIBUTES)


@pytest.fixture(scope="module")
def pages(organisation, tmp_path_factory):
    folder = tmp_path_factory.mktemp("pages")
    with ServedPages(consortium().ledger, folder, organisation, signs=True, desk=Workspace(folder)) as served:
        served.folder = folder
        yield served


@pytest.fixture(scope="module")
def doctor(pages, organisation):
    return Person(pages, organisation.client)


@pytest.fixture(scope="module")
def question(doctor):
    """The address of a question about a table that was just dropped."""
    return doctor.post("/ask", file=doctor.put(table()).json["id"]).headers["Location"]


def text(answer):
    assert answer.status == 200, answer.text
    return " ".join(html.unescape(re.sub(r"<[^>]+>", " ", answer.text)).split())


def test_the_page_shows_the_question_and_a_summary_of_each_column(doctor, question):
    shown = text(doctor.get(question))

    assert "ward.csv 150 records" in shown
    assert "Was therapy randomised?" in shown
    assert "23.07 to 69.26 mm" in shown
    assert "880017" not in shown


def test_the_plan_has_no_record_and_nothing_is_on_the_ledger_before_it_is_sent(pages, doctor, question):
    doctor.answer(question, kind="soon", trial="no")
    shown = text(doctor.get(f"{question}/plan"))
    (file,) = (pages.folder / "desk" / "drafts").glob("*/task.yaml")
    leaves = read_task_file(file).spec["data"]

    assert "Riverside Hospital asks: Does therapy affect the time to relapse?" in shown
    assert "It starts when all three have joined" in shown
    assert "days, from Enrolled to Last seen)" in shown
    assert "Send the question" in shown
    cells = {str(cell) for row in rows() for cell in row if any(sign.isdigit() for sign in str(cell))}
    assert [cell for cell in cells if cell in leaves] == []
    with pages.service.snapshot() as reading:
        assert reading.get("task/therapy-relapse") is None


def test_plan_page_reports_what_the_contract_would_reject(doctor, question):
    doctor.answer(question, kind="soon", trial="no")
    doctor.post(f"{question}/plan", ask__Org2MSP="1")
    shown = text(doctor.get(f"{question}/plan"))

    assert "This question cannot be sent: only two would take part" in shown
    assert "Send the question" not in shown
    doctor.post(f"{question}/plan", ask__Org2MSP="1", ask__Org3MSP="1")


def colleague(organisation):
    """Return the identity of another user of the organisation, with the same roles."""
    key = ec.generate_private_key(ec.SECP256R1())
    certificate = organisation.ca.issue(
        key.public_key(), subject_name("other.org1", ("client",)), attributes={"hf.Type": "client", **ATTRIBUTES}
    )
    return SigningIdentity(Identity(ORG1, certificate_pem(certificate)), key)


def test_draft_is_hidden_from_everyone_but_its_author(pages, organisation, question):
    assert pages.get(question).status == 403
    other = Person(pages, colleague(organisation))
    refused = other.get(question)
    assert refused.status == 403
    assert "another person added this table" in refused.text


def test_unreadable_table_is_reported_and_its_draft_can_be_deleted(doctor):
    question = doctor.post("/ask", file=doctor.put("no table at all").json["id"]).headers["Location"]

    assert "nothing can be asked about this table" in text(doctor.get(question)).lower()
    assert doctor.post(f"{question}/delete").headers["Location"] == "/"
    assert doctor.get(question).status == 404


def test_open_questions_about_dates_and_codes_block_the_plan_page(doctor):
    lines = [
        f"0{1 + number % 9}/0{1 + number % 7}/2015,0{1 + number % 5}/0{1 + number % 8}/2018,"
        f"{1 + number % 2},{'yn'[number % 3 > 0]}"
        for number in range(60)
    ]
    question = doctor.post("/ask", file=doctor.put("\n".join(["surgery,seen,status,therapy", *lines])).json["id"])
    address = question.headers["Location"]
    asked = doctor.get(address).text

    assert "What comes first in the dates of your table?" in asked
    doctor.post(address, dates="day-first")
    assert "“status” has 1 and 2. Which one means yes?" in doctor.get(address).text
    assert doctor.get(f"{address}/plan").headers["Location"] == f"{address}?missing"
    assert "2 answers are missing. “status” has 1 and 2." in text(doctor.get(f"{address}?missing"))
    doctor.answer(address, yes__status="2", trial="yes")
    assert "Does therapy affect the time to the event “status”?" in text(doctor.get(f"{address}/plan"))


def test_a_corrected_file_keeps_the_answers_and_another_table_does_not(pages, doctor):
    address = doctor.post("/ask", file=doctor.put(table()).json["id"]).headers["Location"]
    doctor.post(address, trial="yes")
    drafts, before = Drafts(Workspace(pages.folder)), len(pages.taking.tables.all())

    doctor.post(f"{address}/file", file=doctor.put(table().replace("23.07", "23.08")).json["id"])
    assert drafts.find(address.rpartition("/")[2]).said.trial == "yes"
    doctor.post(f"{address}/file", file=doctor.put(table().replace("Therapy", "Drug")).json["id"])
    assert drafts.find(address.rpartition("/")[2]).said.trial == ""
    assert len(pages.taking.tables.all()) == before


def test_only_its_creator_corrects_a_question_and_the_plan_names_it(organisation, tmp_path):
    ledger = consortium().ledger
    with ServedPages(ledger, tmp_path, organisation, signs=True, desk=Workspace(tmp_path)) as pages:
        doctor = Person(pages, organisation.client)
        address = doctor.post("/ask", file=doctor.put(table()).json["id"]).headers["Location"]
        doctor.answer(address, trial="yes", at="365.25")
        doctor.post(f"{address}/plan", ask__Org2MSP="1", ask__Org3MSP="1", send="1")

        assert "Correct the question Does therapy affect" in text(doctor.get("/ask?replaces=therapy-relapse"))
        address = doctor.post("/ask?replaces=therapy-relapse", file=doctor.put(table()).json["id"]).headers["Location"]
        doctor.answer(address)
        review = text(doctor.get(f"{address}/plan"))
        for clause in ("a correction of the question therapy-relapse", "population is: Ward 3", "after one year"):
            assert clause in review
        assert "What this correction changes" not in review
        doctor.post(address, at="automatic")
        assert "this one does not: Risks are compared after one year" in text(doctor.get(f"{address}/plan"))
        plan = DataSpec.from_text(
            read_task_file(tmp_path / "desk/drafts" / address[5:] / "task.yaml").spec["data"]
        ).plan
        assert (plan.replaces, plan.trial, plan.population.name) == ("therapy-relapse", True, "Ward 3")

    other, folder = Organization.create("org2", "Org2MSP", client_attributes=ATTRIBUTES), tmp_path / "other"
    folder.mkdir()
    with ServedPages(ledger, folder, other, signs=True, desk=Workspace(folder)) as pages:
        refused = pages.get("/ask?replaces=therapy-relapse", Cookie=pages.cookie(pages.log_in().token))
        assert "the organisation that asked a question can correct it" in refused.text


def test_a_word_for_no_value_is_asked_once(pages, doctor):
    lines = [f"{number % 7},{30 + number},{number % 3},{'yn'[number % 2]}" for number in range(60)]
    file = "\n".join(["nodes,age,stage,relapse", "n/k,50,1,y", "99,51,2,n", *lines])
    open_, answered = "“n/k” in “nodes” is not a number. It is in row 2.", "“n/k” counts as missing. Change"

    question = doctor.post("/ask", file=doctor.put(file).json["id"]).headers["Location"]
    assert open_ in text(doctor.get(question))
    doctor.post(question, **{"missing__n/k": "1"})
    assert answered in text(doctor.get(question))
    ChoiceStore(Workspace(pages.folder)).remember_missing_words(
        ReadingOptions(missing=("n/k", "99"))
    )  # as when it is sent

    following = doctor.post("/ask", file=doctor.put(file).json["id"]).headers["Location"]
    assert answered in text(doctor.get(following))
    assert "“99” counts" not in text(doctor.get(following))  # in another table it may be a value
    doctor.post(following, undo="missing.n/k")
    assert open_ in text(doctor.get(following))


class Organisation:
    """An organisation that writes down what it creates."""

    def __init__(self):
        self.created = []

    def create(self, draft):
        self.created.append(draft.spec["id"])


def test_restarted_web_interface_resumes_questions_that_were_sent(pages, doctor, question, monkeypatch):
    doctor.answer(question, kind="soon", trial="no")
    doctor.get(f"{question}/plan")
    drafts, organisation = Drafts(Workspace(pages.folder)), Organisation()
    draft = drafts.find(question.rpartition("/")[2])

    drafts.save(replace(draft, task="therapy-relapse"))
    resume_sent_questions(pages.service, Workspace(pages.folder), organisation)
    assert organisation.created == ["therapy-relapse"]

    drafts.save(replace(draft, task="heart"))  # which has ended
    resume_sent_questions(pages.service, Workspace(pages.folder), organisation)
    assert organisation.created == ["therapy-relapse"]

    monkeypatch.setattr(new_question, "time", SimpleNamespace(sleep=lambda _: pages.follow()))
    for task in ("therapy-relapse", "heart"):
        drafts.save(replace(draft, task=task))
        pages.service.mirror.empty()  # It is rebuilt while the server waits.
        resume_sent_questions(pages.service, Workspace(pages.folder), organisation)
        assert organisation.created == ["therapy-relapse"] * 2
    pages.taking.forget_ended(pages.service.has_ended)
    assert draft.id not in [kept.id for kept in drafts.all()]


def test_the_analyst_answers_what_the_table_leaves_open_and_chooses_the_unit_of_an_age(doctor):
    lines = [f"{number % 90 + 1},{999 if number % 9 == 0 else 150 + number},{number % 2}" for number in range(120)]
    table = "\n".join(["age,platelets,relapse", *lines])
    question = doctor.post("/ask", file=doctor.put(table).json["id"]).headers["Location"]

    page = doctor.get(question).text
    assert "14 of 120 values are exactly 999" in page
    assert "--answer" not in page
    assert doctor.get(f"{question}/plan").status == 303

    doctor.answer(question, answer__platelets__999="missing", unit__age="months", low__age="0", high__age="120")
    assert "999 in platelets counts as missing" in doctor.get(question).text
    assert "0 to 200 months" in doctor.get(f"{question}/plan").text
