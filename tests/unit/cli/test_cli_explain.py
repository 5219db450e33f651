"""`fabric-fl explain` matches the errors as they are raised, and `fabric-fl docs` prints the manual's pages."""

import json

import pytest
from click.testing import CliRunner

from fabric_fl.audit.roots import read_roots
from fabric_fl.cli import main
from fabric_fl.cli.docs import pages
from fabric_fl.cli.support.error_codes import Case, explanations
from fabric_fl.errors import FabricFLError
from fabric_fl.learning import DataError
from fl_chaincode.errors import HELP


@pytest.fixture(scope="module")
def known():
    return explanations()


def explain(*words):
    return CliRunner().invoke(main, ["explain", *words])


def subclasses(base):
    for each in base.__subclasses__():
        yield each
        yield from subclasses(each)


def test_every_refusal_of_the_contract_has_its_remedy(known):
    assert [code for code, remedy in HELP.items() if remedy not in known[code].remedies] == []


def test_every_loaded_exception_is_named_with_its_summary(known):
    ours = [each for each in subclasses(FabricFLError) if each.__module__.startswith(("fabric_fl.", "hlf."))]

    assert DataError in ours
    for each in (each for each in ours if "code" in vars(each) and each.__doc__):
        assert each.__name__ in known[each.code].exceptions
        assert any(meaning.startswith(each.__doc__.splitlines()[0]) for meaning in known[each.code].meanings), each


def test_every_code_has_a_cause_and_a_remedy(known):
    of_base_classes = ["FL-DEVICE-FAILED", "FL-ERROR", "FL-LEARN-FAILED"]

    assert [code for code, each in known.items() if not (each.meanings or each.cases)] == []
    assert [code for code, each in known.items() if FabricFLError.remedy in each.remedies] == of_base_classes


def test_a_function_that_builds_an_error_has_a_case_for_each_call(known, tmp_path):
    with pytest.raises(FabricFLError) as raised:
        read_roots(tmp_path)

    assert Case(raised.value.message.replace(str(tmp_path), "…"), raised.value.remedy) in known["FL-AUDIT-ROOTS"].cases


def test_a_narrowed_code_has_its_own_remedy_and_not_the_meaning_of_its_class(known):
    explained = known["FL-DATA-LABELS"]

    assert DataError("", code="FL-DATA-LABELS").remedy in explained.remedies
    assert explained.meanings == []
    assert "DataError" in explained.exceptions


def test_explained_message_keeps_its_remedy_and_has_placeholders_for_values(known):
    remedy = "Choose a folder that exists, is writable and has free space. Nothing was changed."

    assert Case("cannot write …: …", remedy) in known["FL-OUTPUT-FILE"].cases


@pytest.mark.parametrize("typed", ["FL-TASK-QUORUM", "task-quorum", "FL-TASK-QUORUM:"])
def test_explain_prints_cause_and_remedy(typed):
    printed = " ".join(explain(typed).stdout.split())  # Lines are wrapped to the width of the terminal.

    assert "is not a majority of" in printed
    assert HELP["FL-TASK-QUORUM"] in printed


def test_one_code_is_explained_as_in_the_whole_reference(known):
    explained = json.loads(explain("FL-DATA-SHAPE", "--format", "json").stdout)

    assert [Case(**case) for case in explained["cases"]] == known["FL-DATA-SHAPE"].cases
    assert explained["remedies"] == known["FL-DATA-SHAPE"].remedies


def test_the_beginning_of_a_code_lists_codes_and_a_misspelt_one_gets_a_suggestion():
    misspelt = explain("FL-TASK-QOURUM")

    assert explain("FL-MOTION").stdout.split() == sorted(code for code in HELP if code.startswith("FL-MOTION"))
    assert misspelt.exit_code == 2
    assert "Did you mean FL-TASK-QUORUM?" in misspelt.stderr


@pytest.mark.parametrize("typed", ["glossary", "docs/glossary.md#fabric-fl"])
def test_a_page_of_the_manual_is_printed(typed):
    assert CliRunner().invoke(main, ["docs", typed]).stdout.startswith("# Glossary\n")


def test_the_pages_are_listed_and_a_misspelt_one_gets_a_suggestion():
    assert json.loads(CliRunner().invoke(main, ["docs", "--json"]).stdout)["glossary"] == "Glossary"
    assert "Did you mean glossary?" in CliRunner().invoke(main, ["docs", "glosary"]).stderr


def test_the_list_has_each_page_once_below_its_part_of_the_manual():
    parts = [part.splitlines() for part in CliRunner().invoke(main, ["docs"]).stdout.split("\n\n")]
    names = {heading: [line.split()[0] for line in lines] for heading, *lines in parts}

    assert list(names)[:3] == ["Start:", "Train:", "Operate:"]
    assert names["Train:"][:3] == ["own-code", "fine-tuning", "recipes"]
    assert sorted(name for part in names.values() for name in part) == sorted(pages())
