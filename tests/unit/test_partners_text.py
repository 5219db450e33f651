"""Text that a partner has written cannot control another member's terminal, or reverse its pages and reports."""

import contextlib
import html
import io
import json
import logging
import re
import subprocess
import zipfile
from dataclasses import replace
from functools import partial

import pytest
from committedstudy import commit, patients
from contract.contract_scenario import ORG1, ORG2
from pilot import Pilot
from scenes import Consortium
from served_pages import ATTRIBUTES, Client, ServedPages, routes_of
from studies import run, schema, tables_of, told_in_threes
from unit.web.test_routes_and_roles import settings
from visitors import Visitor

from fabric_fl._util.command_text import command_line, last_argument, with_options
from fabric_fl._util.terminal import json_text
from fabric_fl.analyses.registry import new_study
from fabric_fl.blobs import BlobStore
from fabric_fl.cli.support.live_output import LiveLines
from fabric_fl.cli.support.logs import TextFormatter
from fabric_fl.data.analysis_plan import AnalysisPlan
from fabric_fl.data.formats.export import csv_line
from fabric_fl.data.population import Population
from fabric_fl.errors import FabricFLError
from fabric_fl.ledger import FLLedger
from fabric_fl.network.consortium import Address, Organisation
from fabric_fl.network.membership.invitation import Request
from fabric_fl.notices import Notice, warn
from fabric_fl.web.rendering import environment
from fabric_fl.workspace.folder import Workspace
from fl_chaincode.caller import Caller
from fl_chaincode.memory import MemoryContract
from hlf import gateway
from hlf.devnet.identity import Organization
from hlf.osutil.harmless_text import harmless

# Each text gets the worst that its reader admits: the contract's lines, a schema's names, or any text.
OVERRIDES = "\u202e\u202d\u202b\u2067"
IN_NAMES = f"{OVERRIDES}\x9b8m\x85"
ANYTHING = f"{IN_NAMES}\x1b]0;title\x07\r\x08\u2028"
RAW = re.compile("[\x00-\x08\x0b\x0c\x0e-\x1f\x7f-\x9f\u2028-\u202e\u2066-\u2069]|\r(?!\n)")
IN_FORM = re.compile(r' (?:name|value)="[^"]*"')
RIGHT_TO_LEFT = ["בית חולים \u200f(א)\u200e", "مستشفى \u061c١٢", "می\u200cخواهم", "👩\u200d⚕️"]  # noqa: RUF001

MARKERS = [
    "NAME",
    "DESCRIPTION",
    "CONTACT",
    "PRICES",
    "JOB",
    "TERMS",
    "REFERENCE",
    "REASON",
    "CONFIG",
    "OWN",
    "QUESTION",
    "MESSAGE",
    "POPULATION",
    "COLUMN",
    "UNIT",
    "LEVEL",
    "TARGET",
]
COMMANDS = """\
todo; balances; participant list; prices show; orders list; market list; market volumes;
consortium show; consortium motions; task list; task show risk; task show risk --all; task show own;
task show gone; task validators own; scores own; round list own; models list risk; data show risk; data sent;
task show own --all; results risk; ledger list task; ledger list motion;
ledger read task/own; ledger history task/own"""
WITHOUT_JSON = """\
results risk --format csv; results risk --format csv --decimal comma; results risk --format formula;
report risk --out out/risk.html --no-recompute; report gone --out out/gone.html --no-recompute; paper risk --out out;
models calculator risk --out out/calculator.html; market confirm sale wrong; models predict risk --data none --out x"""


def marked(marker, characters=OVERRIDES):
    return f"x{marker}{characters}x"


def analysis():
    """Return a regression, and its model, whose creator has chosen every text."""
    column, level, target = (marked(marker, IN_NAMES) for marker in ("COLUMN", "LEVEL", "TARGET"))
    columns = [
        {"name": column, "kind": "number", "low": 18, "high": 100, "unit": marked("UNIT", IN_NAMES)},
        {"name": "stage", "kind": "category", "levels": ["I", "II", {"name": level, "aliases": ["III"]}]},
        {"name": target, "kind": "yes-no"},
    ]
    frames = [patients(site).rename(columns={"age": column, "diabetes": target}) for site in range(3)]
    tables = tables_of(frames, schema(json.dumps({"columns": columns, "target": target})))
    plan = AnalysisPlan(
        marked("QUESTION", IN_NAMES),
        message=marked("MESSAGE", IN_NAMES),
        population=Population("ward", marked("POPULATION", IN_NAMES)),
    )
    study = new_study("logistic", {"organisations": 3}, replace(told_in_threes(tables), plan=plan))
    return study, run(study, tables, lambda model: study.evaluate(model)["step"] <= 1e-5)[0]


