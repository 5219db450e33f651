"""A member's MSP ID means that member, even if another organisation has registered it as its name."""

import pytest
import yaml
from specifications import specification

from fabric_fl.ledger.display_names import distinct
from fabric_fl.reporting.contributions import Contributions
from fabric_fl.sdk.result import Score, Scores
from fabric_fl.tasks.resolve import resolve, with_msp_ids
from fabric_fl.tasks.taskfile import TaskDraft, TaskFileError

UNREGISTERED = "the member Org3MSP has not registered, and Org2MSP has registered this MSP ID as its name"


@pytest.fixture
def ledger(chain):
    """North's ledger. Org2MSP is called Org3MSP, and Org3MSP has not registered."""
    first = chain.client("Org1MSP")
    first.init_consortium()
    first.register("North")
    chain.client("Org2MSP").register("Org3MSP")
    return first


def draft(**fields):
    return TaskDraft(specification(**{"trainers": ["North"], "validators": ["North"]} | fields), b"")


@pytest.mark.parametrize("complete", [resolve, with_msp_ids])
@pytest.mark.parametrize("field", ["trainers", "validators"])
def test_a_task_does_not_get_the_namesake_of_an_unregistered_member(ledger, complete, field):
    with pytest.raises(TaskFileError, match=f"{field}: {UNREGISTERED}"):
        complete(ledger, draft(**{field: ["Org1MSP", "Org3MSP"]}))


def test_a_task_gets_the_member_once_it_has_registered(chain, ledger):
    chain.client("Org3MSP").register("East")

    assert resolve(ledger, draft(trainers=["North", "Org3MSP"])).spec["trainers"] == ["Org1MSP", "Org3MSP"]


def test_a_name_may_look_like_the_msp_id_of_an_outsider(chain, ledger):
    chain.client("Org2MSP").register("Org9MSP")

    assert resolve(ledger, draft(trainers=["Org9MSP"])).spec["trainers"] == ["Org2MSP"]


@pytest.mark.parametrize("option", ["--with", "--without"])
def test_a_continued_task_neither_gains_nor_loses_the_namesake(call, ledger, option):
    ledger.create_task(specification(trainers=["Org1MSP"], validators=["Org1MSP", "Org2MSP"], k=1, min_updates=1))

    refused = call("task", "next", ledger.tasks()[0].id, "second", option, "Org3MSP")

    assert UNREGISTERED in " ".join(refused.stderr.split())


def test_a_drafted_task_names_the_namesake_by_its_msp_id(call, ledger, tmp_path):
    table = tmp_path / "table.csv"
    table.write_text("age,stay\n" + "".join(f"{20 + n},{n % 9 + 0.5}\n" for n in range(60)))

    call("task", "draft", table, "--target", "stay")

    assert yaml.safe_load((tmp_path / "task.yaml").read_text())["trainers"] == ["North", "Org2MSP"]


def test_scores_and_display_names_distinguish_the_namesake():
    names = {"Org2MSP": "Org3MSP", "Org3MSP": "East"}
    listed = [Score(name, msp_id, None, 0) for msp_id, name in names.items()]

    scores = Scores(listed, Contributions({}, {}, ""), "task")

    assert {key: score.msp_id for key, score in scores.items()} == {"Org2MSP": "Org2MSP", "East": "Org3MSP"}
    assert distinct(names) == {"Org2MSP": "Org3MSP (Org2MSP)", "Org3MSP": "East"}
