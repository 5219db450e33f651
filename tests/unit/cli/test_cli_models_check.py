"""`fabric-fl models check`: a model on one's own patients, and its result on the ledger."""

import html
import json

import pytest
from committedstudy import commit, patients, study

from fabric_fl.blobs import BlobStore


@pytest.fixture(scope="module")
def logistic():
    return study("logistic", columns=["age", "stage"])


@pytest.fixture
def file(chain, clients, organisations, tmp_path, logistic):
    """A table of an organisation that may check the model of `diabetes`."""
    folder = tmp_path / "org1" / "blobs"
    commit(chain._chain, BlobStore(folder), "diabetes", *logistic)
    patients(9).to_csv(tmp_path / "own.csv", index=False)
    return tmp_path / "own.csv"


@pytest.mark.parametrize("organisations", [("Org1MSP", "Org2MSP", "Org3MSP", "Org4MSP")])
def test_models_check_signs_a_result_once_and_all_members_can_read_it(call, clients, file):
    first = call("models", "check", "diabetes", "--data", file, organisation=4).stdout
    assert "Of 100 pairs of your records the model ranks" in first
    assert "Nothing has been sent." in first
    assert clients["Org1MSP"].validations("diabetes") == ()
    for _ in range(2):
        signed = call("models", "check", "diabetes", "--data", file, "--sign", organisation=4).stdout
    assert "Checked in one organisation that did not train it:" in signed
    (record,) = clients["Org1MSP"].validations("diabetes")
    assert (record.participant, record.records) == ("Org4MSP", 300)
    told = json.loads(call("models", "check", "diabetes", "--data", file, "--format", "json", organisation=4).stdout)
    assert abs(told["pairs"] - record.pairs) <= 1
    assert abs(told["seen"] - record.seen) <= 2.5


def test_check_by_a_trainer_does_not_count_as_independent(call, file):
    signed = call("models", "check", "diabetes", "--data", file, "--sign").stdout
    assert "No other organisation has tested this model on its own records yet." in signed
    assert "You have trained this model, so this does not count as an independent check." in signed


def test_calculator_and_report_are_written_as_html_files(call, file, tmp_path):
    written = call("models", "calculator", "diabetes", "--out", tmp_path / "ward.html").stdout
    assert "No other organisation has tested this model on its own records yet." in written
    assert "How likely is diabetes?" in (tmp_path / "ward.html").read_text()
    call("report", "diabetes", "--out", tmp_path / "report.html")
    digits = call("results", "diabetes", "--format", "csv").stdout
    assert f"<pre>{digits}</pre>" in html.unescape((tmp_path / "report.html").read_text())