def client_of(scenario, msp_id):
    return FLLedger(Client(MemoryContract(scenario.ledger, Caller(msp_id, "user", "client", ATTRIBUTES))), patience=0)


def write_everywhere(scenario, store):
    """Have the second organisation fill each free text of the ledger."""
    me, partner = client_of(scenario, ORG1), client_of(scenario, ORG2)
    partner.update_profile(name=marked("NAME"), description=marked("DESCRIPTION"), contact=marked("CONTACT"))
    partner.publish_prices("list", {"gpu": 1}, marked("PRICES"))
    me.publish_prices("list", {"gpu": 1})
    coins = [scenario.mint(owner, 100, f"coin-{number}") for number, owner in enumerate((ORG2, ORG2, ORG1))]
    partner.place_order("job", coins[:1], provider=ORG1, service="gpu", version=1, quantity=1, job=marked("JOB"))
    partner.make_offer("theirs", coins[1:2], amount=10, price=100, currency="EUR", terms=marked("TERMS"))
    me.make_offer("sale", coins[2:], amount=10, price=100, currency="EUR")
    partner.take_offer(ORG1, "sale", "-" + marked("REFERENCE"))
    config = json.dumps({"note": marked("CONFIG", ANYTHING)}, ensure_ascii=False, separators=(",", ":"))
    scenario.create(id="own", config=config, own=[marked("OWN", ANYTHING)], model__architecture=ANYTHING)
    scenario.create(id="gone", start="joined")
    me.withdraw_task("gone", marked("REASON"))
    places = [Address("localhost", port) for port in (9051, 9054, 9052)]
    entry = Organisation("guest", "GuestMSP", (places[0],), *places[1:])
    request = Request("0" * 64, "Guest", OVERRIDES, entry)
    partner.vote_on_motion(request.motion, "admit", "GuestMSP", attachment=request.text)
    partner.vote_on_motion("forged", "admit", "OtherMSP", attachment=ANYTHING)
    commit(scenario.ledger, store, "risk", *analysis())
    return request


def texts_in(content):
    """Return the text of a file, or of each file in an archive or a workbook."""
    if not zipfile.is_zipfile(io.BytesIO(content)):
        return [content.decode()]
    with zipfile.ZipFile(io.BytesIO(content)) as archive:
        texts = [text for name in archive.namelist() for text in texts_in(archive.read(name))]
    return [re.sub("_x([0-9A-F]{4})_", lambda code: chr(int(code[1], 16)), text) for text in texts]


def all_pages(scenario, folder, monkeypatch, motion):
    settings(folder)
    organisation = Organization.create("org1", ORG1, client_attributes=ATTRIBUTES)
    members = partial(Pilot(folder, monkeypatch).members, organisation)
    options = {"signs": True, "desk": Workspace(folder), "approval": True, "members": members}
    with ServedPages(scenario.ledger, folder, organisation, **options) as pages:
        owner = Visitor(pages, pages.log_in().token)
        names = {"msp_id": ORG2, "who": motion, "number": 1, "draft": "-", "decision": "transfer", "purpose": "-"}
        routes = {route[4:].replace(":int", "") for route in routes_of(pages) if route.startswith("GET")}
        routes -= {"/changes", "/tasks/{task}/audit", "/tasks/{task}/model"}  # a stream, and data for programs
        paths = {route.format(task=task, **names) for route in routes for task in ("risk", "own", "gone")}
        answers = {path: owner.get(path) for path in paths}
    assert [path for path, answer in answers.items() if answer.status == 500] == []
    return {path: "".join(texts_in(answer.body)) for path, answer in answers.items()}


