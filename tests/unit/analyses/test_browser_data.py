"""The browser's script, run here by Node, recomputes each kind of analysis from its committed sums."""

import base64
import json
import shutil
import subprocess
from pathlib import Path

import pytest
from committedstudy import SCHEMA, study

import fabric_fl
from fabric_fl.aggregation import ModelBlob, Tensors, encode
from fabric_fl.analyses.browser_data import GIVEN, recomputation_metadata

SCRIPT = Path(fabric_fl.__file__).parent / "web/static/recompute.js"
NUMBER = SCHEMA.replace("target: diabetes", "target: days")
FLAGGED = SCHEMA.replace("high: 100}", "high: 100, if_missing: flag}")
COLUMNS = ["age", "stage"]
STUDIES = {
    "linear": ("linear", NUMBER, {"columns": [*COLUMNS, "age:stage"]}),
    "linear, one level": ("linear", NUMBER, {"columns": COLUMNS, "level": "common"}),
    "linear, robust": ("linear", NUMBER, {"columns": COLUMNS, "robust": True}),
    "logistic": ("logistic", SCHEMA, {"columns": [*COLUMNS, "age:age"], "reference": {"stage": "III"}}),
    "logistic, one level": ("logistic", SCHEMA, {"columns": COLUMNS, "level": "common"}),
    "logistic, penalty": ("logistic", FLAGGED, {"columns": COLUMNS, "penalty": 2}),
    "logistic, subgroups": ("logistic", SCHEMA, {"columns": [*COLUMNS, "age:stage"], "within": "stage"}),
    "poisson": ("poisson", NUMBER, {"columns": COLUMNS}),
    "poisson, not robust": ("poisson", NUMBER, {"columns": COLUMNS, "robust": False}),
    "cox": ("cox", SCHEMA, {"columns": COLUMNS, "time": "days"}),
    "logistic of version 3": ("logistic", SCHEMA, {"columns": COLUMNS, "v": 3}),
    "risks": ("logistic", SCHEMA, {"columns": [*COLUMNS, "age:stage"], "about": "age"}),
    "risks of levels": ("logistic", SCHEMA, {"columns": COLUMNS, "about": "stage"}),
    "rates": ("poisson", NUMBER, {"columns": [*COLUMNS, "diabetes"], "about": "diabetes"}),
    "means": ("linear", NUMBER, {"columns": COLUMNS, "about": "age"}),
    "means, robust": ("linear", NUMBER, {"columns": COLUMNS, "about": "age", "robust": True}),
    "means in subgroups, robust": (
        "linear",
        NUMBER,
        {"columns": [*COLUMNS, "age:stage"], "about": "age", "within": "stage", "robust": True},
    ),
    "adjusted curves": ("cox", SCHEMA, {"columns": COLUMNS, "time": "days", "about": "age"}),
    "curves beside a hazard ratio": ("cox", SCHEMA, {"columns": ["stage"], "time": "days"}),
    "weighted curves of groups": ("survival", SCHEMA, {"time": "days", "by": "stage"}),
    "a weighted curve of all": ("survival", SCHEMA, {"time": "days"}),
    "curves of groups": ("survival", SCHEMA, {"time": "days", "by": "stage", "step": 50}),
    "a curve of all": ("survival", SCHEMA, {"time": "days", "step": 50}),
    "a life table of groups": ("survival", SCHEMA, {"time": "days", "by": "stage", "v": 3}),
    "a life table of all": ("survival", SCHEMA, {"time": "days", "v": 3}),
    "summary": ("summary", FLAGGED, {}),
    "trees": ("trees", SCHEMA, {"trees": 4, "depth": 3}),
    "a scorecard": ("trees", SCHEMA, {"trees": 9, "depth": 1}),
    "a scorecard of a number": ("trees", NUMBER, {"trees": 9, "depth": 1}),
    "the first linear": ("linear", NUMBER, {"columns": [*COLUMNS, "age:stage"], "first": True}),
    "the first linear, robust": ("linear", NUMBER, {"columns": COLUMNS, "robust": True, "first": True}),
    "the first logistic": ("logistic", SCHEMA, {"columns": [*COLUMNS, "age:age"], "first": True}),
    "the first poisson": ("poisson", NUMBER, {"columns": COLUMNS, "first": True}),
    "the first cox": ("cox", SCHEMA, {"columns": COLUMNS, "time": "days", "first": True}),
    "the first curves": ("survival", SCHEMA, {"time": "days", "by": "stage", "step": 50, "first": True}),
    "the first summary": ("summary", SCHEMA, {"first": True}),
}
needs_node = pytest.mark.skipif(
    shutil.which("node") is None, reason="node is not on PATH: no study was solved by the script"
)
RUN = """
const cases = JSON.parse(require("fs").readFileSync(0, "utf8"));
console.log(JSON.stringify(cases.map(([sums, it]) => recompute(new Uint8Array(Buffer.from(sums, "base64")), it))));
"""


def prepared(name):
    kind, text, fields = STUDIES[name]
    made, model = study(kind, text=text, **fields)
    report = made.report(model)
    sums = encode(ModelBlob(Tensors.in_order([("sums", model)])))
    return sums, recomputation_metadata(made, model, report)


def solved(cases):
    """Run the script in Node.js on each pair of sums and their metadata, and return its results."""
    written = json.dumps([(base64.b64encode(sums).decode(), it) for sums, it in cases], allow_nan=False)
    program = SCRIPT.read_text(encoding="utf-8") + RUN
    done = subprocess.run(["node", "-e", program], input=written, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stderr
    return json.loads(done.stdout)


def numbers(it):
    told = [*it["records"], it["facts"]]
    return sum(type(value) in (int, float) for each in told for name, value in each.items() if name not in GIVEN)


@needs_node
def test_browser_script_recomputes_every_number_of_every_kind_of_analysis():
    cases = {name: prepared(name) for name in STUDIES}
    answers = dict(zip(cases, solved(cases.values()), strict=True))
    assert {name: answer["wrong"] for name, answer in answers.items()} == {name: [] for name in STUDIES}
    assert {name: answer["count"] for name, answer in answers.items()} == {
        name: numbers(it) for name, (_, it) in cases.items()
    }
    assert min(answer["count"] for answer in answers.values()) > 5


@needs_node
def test_browser_script_detects_a_changed_digit_in_a_result():
    cases = [prepared(name) for name in ("logistic", "the first cox", "summary", "trees")]
    fields = []
    for _, it in cases:
        row = it["records"][-1]
        field = next(name for name, value in row.items() if type(value) is float and name not in GIVEN)
        row[field] = row[field] * (1 + 1e-7) + 1e-9
        fields.append([f"{row.get('term') or row['column']} {field}"])
    assert [answer["wrong"] for answer in solved(cases)] == fields
