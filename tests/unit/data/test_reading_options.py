"""What a table's owner has said about how to read it."""

import numpy as np

from fabric_fl.analyses.questions.columns import parse_schema
from fabric_fl.data import ReadingOptions, read_table

SCHEMA = """
target: {stay}
columns:
- {{name: "{age}", kind: number, unit: years, low: 0, high: 100}}
- {{name: {stay}, kind: number, unit: days, low: 0, high: 100}}
- {{name: {weight}, kind: number, low: 0, high: 200, if_missing: flag}}
"""


def test_renamed_options_read_the_same_values_with_the_renamed_schema(tmp_path):
    file = tmp_path / "patients.csv"
    file.write_text("first,second,third\n1950-01-01,2020-06-01,2020-06-11\n1990-01-01,2020-06-01,2020-06-04\n")
    columns = {"first": "age.since", "second": "age.until,stay.since", "third": "stay.until"}
    names = {"age": "life, in years", "stay": "nights", "weight": "mass"}
    options = ReadingOptions(columns=columns, absent=("weight",)).renamed(names)

    table = read_table(file, parse_schema(SCHEMA.format(**names)), options)

    assert np.floor(table.values["life, in years"]).tolist() == [70, 30]
    assert table.values["nights"].tolist() == [10, 3]
    assert not table.given("mass").any()
