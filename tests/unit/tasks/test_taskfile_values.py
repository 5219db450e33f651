"""Exponents and booleans in a task file mean what their author expects."""

import json

import pytest
from organisations import ORGANISATIONS

from fabric_fl.blobs import BlobStore
from fabric_fl.coordinator import create_task, read_task_file
from fabric_fl.data import DataSpec
from fabric_fl.ledger.memory import MemoryLedger
from fabric_fl.tasks.resolve import resolve

SCHEMA = """columns:
- {name: cost, kind: number, low: 0, high: 1e6, usual: [1e2, 2.5e+3]}
- {name: late, kind: yes-no}
target: late
"""


@pytest.fixture
def read(tmp_path):
    def draft(text):
        (tmp_path / "schema.yaml").write_text(SCHEMA)
        (tmp_path / "task.yaml").write_text(f"id: 1e3\ntrainers: {list(ORGANISATIONS)}\ndata: schema.yaml\n{text}\n")
        return read_task_file(tmp_path / "task.yaml")

    return draft


def test_an_exponent_is_a_number_wherever_a_number_may_be(read):
    spec = read("config: {lr: 1e-3, tag: '1e-3'}\nmax_examples: 1e5\ntraining: {batch_size: 1.5e2}").spec

    assert json.loads(spec["config"]) == {"lr": 0.001, "tag": "1e-3"}
    assert (spec["id"], spec["max_examples"], spec["training"]["batch_size"]) == ("1e3", 100_000, 150)
    assert DataSpec.from_text(spec["data"]).schema.column("cost").high == "1000000"


def test_masking_takes_a_boolean(read):
    assert read("masking: true").spec == read("masking: yes").spec == read("masking: {groups: 1}").spec
    assert read("masking: true").spec == read("").spec
    assert "masking" not in read("masking: false").spec


def test_a_word_that_becomes_a_boolean_gets_a_warning(read):
    (note,) = read("config: {country: NO, quoted: 'on', shuffle: true}").notes
    assert note.endswith('line 4: config.country: NO is read as false: write false, or "NO" if you mean the text')


def test_an_unchanged_file_matches_a_task_that_has_its_exponent_as_text(read, tmp_path):
    chain, store, creator = MemoryLedger(ORGANISATIONS), BlobStore(tmp_path / "store"), ORGANISATIONS[0]
    ledger = chain.client(creator)
    ledger.init_consortium()
    for msp_id in ORGANISATIONS:
        chain.client(msp_id).register(f"Clinic {msp_id}")
    task = create_task(ledger, store, creator, read("config: {lr: '1e-3'}"))

    assert create_task(ledger, store, creator, read("config: {lr: 1e-3}")) == task
    assert resolve(ledger, read("config: {lr: 1e-3}\nrounds: 7")).spec["config"] == '{"lr":0.001}'
