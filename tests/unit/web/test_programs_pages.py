"""What the pages say about tasks that programs train: how to take part, how to use the model, and what was sent."""

import re
from html import unescape

import pytest
from contract.contract_scenario import ORG1, ORG2, ORG3, OWN_RULE
from scenes import Consortium
from served_pages import ATTRIBUTES, ServedPages
from specifications import specification

from fabric_fl.ledger.mirror import mirrored_ledger
from fabric_fl.reporting.disclosure_log import disclosures
from fabric_fl.web.results import use_command
from fabric_fl.workspace.folder import Workspace
from hlf.devnet.identity import Organization


@pytest.fixture(scope="module")
def pages(tmp_path_factory):
    """Org1 has created the tasks. In `measured`, only Org1 has revealed its number of held-out records."""
    scenario, folder = Consortium(), tmp_path_factory.mktemp("pages")
    scenario.create(id="own", start="joined", model__kind="weights")
    scenario.create(id="rule", start="joined", model__kind="weights", aggregation=OWN_RULE)
    scenario.create(id="custom", start="joined", model__kind="sgd")
    scenario.create(id="measured")
    scenario.measured |= {(ORG1, 1): {"loss": 10**6, "num_examples": 40 * 10**6}, (ORG2, 1): {"loss": 10**6}}
    scenario.submit_and_reveal(1, "measured")
    scores = dict.fromkeys((ORG1, ORG2, ORG3), 1)
    for scorer in scores:
        scenario.attest(scorer, 1, "measured", scores=scores)
    scenario.call(ORG1, "rounds:Commit", "measured", 1, scenario.aggregate(1, task="measured"))
    for scorer in (ORG1, ORG2):
        scenario.call(scorer, "scores:Open", "measured", 1, scenario.score_opening(scorer, 1, scores, "measured"))
    organisation = Organization.create("org1", ORG1, client_attributes=ATTRIBUTES)
    with ServedPages(scenario.ledger, folder, organisation, desk=Workspace(folder), signs=True) as served:
        served.follow()
        yield served


def read(pages, path):
    answer = pages.get(path, Cookie=pages.cookie(pages.log_in().token))
    assert answer.status == 200, answer.text
    return " ".join(unescape(re.sub(r"<[^>]+>", " ", answer.text)).split())


@pytest.mark.parametrize("path", ["/tasks/own", "/tasks/own/part"])
def test_a_task_with_own_code_shows_the_call_that_takes_part(pages, path):
    text = read(pages, path)

    assert 'me.train("own", data, model=…, fit=…, evaluate=…)' in text
    assert "PROGRAM.py" not in text
    assert "can give you the model's code" not in text  # The creator need not ask itself.


def test_a_task_with_an_own_rule_says_that_only_a_program_can_run_it(pages):
    text = read(pages, "/tasks/rule/part")

    assert "evaluate=…, rule=fednova)" in text
    assert "the own rule fednova, a Python function that the web interface cannot run" in text


def test_a_task_of_an_unknown_kind_shows_where_its_trainer_goes(pages):
    assert re.search(r"trainer=…\) as me: me\.run\(.custom.\)", read(pages, "/tasks/custom/part"))


def test_the_list_of_tasks_asks_for_no_table_that_a_task_cannot_take(pages):
    text = read(pages, "/training")

    assert "Take part" in text
    assert "Add your table" not in text


@pytest.mark.parametrize(("kind", "file"), [("numpy-mlp", "t1.flmodel"), ("keras", "t1.keras")])
def test_the_suggested_export_needs_no_other_library_than_training(kind, file):
    assert use_command(specification(id="t1", model__kind=kind)) == f"fabric-fl models export t1 --out {file}"


@pytest.mark.parametrize(("msp_id", "end"), [(ORG1, ", with their number"), (ORG2, "")])
def test_the_log_lists_the_number_of_held_out_records_only_if_it_was_sent(pages, msp_id, end):
    with pages.service.snapshot() as reading:
        sent = [what for each in disclosures(mirrored_ledger(reading), msp_id, lambda _: None) for what in each.what]

    assert [what for what in sent if "measurement" in what] == [
        f"1 measurement of a model on records that were held out{end}"
    ]