def test_no_text_of_a_partner_reaches_a_terminal_a_page_or_a_report_raw(call, tmp_path, monkeypatch):
    scenario = Consortium()
    (tmp_path / "org1/blobs").symlink_to(tmp_path / "store")
    (tmp_path / "out").mkdir()
    request = write_everywhere(scenario, BlobStore(tmp_path / "store"))
    network = type("Gateway", (), {"network": lambda _self, _channel: client_of(scenario, ORG1)})
    monkeypatch.setattr(gateway, "connect", lambda _profile: contextlib.nullcontext(network()))
    monkeypatch.chdir(tmp_path)

    commands = [command.split() for command in COMMANDS.split(";")]
    commands += [[*words, "--json"] for words in commands] + [command.split() for command in WITHOUT_JSON.split(";")]
    results = {" ".join(words): call(*words) for words in commands}
    shown = {command: (result.stdout_bytes + result.stderr_bytes).decode() for command, result in results.items()}
    shown |= {file.name: "".join(texts_in(file.read_bytes())) for file in (tmp_path / "out").iterdir()}
    pages = all_pages(scenario, tmp_path, monkeypatch, request.motion)
    shown |= {path: html.unescape(IN_FORM.sub("", page)) for path, page in pages.items()}  # Forms send exact values.

    failed = {command: result.stderr for command, result in results.items() if result.exit_code}
    assert [*failed] == ["market confirm sale wrong", "models predict risk --data none --out x"], failed
    assert {
        place: text[found.start() - 30 :][:60] for place, text in shown.items() if (found := RAW.search(text))
    } == {}
    for_people = "".join(
        text for place, text in shown.items() if not place.startswith("ledger") and "json" not in place
    )
    assert [marker for marker in MARKERS if f"x{marker}" not in for_people] == []

    # The command that `todo` prints still has the exact reference.
    (line,) = re.findall("fabric-fl market confirm .*", shown["todo"])
    assert call(*words_in_bash(line)[1:]).exit_code == 0


def words_in_bash(line):
    return subprocess.check_output(["bash", "-c", f"printf '%s\\0' {line}"]).decode().split("\0")[:-1]


@pytest.mark.parametrize("word", ["-7", "--", "a -- b", "it's", f"'{ANYTHING}' $HOME", *RIGHT_TO_LEFT])
def test_a_command_to_copy_keeps_its_words(word):
    line = with_options(command_line("market", *last_argument(word)), "--profile org1")

    assert not RAW.search(line)
    expected = ["--profile", "org1", "--", word] if word.startswith("-") else [word, "--profile", "org1"]
    assert words_in_bash(line) == ["fabric-fl", "market", *expected]


@pytest.mark.parametrize("text", [*RIGHT_TO_LEFT, "two\r\nlines\n\tindented"])
def test_ordinary_text_in_any_script_is_unchanged(text):
    assert harmless(text) is text


def test_overrides_are_dropped_and_control_characters_are_spelt_out():
    assert harmless("a\u202eb\u2066\x1b[8m\rc\n") == "ab\\x1b[8m\\rc\n"
    assert harmless("a\n\tb", is_one_line=True) == "a\\n\\tb"


def test_errors_warnings_logs_and_progress_are_harmless_in_programs_too(caplog):
    error = FabricFLError(ANYTHING, remedy=ANYTHING)
    warn(logging.getLogger("a program"), "FL-WARN-STORE", "100%% of %s", ANYTHING)
    logged = TextFormatter().format(logging.makeLogRecord({"msg": "%s", "args": (ANYTHING,)}))
    LiveLines(progress := io.StringIO()).show(1, ANYTHING)

    texts = [str(error), *error.__notes__, *caplog.messages, Notice("FL-WARN-STORE", ANYTHING), logged]
    for text in (*texts, progress.getvalue()):
        assert "title" in text
        assert not RAW.search(text)


def test_json_forms_and_copies_of_your_own_table_stay_exact():
    page = environment().from_string('<input type="hidden" value="{{ text }}">{{ text }}').render(text="a\u202e\x9b")

    assert page == '<input type="hidden" value="a&#8238;\x9b">a\\x9b'
    assert json.loads(json_text([ANYTHING])) == [ANYTHING]
    assert csv_line("a\u202b", is_own=True) == "a\u202b\r\n"
