"""A table that is added on a result's page comes back with predictions, and is not kept."""

import csv
import io
from urllib.parse import unquote

import pytest
import xlsxwriter
from committedstudy import commit, patients, study
from contract.contract_scenario import ORG1
from python_calamine import CalamineWorkbook
from scenes import RecordedScenario
from served_pages import ATTRIBUTES, ServedPages
from visitors import Visitor
from waiting import wait_for

from fabric_fl.blobs import BlobStore
from fabric_fl.learning import SavedModel
from fabric_fl.web.views.predictions import _as_header
from fabric_fl.workspace.folder import Workspace
from hlf.devnet.identity import Organization

PATH = "/tasks/risk/predictions"
NEW = "name;age;stage\n=1+1;71;III\nBo;34;I\nCy;;II\n"


@pytest.fixture(scope="module")
def pages(tmp_path_factory):
    folder = tmp_path_factory.mktemp("pages")
    scenario = RecordedScenario()
    commit(scenario.ledger, BlobStore(folder / "store"), "risk", *study("logistic", columns=["age", "stage"]))
    scenario.create(id="arrays")
    organisation = Organization.create("org1", ORG1, client_attributes=ATTRIBUTES)
    with ServedPages(scenario.ledger, folder, organisation, desk=Workspace(folder)) as served:
        yield served


@pytest.fixture(scope="module")
def analyst(pages):
    return Visitor(pages).come_in("Ann", "asker")


def predict(visitor, content, name="new.csv", path=PATH):
    """Add a table and ask for its predictions. Return the answer once nothing of either is stored."""
    answer = visitor.send(path, file=visitor.add(content, name))
    wait_for(lambda: not [*visitor.pages.taking.workspace.tables.glob("*/*")])
    return answer


def test_a_table_comes_back_with_the_predictions_of_the_saved_model(pages, analyst, tmp_path):
    (tmp_path / "model").write_bytes(pages.get("/tasks/risk/model").body)
    expected = SavedModel.load(tmp_path / "model").predict({"age": 71, "stage": "III"})["yes"]

    answer = predict(analyst, NEW)
    rows = list(csv.DictReader(io.StringIO(answer.body.decode("utf-8-sig")), delimiter=";"))

    assert f'action="{PATH}"' in analyst.get("/tasks/risk").text
    assert answer.headers["Content-Disposition"] == 'attachment; filename="new-predictions.csv"'
    assert answer.headers["X-Accel-Buffering"] == "no"
    assert [row["name"] for row in rows] == ["'=1+1", "Bo", "Cy"]
    assert float(rows[0]["diabetes: yes"].replace(",", ".")) == pytest.approx(expected, rel=1e-3)
    assert rows[2]["diabetes: yes"] == ""
    assert "model 1 of risk for 3 records. 1 of them lack a value" in unquote(answer.headers["X-Summary"])


def test_a_workbook_comes_back_as_a_workbook_in_which_text_stays_text(analyst):
    with xlsxwriter.Workbook(file := io.BytesIO(), {"strings_to_formulas": False}) as book:
        sheet = book.add_worksheet()
        sheet.write_row(0, 0, ["name", "age", "stage"])
        sheet.write_row(1, 0, ["=1+1", 71, "III"])

    answer = predict(analyst, file.getvalue(), "M%C3%A4rz.XLSX")
    header, row = (
        CalamineWorkbook.from_filelike(io.BytesIO(answer.body))
        .get_sheet_by_index(0, load_merged_cells=False)
        .to_python()
    )

    assert answer.headers["Content-Disposition"].endswith("M%C3%A4rz-predictions.xlsx")
    assert (row[0], header[3]) == ("=1+1", "diabetes: yes")  # A formula would be read as its value.
    assert 0.5 < row[3] < 1


def test_a_summary_is_limited_in_encoded_bytes_and_ends_with_a_whole_word():
    header = _as_header("患者\n" * 200)  # A word takes 18 bytes and a space, and the ellipsis 9.

    assert unquote(header, errors="strict") == "患者 " * 94 + "…"


@pytest.mark.parametrize(
    ("content", "task", "status", "said"),
    [
        (patients(9).drop(columns="age").to_csv(index=False), "risk", 422, "age"),
        (NEW, "arrays", 422, "arrays has no model that predicts for records"),
        (NEW, "nothing", 404, "nothing"),
    ],
    ids=["a missing column", "no model", "no task"],
)
def test_a_table_without_predictions_is_deleted_too(analyst, content, task, status, said):
    answer = predict(analyst, content, path=f"/tasks/{task}/predictions")

    assert answer.status == status
    assert said in answer.json["message"]
    assert "--" not in answer.text


def test_a_reader_is_told_who_can_predict(pages):
    page = Visitor(pages).come_in("Rea", "reader").get("/tasks/risk").text

    assert "An analyst or a data manager can add a table here" in page
    assert PATH not in page
