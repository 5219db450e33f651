"""Commands query the contract, and pages query its mirror: both must show the same facts."""

import contextlib
import json
import re
import threading
from concurrent.futures import ThreadPoolExecutor
from html import unescape
from itertools import chain
from types import SimpleNamespace

import pytest
from click.testing import CliRunner
from lifelines.datasets import load_rossi
from mirrored import RecordedLedger
from organisations import ORGANISATIONS, TASK, Consortium
from served_pages import ATTRIBUTES, ServedPages
from studytask import ARRESTS, Study

from fabric_fl.analyses.counts.creation import count_data
from fabric_fl.blobs import BlobReader, BlobStore
from fabric_fl.cli import main, paper, report, results, scores, task
from fabric_fl.cli.support.session import Session
from fabric_fl.tasks.taskfile import read_task_file
from fabric_fl.workspace import actions
from fl_chaincode import memory
from hlf.devnet.identity import Organization
from hlf.profile import ConnectionProfile

ME = ORGANISATIONS[0]


def text_of(html):
    return " ".join(unescape(re.sub(r"(?s)<(script|style).*?</\1>|<[^>]+>", " ", html)).split())


class Views:
    """The commands and the pages of one organisation."""

    def __init__(self, pages, folder):
        self._pages, self._folder = pages, folder

    def command(self, *words):
        ended = CliRunner().invoke(main, [*words, "--profile", str(self._folder)], catch_exceptions=False)
        assert ended.exit_code == 0, ended.output
        return ended.stdout

    def page(self, path):
        return text_of(self.answer(path).text)

    def answer(self, path):
        answer = self._pages.get(path)
        assert answer.status == 200, answer.text
        return answer

    def report(self, name):
        self.command("report", name, "--no-recompute", "--out", str(self._folder / "report.html"))
        return text_of((self._folder / "report.html").read_text())

    def paper(self, name):
        self.command("paper", name, "--out", str(self._folder / "paper"))
        return text_of((self._folder / "paper" / "paper.html").read_text())


@pytest.fixture
def views_of(tmp_path, monkeypatch):
    """Open commands and pages on a consortium's ledger in memory."""
    monkeypatch.setattr(memory, "MemoryLedger", RecordedLedger)
    profile = SimpleNamespace(participant=SimpleNamespace(private=tmp_path / "private"), folder=tmp_path)

    def opened(consortium):
        store = BlobStore(tmp_path / "store")
        for file in consortium.folder.glob("*/store/**/*"):  # the pages read this store only
            if file.is_file():
                (copy := tmp_path / "store" / file.as_posix().partition("/store/")[2]).parent.mkdir(
                    exist_ok=True, parents=True
                )
                copy.write_bytes(file.read_bytes())
        session = Session(ME, None, consortium.ledgers[ME], store, BlobReader(store, {}))
        for module in (paper, report, results, scores, task):
            monkeypatch.setattr(module, "open_session", lambda *_, **__: contextlib.nullcontext(session))
        monkeypatch.setattr(ConnectionProfile, "load", lambda _: profile)
        organisation = Organization.create("org1", ME, client_attributes=ATTRIBUTES)
        return Views(stack.enter_context(ServedPages(consortium.chain._chain, tmp_path, organisation)), tmp_path)

    with contextlib.ExitStack() as stack:
        yield opened


def all_equal(shown, expected):
    """Hold what each view shows against the expected value; a failure lists them side by side."""
    assert shown == dict.fromkeys(shown, expected)


def groups(pattern, text):
    return re.search(pattern, text).groups()


