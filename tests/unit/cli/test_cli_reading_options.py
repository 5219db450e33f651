"""Reading options that are printed as a command mean the same when they are typed."""

import click
from click.testing import CliRunner

from fabric_fl.cli.data import with_reading
from fabric_fl.data import ReadingOptions


def test_an_equals_sign_may_be_in_headers_columns_words_and_levels():
    sex, size = "Sex (1 = male)", "Size (>=2)"
    said = ReadingOptions({sex: sex}, yes={sex: ["=1"]}, levels={size: {"a=b": ">=2"}})
    read = []

    @click.command()
    @with_reading
    def command(reading):
        read.append(reading)

    assert CliRunner().invoke(command, said.arguments()).exit_code == 0
    assert read == [said]
