"""A result's page saves the predictions for a table, and says what they hold or why there are none."""

from browser import browser, needs_chromium
from committedstudy import commit, study
from contract.contract_scenario import ORG1
from scenes import RecordedScenario
from served_pages import ATTRIBUTES, ServedPages

from fabric_fl.blobs import BlobStore
from fabric_fl.workspace.folder import Workspace
from hlf.devnet.identity import Organization

pytestmark = needs_chromium


def test_a_table_is_downloaded_with_its_predictions(tmp_path):
    scenario = RecordedScenario()
    commit(scenario.ledger, BlobStore(tmp_path / "store"), "risk", *study("logistic", columns=["age", "stage"]))
    organisation = Organization.create("org1", ORG1, client_attributes=ATTRIBUTES)
    (tmp_path / "März.csv").write_text("age,stage\n71,III\n34,I\n")
    (tmp_path / "other.csv").write_text("weight,stage\n71,III\n34,I\n")

    with (
        ServedPages(scenario.ledger, tmp_path, organisation, desk=Workspace(tmp_path)) as pages,
        browser(tmp_path / "browser") as window,
    ):
        page = window.new_page()
        page.goto(pages.log_in().link)
        page.get_by_role("button", name="Continue").click()
        page.wait_for_url(f"{pages.url}/")
        page.goto(f"{pages.url}/tasks/risk")
        field = page.get_by_label("Drop a table of new records")

        field.set_input_files(tmp_path / "other.csv")
        page.get_by_text("no column for age").wait_for()
        with page.expect_download() as download:
            field.set_input_files(tmp_path / "März.csv")
        page.get_by_text("März-predictions.csv has the predictions of model 1 of risk for 2 records.").wait_for()

        assert download.value.suggested_filename == "März-predictions.csv"
        assert (
            download.value.path().read_text("utf-8-sig").startswith("age,stage,diabetes: yes,diabetes: no\n71,III,0.")
        )
