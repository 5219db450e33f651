"""Each kind of column, from an organisation's file through everything that reads columns.

A new kind needs an example in `tests/support/columnkinds.py`. Then the tests name each reader that does not know it;
`tests/integration/test_tff_tables.py` has that of exported Keras models.
"""

import numpy as np
import pytest
from columnkinds import EXAMPLES, OF_MODELS

from fabric_fl.analyses.regression.design_matrix import predictors
from fabric_fl.data import DataSpec, ReadingOptions, SchemaError, read_table
from fabric_fl.data.counts import count, count_rounded, join, split
from fabric_fl.data.random_rounding import keyed_uniform
from fabric_fl.data.schemafile import schema_of
from fabric_fl.devices.columns import columns_of
from fabric_fl.devices.counting import table_of
from fabric_fl.learning.models.model_file import example_record
from fabric_fl.web.queries.column_counts import counted_columns
from fl_device.table import Table as DeviceTable
from hlf.osutil.strictyaml import loads


class Site:
    """An organisation with twelve records of an example: its file, schema and table."""

    def __init__(self, folder, example, *, flagged=False):
        self.example = example
        flag = ", if_missing: flag" if flagged and example.flagged != example.inputs else ""
        text = (
            f"columns:\n- {{name: x, {example.schema}{flag}}}\n- {{name: sick, kind: yes-no}}\ntarget: sick\nleast: 2\n"
        )
        self.schema = schema_of(loads(text, "schema.yaml", SchemaError))
        self.file = folder / "patients.csv"
        rows = [f"{cell};{'yes' if place % 2 else 'no'}" for place, cell in enumerate(example.cells * 3)]
        self.file.write_text("\n".join(["x;sick", *rows]) + "\n")
        self.terms = DataSpec(self.schema)
        self.table = read_table(self.file, self.schema, ReadingOptions(decimal="."))
        self.column = self.schema.column("x")


@pytest.fixture(params=OF_MODELS, ids=lambda kind: kind.kind)
def example(request):
    assert request.param in EXAMPLES, (
        f"{request.param.__name__} is a new kind of column: write an example of it in tests/support/columnkinds.py"
    )
    return EXAMPLES[request.param]


@pytest.fixture
def site(tmp_path, example):
    return Site(tmp_path, example)


def test_each_column_kind_is_read_from_a_file(site):
    assert [record["x"] for record in site.table.records()] == site.example.records * 3


def test_each_column_kind_round_trips_through_the_data_spec(site):
    assert DataSpec.from_text(site.terms.to_text()).schema == site.schema


@pytest.mark.parametrize("flagged", [False, True])
def test_a_model_reads_as_many_numbers_as_the_schema_promises(tmp_path, example, flagged):
    site = Site(tmp_path, example, flagged=flagged)
    expected = [row for row in (example.flagged if flagged else example.inputs) if row is not None] * 3

    inputs = site.terms.inputs(site.table.take(site.table.complete()))

    assert inputs.tolist() == expected
    assert inputs.shape[1] == site.column.width == site.schema.width


@pytest.mark.parametrize("flagged", [False, True])
def test_device_reads_the_same_inputs_as_the_sdk(tmp_path, example, flagged):
    site = Site(tmp_path, example, flagged=flagged)
    inputs, _ = DeviceTable(site.file, columns_of(site.terms.to_text()), "point").examples()
    assert inputs.tolist() == site.terms.inputs(site.table.take(site.table.complete())).tolist()


def test_each_column_kind_has_exact_and_rounded_counts(site):
    for counts in (count(site.table), count_rounded(site.table, keyed_uniform(b"key"))):
        assert len(counts["x"]) == site.example.counts
        assert sum(counts["x"]) == 12
        assert counts["x"][0] == 3
        assert split(join(counts, site.schema), site.schema) == counts


def test_counts_of_devices_become_a_table_with_the_same_counts(site):
    counts = DeviceTable(site.file, columns_of(site.terms.to_text()), "point").counts()
    again = table_of(site.schema, counts.astype(np.int64))
    sent = site.table.take(site.table.complete())  # a device keeps the others
    assert np.count_nonzero(again.given("x")) == 9
    assert count_rounded(again, keyed_uniform(b"key"))["x"] == count_rounded(sent, keyed_uniform(b"key"))["x"]


def test_each_column_kind_gives_the_expected_predictors(site):
    columns = predictors(site.terms, ["x"], {}, intercept=False)
    assert columns.matrix(site.table, slice(0, 3)).tolist() == site.example.predictors


def test_each_column_kind_has_a_chart_of_its_counts(site):
    terms = DataSpec(site.schema, count(site.table), "study-data")
    _, shown = counted_columns(terms)  # the target comes first
    assert (shown.name, sum(bar.count for bar in shown.bars)) == ("x", 9)


def test_an_example_record_can_be_read_again(site):
    terms = DataSpec(site.schema, count(site.table), "study-data")
    record = example_record({"data": terms.to_text()})
    assert terms.table_of(record).given("x").all()
