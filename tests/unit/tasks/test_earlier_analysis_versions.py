"""An unchanged task file still describes its task after a release has added a version of the analysis."""

import json
from dataclasses import replace

import pytest
from living import SCHEMA
from organisations import ORGANISATIONS
from studies import schema

from fabric_fl.analyses.counts.creation import count_for_replacement
from fabric_fl.blobs import BlobStore
from fabric_fl.coordinator import create_task, read_task_file
from fabric_fl.data import DataSpec
from fabric_fl.ledger import LedgerRefused
from fabric_fl.ledger.memory import MemoryLedger
from fabric_fl.notices import WarningError
from fabric_fl.tasks.continuation import next_task
from fabric_fl.tasks.create import checked_draft
from fabric_fl.tasks.replace import replace_task

CREATOR = ORGANISATIONS[0]
COUNTS = {"days": (0, *[3] * 64), "age": (0, *[3] * 64), "shock": (0, 96, 96)}


def draft_of(folder, rate=0.3):
    (folder / "schema.yaml").write_text(SCHEMA)
    (folder / "stay.yaml").write_text(
        f"id: stay\ntrainers: [{', '.join(ORGANISATIONS)}]\ndata: schema.yaml\nmodel: {{kind: trees, rate: {rate}}}\n"
    )
    return read_task_file(folder / "stay.yaml").with_terms(DataSpec(schema(SCHEMA), COUNTS, "stay-data"))


@pytest.fixture
def earlier(tmp_path):
    """Return a ledger, a store and the task of trees that a release without a version `v` created there."""
    chain, store = MemoryLedger(ORGANISATIONS), BlobStore(tmp_path / "store")
    ledger = chain.client(CREATOR)
    ledger.init_consortium()
    for msp_id in ORGANISATIONS:
        chain.client(msp_id).register(f"Clinic {msp_id}")
    draft = draft_of(tmp_path)
    request = replace(draft.request, fields={**draft.request.fields, "v": 1, "flow": True})
    task = create_task(ledger, store, CREATOR, replace(draft, request=request).with_terms(request.terms))
    assert "v" not in json.loads(task.model.architecture)
    assert task.model.size < draft.spec["model"]["size"]
    return ledger, store, task


def test_creating_the_task_again_changes_nothing(earlier, tmp_path):
    ledger, store, task = earlier
    assert create_task(ledger, store, CREATOR, draft_of(tmp_path)) == task
    with pytest.raises(LedgerRefused, match="FL-CONFLICT"):
        create_task(ledger, store, CREATOR, draft_of(tmp_path, rate=0.1))


def test_only_a_changed_file_replaces_the_task_and_gets_the_newest_version(earlier, tmp_path):
    ledger, store, task = earlier
    assert replace_task(ledger, store, CREATOR, draft_of(tmp_path)) == (task, None)
    new, cancelled = replace_task(ledger, store, CREATOR, draft_of(tmp_path, rate=0.1))
    assert (cancelled, json.loads(new.model.architecture)["v"]) == ("stay", 3)


def test_an_error_filter_stops_a_task_before_its_counts(earlier, tmp_path, monkeypatch):
    ledger, store, _ = earlier
    monkeypatch.setenv("FABRIC_FL_WARNINGS", "error:FL-WARN-SMALL-REWARDS")
    file = tmp_path / "stay.yaml"
    file.write_text(file.read_text().replace("trees, rate: 0.3", "numpy-mlp") + "budget: 0\n")
    checked_draft(ledger, CREATOR, read_task_file(file))
    file.write_text(file.read_text().replace("budget: 0", "budget: 1"))

    with pytest.raises(WarningError):
        checked_draft(ledger, CREATOR, read_task_file(file))
    (tmp_path / "schema.yaml").write_text(SCHEMA.replace("age", "years"))  # Other columns need new counts.
    with pytest.raises(WarningError):
        count_for_replacement(ledger, store, None, read_task_file(file))


def test_a_repetition_keeps_the_version(earlier):
    ledger, _, task = earlier
    assert next_task(task, ledger.head(task.id), b"", "stay-2").spec["model"]["architecture"] == task.model.architecture