def test_commands_and_pages_agree_on_a_running_masked_round(tmp_path, worker, views_of):
    consortium = Consortium(tmp_path / "consortium", worker=worker)
    scoring = {"rule": "standing", "checking_percent": 25, "cap_percent": 200}
    consortium.create_task(masking={"groups": 1}, k=3, min_updates=3, scoring=scoring, budget=300, patience_s=600)

    def take_part(msp_id):
        def stop_in_round_2(step, _task, number):
            if (step, number) == ("submitted", 2):
                own.set()

        own = threading.Event()
        with consortium.participant(msp_id, on_step=stop_in_round_2) as me:
            me.run(TASK, stop=own)

    with ThreadPoolExecutor(3) as pool:
        list(pool.map(take_part, ORGANISATIONS))
    views = views_of(consortium)
    shown, page, report = views.command("task", "show", TASK), views.page(f"/tasks/{TASK}"), views.report(TASK)
    api, pay = views.answer(f"/api/v1/tasks/{TASK}").json, views.answer(f"/api/v1/tasks/{TASK}/pay").json
    scored = json.loads(views.command("scores", TASK, "--format", "json"))["participants"]

    state = {
        "task show": groups(r"is (\w+): (\d) of (\d) models", shown),
        "task list": groups(r"task-1 +(\w+) +(\d)/(\d)", views.command("task", "list")),
        "page": groups(r"models (\w+) (\d)/(\d)", page),
        "API": (api["state"], str(api["head"]["j"]), str(api["task"]["rounds"])),
    }
    all_equal(state, ("running", "1", "3"))
    newest_round = {
        "task show": groups(r"round 2 is (\w+)", shown)[0],
        "page": groups(r"Round 2 (\w+) ", page)[0],
        "API": api["rounds"][0]["status"],
        "API of the round": views.answer(f"/api/v1/tasks/{TASK}/rounds/2").json["status"],
    }
    all_equal(newest_round, "sealed")
    for msp_id, share in zip(ORGANISATIONS, pay["shares"], strict=True):
        row = rf"{msp_id} (?:you )?(\d+) (\d) of (\d)"
        selected, accepted, paid = groups(rf"{msp_id} +(\d) +(\d) .* (\d+)\n", views.command("scores", TASK))
        part = {
            "scores": (paid, accepted, selected),
            "scores as JSON": tuple(str(scored[msp_id][name]) for name in ("paid", "accepted", "selected")),
            "API": tuple(str(share[name]) for name in ("paid", "accepted", "selected")),
            "page": groups(row, page),
            "page of payments": groups(row, views.page(f"/tasks/{TASK}/pay")),
        }
        all_equal(part, ("0", "1", "2"))
        assert f"{msp_id} 1 of 1 0" in report  # in so many models; tokens
    assert body_of(report) == body_of(views.page(f"/tasks/{TASK}/report"))


def body_of(report):
    """Return a closing report without its frame, which names the date and the command."""
    return report[report.index("The result") : report.index("fabric-fl audit verify")]


def arrests(folder, worker):
    people = load_rossi()[["week", "fin", "age", "prio", "arrest"]]
    return Study(folder, worker, "{kind: logistic, columns: [fin, age, prio]}", ARRESTS, people)


def test_commands_and_pages_agree_on_a_finished_analysis(tmp_path, worker, views_of):
    study = arrests(tmp_path, worker)
    study.create()
    study.run()
    views = views_of(study.consortium)
    api = views.answer("/api/v1/questions/release").json
    printed = json.loads(views.command("results", "release", "--format", "json"))
    texts = {
        "results": views.command("results", "release"),
        "page": views.page("/tasks/release"),
        "report": views.report("release"),
        "paper": views.paper("release"),
        "API": " ".join(
            [api["headline"]["sentence"], api["headline"]["numbers"], *chain(*api["pictures"]["table"]["rows"])]
        ),
    }

    def everywhere(pattern):
        return {view: groups(pattern, text) for view, text in texts.items()}

    all_equal(everywhere(r"(\d+) records of (\d) organisations, (\d+) yes"), ("432", "3", "114"))
    all_equal(everywhere(r"(Of three columns, [^.]*\.)"), (api["headline"]["sentence"],))
    for row in printed["results"][1:]:
        numbers = r"\W+".join(f"({row[name]:.3f})" for name in ("ratio", "low")) + f" to ({row['high']:.3f})"
        assert [view for view, text in texts.items() if not re.search(numbers, text)] == []
    assert [view for view in ("report", "paper") if printed["digest"] not in texts[view]] == []
    assert body_of(texts["report"]) == body_of(views.page("/tasks/release/report"))
    state = {
        "task show": groups(r"is (\w+): (\d+) of", views.command("task", "show", "release")),
        "task list": groups(r"release +(\w+) +(\d+)/", views.command("task", "list")),
        "API": (views.answer("/api/v1/tasks/release").json["state"], str(printed["model"])),
    }
    all_equal(state, ("finished", str(study.consortium.models[ME].number)))
    assert api["question"]["progress"]["stage"] == "answered"


def test_commands_and_pages_agree_on_a_question_cancelled_before_its_counts(tmp_path, worker, views_of):
    study = arrests(tmp_path, worker)
    ledgers, stores = study.consortium.ledgers, study.consortium.stores
    ledgers[ME].init_consortium()
    for msp_id, ledger in ledgers.items():
        ledger.register(msp_id)
    count_data(ledgers[ME], stores[ME], BlobReader(stores[ME], dict(stores)), read_task_file(study.task_file))
    actions.cancel(ledgers[ME], "release")
    views = views_of(study.consortium)

    state = {
        "task show": groups(r"release is (\w+)", views.command("task", "show", "release"))[0],
        "task list": groups(r"release +(\w+)", views.command("task", "list"))[0],
        "page of the data": groups(r"(cancelled|counting|running)", views.page("/tasks/release/data"))[0],
    }
    all_equal(state, "cancelled")
    assert views.answer("/api/v1/questions/release").json["question"]["progress"]["stage"] == "ended"
    assert "This question was ended before it had a result." in views.page("/tasks/release")
