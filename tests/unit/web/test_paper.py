"""`fabric-fl paper`: tables, figures and methods of a study, from committed models alone."""

import base64
import csv
import html
import io
import re
import xml.etree.ElementTree as ElementTree

import committedstudy
import pytest
from studies import lifelines
from studytask import ARRESTS, Study

from fabric_fl.blobs import BlobReader, BlobStore
from fabric_fl.errors import FabricFLError
from fabric_fl.models import CommittedModels
from fabric_fl.web.charts.journal_figures import figures
from fabric_fl.web.paper import paper_of
from fabric_fl.web.tables import results_table

pytestmark = pytest.mark.filterwarnings("ignore")  # of lifelines


@pytest.fixture
def release(tmp_path, worker):
    return lambda model, schema=ARRESTS: Study(tmp_path, worker, model, schema, lifelines.datasets.load_rossi())


def paper(release, tmp_path):
    """Return the paper as a member without data writes it."""
    reader = BlobReader(BlobStore(tmp_path / "reader"), release.consortium.stores)
    ledger = release.consortium.ledgers["Org2MSP"]
    return paper_of(ledger, "release", lambda task: CommittedModels(ledger, reader, task))


def written(release, tmp_path):
    return paper(release, tmp_path).contents()


def test_paper_has_all_tables_figures_and_methods_from_the_ledger_alone(release, tmp_path):
    study = release("{kind: logistic, columns: [fin, age, prio]}")
    study.create()
    study.run()
    files = written(study, tmp_path)
    page = html.unescape(files["paper.html"]).replace("\N{NO-BREAK SPACE}", " ")

    assert set(files) == {
        *("paper.html", "flow.csv", "people.csv", "ratios.csv", "variables.csv", "covariance.csv"),
        *("figure-1.svg", "figure-2.svg"),
    }
    assert re.search(r">prio</th>\s*<td[^>]*>1\.\d+ \(1\.\d+ to 1\.\d+\)</td>", page)
    assert re.search(r">analysed</th>\s*<td[^>]*>432</td>", page)
    assert "Logistic regression with a separate intercept for each organisation related arrest to fin, age" in page
    assert "organisations recomputed each round (model SHA-256 " in page
    assert "This does not prove that each organisation's totals match its records." in page
    assert "No earlier analysis has used these organisations' tables." in page  # counting is none
    assert "Org1MSP, Org2MSP and Org3MSP analysed their records together" in page
    rows = list(csv.DictReader(io.StringIO(files["ratios.csv"].removeprefix("\ufeff"))))
    assert {"coefficient", "standard_error", "crude", "organisations_p"} <= rows[1].keys()
    for name, text in files.items():
        if name.endswith(".svg"):
            ElementTree.fromstring(text)
            assert base64.b64encode(text.encode()).decode() in page  # it stays when the page is sent alone


def test_paper_describes_the_analysed_people_without_a_further_sum(release, tmp_path):
    """Means, deviations and shares are those of the pooled records, which nobody has."""
    study = release("{kind: cox, time: week, columns: [fin, age, prio]}")
    study.create()
    study.run()
    told = dict(list(csv.reader(io.StringIO(written(study, tmp_path)["people.csv"])))[1:])

    people = study.people
    for name, unit in (("age", "age, years"), ("prio", "prio")):
        mean, deviation = told[unit].removesuffix(")").split(" (")
        assert float(mean) == pytest.approx(people[name].mean(), abs=0.006)
        assert float(deviation) == pytest.approx(people[name].std(), abs=0.006)
    assert told["fin: yes"] == f"{people.fin.sum()} ({100 * people.fin.mean():.1f} %)"
    assert told["arrest: yes"] == f"{people.arrest.sum()} ({100 * people.arrest.mean():.1f} %)"


def test_the_paper_of_a_withdrawn_result_begins_with_a_warning(release, tmp_path):
    study = release("{kind: linear, columns: [fin, prio]}", ARRESTS.replace("target: arrest", "target: age"))
    study.create()
    study.run()
    assert "Do not use" not in written(study, tmp_path)["paper.html"]

    study.consortium.ledgers["Org1MSP"].withdraw_task("release", "Ages < 18 were wrong")

    warning = "Do not use this result: Org1MSP has withdrawn it. Its reason: “Ages < 18 were wrong”"
    assert html.escape(warning) in written(study, tmp_path)["paper.html"].partition("<h1>")[0]
    assert next(iter(paper(study, tmp_path).sheets().values())) == [[warning]]


def test_two_columns_with_almost_the_same_information_give_a_note_instead_of_a_table(monkeypatch):
    monkeypatch.setattr("fabric_fl.analyses.regression.coefficient_table.VIF_LIMIT", 20)
    study, model = committedstudy.study("logistic", columns=["age", "days", "stage"])

    table = results_table(study.report(model), "diabetes", name="ratios")

    assert not table.rows
    assert "age and days contain almost the same information" in table.notes[0]


@pytest.mark.parametrize(("fields", "has_intervals"), [({}, False), ({"step": 50}, True)])
def test_the_caption_of_curves_names_intervals_only_if_they_are_drawn(fields, has_intervals):
    study, model = committedstudy.study("survival", time="days", **fields)

    ((caption, _),) = figures(study.report(model), "diabetes")

    assert ("95% intervals" in caption) is has_intervals


def test_a_study_without_a_table_has_no_paper(release, tmp_path):
    study = release("{kind: cox, time: week, columns: [fin, age, prio]}")
    study.create()
    with pytest.raises(FabricFLError, match="release has no table yet"):
        written(study, tmp_path)
