"""`python -m bench.beside_r` analyses public data sets as several organisations, and prints how far R agrees.

It needs the extra `examples`, and `Rscript` with the package survival. The rounds run in memory, with the digits that
a ledger would commit. R gets the pooled records (`beside_r.R`). For exact totals, the table has the digits
that agree. For totals that each organisation rounds, it has the largest difference, in standard errors or as a share.
"""

from __future__ import annotations

import json
import math
import subprocess
import sys
import tempfile
from collections.abc import Iterator
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

import numpy as np

from fabric_fl.analyses.report import Report
from fabric_fl.analyses.studies import new_study
from fabric_fl.data import ReadingOptions, SchemaError, Terms, read_table
from fabric_fl.data.counts import count_in_threes
from fabric_fl.data.plan import Plan
from fabric_fl.data.schemafile import schema_of
from fabric_fl.data.threes import chance_of
from fabric_fl.examples.trades import table
from hlf.machine.strictyaml import loads


@dataclass(frozen=True)
class Case:
    """A data set, with pandas expressions for the outcome, the yes-or-no column in question and further columns."""

    name: str
    kind: str
    y: str
    about: str
    others: tuple[str, ...] = ()
    time: str = ""
    start: str = ""
    patient: str = ""
    site: str | int = 3


CASES = (
    Case("medicaldata::indo_rct", "logistic", "outcome == '1_yes'", "rx == '1_indomethacin'", ("age",), site="site"),
    Case("carData::Wells", "logistic", "switch == 'yes'", "association == 'yes'", ("arsenic", "education"), site=5),
    Case("carData::Arrests", "logistic", "released == 'Yes'", "employed == 'Yes'", ("age", "checks"), site=4),
    Case("geepack::ohio", "logistic", "resp == 1", "smoke == 1", ("age",), patient="id"),
    Case("AER::NMES1988", "poisson", "visits", "insurance == 'yes'", ("chronic", "school"), site="region"),
    Case("AER::DoctorVisits", "poisson", "visits", "gender == 'female'", ("illness", "reduced"), site=5),
    Case("AER::SwissLabor", "linear", "education", "foreign == 'yes'", ("age", "youngkids"), site=4),
    Case("survival::nwtco", "cox", "rel == 1", "histol == 2", ("age",), "edrel", site=4),
    Case("survival::nafld1", "cox", "status == 1", "male == 1", ("age",), "futime", site=5),
    Case("MASS::Aids2", "cox", "status == 'D'", "age >= 40", (), "death - diag", site="state"),
    Case("survival::bladder2", "cox", "event == 1", "rx == 2", ("size",), "stop - start", patient="id"),
    Case("survival::heart", "cox", "event == 1", "transplant == 1", ("age",), "stop", "start", "id"),
)
HEADER = ("data set", "ratio", "error", "Table 1", "quartiles", "risks", "their error", "AUC", "log-rank", "curves")


def records(case: Case) -> Any:
    """Return a case's columns, and the organisation of each record: the real one, or dealt by patient."""
    data = table(*case.name.split("::"))
    named = {"y": case.y, "t": case.about, "time": case.time, "start": case.start}
    named |= {f"x{place}": other for place, other in enumerate(case.others)}
    frame = data[[]].assign(**{name: (data.eval(text) * 1).round(2) for name, text in named.items() if text})
    frame["patient"] = data[case.patient or "rownames"].factorize()[0]
    frame["site"] = data[case.site].factorize()[0] if isinstance(case.site, str) else frame.patient % case.site
    return frame[frame.groupby("site").patient.transform("nunique") >= 10]


