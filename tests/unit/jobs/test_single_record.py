"""An analysis that would reveal a single record beside an earlier one stops, unless the organisation accepts that."""

from pathlib import Path

import pandas as pd
import pytest
from network_in_memory import NAMES, network_in_memory
from ownstudies import Organisation

import fabric_fl as fl
from fabric_fl.data import DataSpec, ReadingOptions
from fabric_fl.tasks.continuation import next_task
from fabric_fl.tasks.create import create_task
from fabric_fl.workspace.disclosure_preview import preview_disclosure
from fabric_fl.workspace.matching import preview_table
from hlf.profile import ParticipantFile

SCHEMA = """
columns:
- {name: age, kind: number, unit: years, low: 18, high: 200, usual: [30, 70]}
- {name: woman, kind: yes-no}
- {name: sick, kind: yes-no}
target: sick
"""
FIRST = [(20 + n, n % 2, n // 2 % 2) for n in range(60)]
SUMMARY = {"kind": "summary", "by": "woman"}
ACCEPTED = ReadingOptions(answers={"single-record": "accept"})


def newcomers(women):
    return [(100 + n, int(n < women), n % 2) for n in range(10)]


class Study:
    """Three organisations that have summarised their first table, in `march`."""

    def __init__(self, network, folder: Path, rows=FIRST):
        self.network, self.folder = network, folder
        (folder / "schema.yaml").write_text(SCHEMA)
        self.ask("march", rows)
        for name in NAMES:
            network[name]._member.is_simulated = False

    def table(self, rows, name="south"):
        file = self.folder / f"{name}.csv"
        file.write_text("age,woman,sick\n" + "".join(",".join(map(str, row)) + "\n" for row in rows))
        return file

    def ask(self, task, rows, model=SUMMARY, **options):
        self.network["North"].create_task(task, model, data=self.folder / "schema.yaml")
        tables = dict.fromkeys(NAMES, self.table(FIRST, "others")) | {"South": self.table(rows)}
        return self.network.train(task, tables, **options)


@pytest.fixture
def study(tmp_path):
    with network_in_memory(tmp_path, []) as network:
        yield Study(network, tmp_path)


@pytest.mark.parametrize("consent", [{"accept": "single-record"}, {"reading": ACCEPTED}], ids=["name", "answer"])
def test_the_only_woman_among_ten_new_patients_stops_a_second_summary(study, consent):
    south = study.network["South"]

    with pytest.raises(fl.FabricFLError, match=r"FL-DATA-SINGLE.*since march, only one has a certain value of woman"):
        study.ask("april", FIRST + newcomers(1), accept=True)

    assert south.msp_id not in south.ledger.status("april").submitted
    study.ask("april", FIRST + newcomers(1), **consent)
    assert south.ledger.status("april").finished
    study.ask("may", FIRST + newcomers(1))  # The same records reveal nothing new.


def test_the_only_woman_among_ten_who_have_left_stops_it_too(study):
    left = [*FIRST[:18:2], FIRST[1]]

    with pytest.raises(fl.FabricFLError, match="FL-DATA-SINGLE"):
        study.ask("april", [row for row in FIRST if row not in left])


@pytest.mark.parametrize("model", [SUMMARY, {"kind": "logistic"}], ids=["same", "other"])
def test_the_only_woman_among_ten_whose_empty_cells_were_filled_stops_it_too(tmp_path, model):
    with network_in_memory(tmp_path, []) as network:
        study = Study(network, tmp_path, FIRST + [(age, "", sick) for age, _, sick in newcomers(1)])

        with pytest.raises(fl.FabricFLError, match="FL-DATA-SINGLE"):
            study.ask("april", FIRST + newcomers(1), model)

        assert network["South"].msp_id not in network["South"].ledger.status("april").submitted


@pytest.mark.parametrize(("women", "is_simulated"), [(2, False), (0, False), (1, True)])
def test_two_women_or_none_and_a_simulation_go_on(study, women, is_simulated):
    study.network["South"]._member.is_simulated = is_simulated

    study.ask("april", FIRST + newcomers(women))

    assert study.network["North"].ledger.status("april").finished


def test_a_repetition_by_task_next_goes_on(study):
    north = study.network["North"]
    draft = next_task(north.ledger.task("march"), north.ledger.head("march"), b"", "april")
    create_task(north.ledger, north._member.store, north.msp_id, draft)

    study.network.train("april", dict.fromkeys(NAMES, study.table(FIRST + newcomers(1))))

    assert north.ledger.status("april").finished


@pytest.mark.parametrize("order", [1, -1])
def test_two_questions_on_one_table_go_on_although_one_excludes_a_single_woman(tmp_path, order):
    organisation = Organisation(tmp_path, SCHEMA)
    table = pd.DataFrame(FIRST + newcomers(1), columns=["age", "woman", "sick"])
    table.loc[60:, "age"] = None
    tasks = [
        organisation.task(name, "logistic", columns=columns)
        for name, columns in (("all", ["woman"]), ("with-age", ["woman", "age"]))
    ]
    first, second = tasks[::order]
    organisation.trainer(table)._begin(first)

    part = organisation.trainer(table)._selected_records(second)

    assert (len(part.records), part.revealed) == (60 if order == 1 else 70, "")
    assert any("Your records differ" in each for each in part.notices)


def test_the_page_asks_one_question_and_an_approval_shows_the_answer(study):
    south, file = study.network["South"], study.table(FIRST + newcomers(1))
    with pytest.raises(fl.FabricFLError, match="FL-DATA-SINGLE"):
        study.ask("april", FIRST + newcomers(1))
    task = south.ledger.task("april")
    terms, settings = DataSpec.from_text(task.data), ParticipantFile(south.msp_id, "fl", "fl", south.private, "", {})

    (question,) = preview_table(terms, file, ReadingOptions(), {}, settings, task).needs
    warnings = preview_disclosure(task, terms, file, None, ReadingOptions(), settings).warnings

    assert question.field == "answer.single-record"
    assert any("--answer single-record=accept" in each for each in warnings)
    assert not preview_table(terms, file, ACCEPTED, {}, settings, task).needs
    assert "can reveal one person's values" in ACCEPTED.meanings_of_answers["single-record"]
    assert not ACCEPTED.answers_about_cells  # It is not reused for another table.