def analysed(case: Case, frame: Any, kind: str, **options: Any) -> Report:
    """Return what the organisations find together."""
    columns: list[dict[str, Any]] = []
    for name in frame.columns.drop(["patient", "site"]):
        values, unit = frame[name], {"unit": "days"} if name in ("time", "start") and not case.patient else {}
        if name == "t" or (name == "y" and case.kind in ("logistic", "cox")):
            columns.append({"name": name, "kind": "yes-no"})
        else:
            ends = {"low": min(0, math.floor(values.min())), "high": 2 * math.ceil(values.max()) + 1}
            columns.append({"name": name, "kind": "number", "decimals": 2 * (values.dtype.kind == "f"), **ends, **unit})
    fields = {"columns": columns, "target": "y", "group": case.patient and {"name": "patient"}}
    fields |= {"from": case.start and "start"}
    schema = schema_of(loads(json.dumps({key: value for key, value in fields.items() if value}), "", SchemaError))
    tables = [read_table(own, schema, ReadingOptions(decimal=".")) for _, own in frame.groupby("site")]
    chances = [chance_of(bytes([site])) for site in range(len(tables))]
    counts = [count_in_threes(*pair) for pair in zip(tables, chances, strict=True)]
    totals = {name: tuple(map(sum, zip(*(each[name] for each in counts), strict=True))) for name in counts[0]}
    terms = replace(Terms(schema, totals, "counts"), plan=Plan("What differs?", about="t"))
    study, model = new_study(kind, {"organisations": len(tables), **options}, terms), None
    sites = [(study.at_home(own, chance), study.usable(own)) for own, chance in zip(tables, chances, strict=True)]
    for _ in range(study.rounds):
        model = np.mean([site.digits(site.totals(own, model), None) for site, own in sites], axis=0).astype(np.float32)
        if study.evaluate(model).get("step", 1.0) <= 1e-5:
            break
    assert model is not None
    return study.report(model)


def in_r(frame: Any, asked: dict[str, Any]) -> dict[str, Any]:
    """Return R's numbers by name."""
    with tempfile.NamedTemporaryFile(suffix=".csv") as file:
        frame.to_csv(file.name, index=False)
        command = ["Rscript", str(Path(__file__).with_suffix(".R")), file.name, *map(str, asked.values())]
        done = subprocess.run(command, stdout=subprocess.PIPE, text=True, check=True)
    return {name: np.array(numbers, float) for name, *numbers in map(str.split, done.stdout.splitlines())}


def digits(ours: Any, theirs: Any) -> str:
    """Return the fewest leading digits that agree."""
    return str(int(-math.log10(max(float(np.abs(np.array(ours) / theirs - 1).max()), 1e-15))))


def compared(case: Case) -> Iterator[tuple[str, str]]:
    """Yield the cells of a case's row."""
    frame, time = records(case), {"time": "time"} if case.time else {}
    report = analysed(case, frame, case.kind, **time)
    curves = analysed(case, frame, "survival", by="t", **time) if case.time else None
    findings, drawn = report.findings, curves and curves.findings and curves.findings.curves
    assert findings is not None
    times = ",".join(str(each.value) for each in drawn.times[1:]) if drawn else "0"
    r = in_r(frame, {"kind": case.kind, "horizon": findings.horizon.value if findings.horizon else 0, "times": times})
    rows = [row for row in report.records if row["term"] != "intercept"]
    yield "data set", f"{case.name} ({len(frame):,} records, {frame.site.nunique()} organisations)"
    yield "ratio", digits([row["coefficient"] / row["per"] for row in rows], r["coefficients"])
    yield "error", digits([row["standard_error"] / row["per"] for row in rows], r["errors"])
    if case.others and not case.patient:
        groups = analysed(case, frame, "summary", by="t", columns=["x0"]).records
        yield "Table 1", digits([row[name] for name in ("mean", "deviation", "p") for row in groups], r["table"])
        quartiles = [row[name] for row in groups for name in ("lower_quartile", "median", "upper_quartile")]
        yield "quartiles", f"{np.abs(quartiles - r['quartiles']).max() / frame.x0.std():.2f} SD"
    if (comparison := findings.comparison) and comparison.difference and (error := comparison.difference.error):
        yield "risks", f"{abs(comparison.difference.value - np.diff(r['risks'])[0]) / error:.2f} SE"
        yield "their error", f"{abs(error / r['error'][0] - 1):.1%}" if "error" in r else ""
    if "auc" in report.facts:
        yield "AUC", f"{abs(report.facts['auc'] - r['auc'][0]):.3f}"
    if curves is not None:
        yield "log-rank", digits(curves.facts["log_rank"], r["logrank"])
    if drawn:
        yield "curves", f"{np.abs(np.ravel([curve.survival[1:] for curve in drawn.curves]) - r['curves']).max():.3f}"


def main() -> None:
    """Print a row for each case whose name has the first argument in it, or for all."""
    print(f"| {' | '.join(HEADER)} |\n|---|{'--:|' * (len(HEADER) - 1)}")
    for case in CASES:
        if "".join(sys.argv[1:2]) in case.name:
            cells = dict(compared(case))
            print(f"| {' | '.join(cells.get(name, '') for name in HEADER)} |", flush=True)


if __name__ == "__main__":
    main()
