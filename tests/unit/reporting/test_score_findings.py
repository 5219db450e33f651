"""Zero, copied and harmful updates, and scorers that cannot tell the members apart, from scores made by hand."""

from __future__ import annotations

import json

import pytest
from specifications import specification

from fabric_fl.ledger.display_names import named
from fabric_fl.reporting.score_findings import INDISTINCT, UNCOMPARED, IdleRounds, ScoreFindings, score_findings
from fl_chaincode.records import Opening, Settlement
from fl_chaincode.training import spec_parser

A, B, C, D = EVERYBODY = ("Org1MSP", "Org2MSP", "Org3MSP", "Org4MSP")
# What the four scorers give an update: how much it helped, and how much of that was new.
USEFUL = ((9000, 4000), (9100, 4100), (9200, 3900), (8900, 4000))
DISPUTED = ((1000, 900), (9000, 8000), (20_000, 15_000), (-3000, -3000))
ZERO = ((0, 0),) * 4
COPY = ((9000, 0), (9100, 1), (-50, -50), (8900, 0))
HARMFUL = ((-9000, -9000), (-9100, -9500), (-9200, -9200), (-8900, -8900))


def findings(*rounds, rule="merit", scorers=EVERYBODY):
    """Each round is a dict of the scores that each update got."""
    fields = {"scoring": {"rule": rule}, "trainers": EVERYBODY, "validators": EVERYBODY, "q": 3}
    task = spec_parser.specification("task", json.dumps(specification() | fields))
    settlements, openings = [], []
    for number, updates in enumerate(rounds, 1):
        settlements.append(Settlement("task", number, number, 0, dict.fromkeys(updates, 0), {}, scorers, {}))
        for place, scorer in enumerate(EVERYBODY):
            helped, new = ({unit: given[place][kind] for unit, given in updates.items()} for kind in (0, 1))
            openings.append(Opening("task", number, scorer, "", helped, {}, new))
    return score_findings(task, settlements, openings)


def beside_useful(scores):
    return {A: USEFUL, B: USEFUL, C: USEFUL, D: scores}


def test_findings_count_the_rounds_of_each_kind_and_name_the_member():
    result = findings(*map(beside_useful, (USEFUL, ZERO, COPY, HARMFUL, HARMFUL, ZERO)))

    assert result.idle == {D: IdleRounds(scored=6, zero=2, copies=1, harmful=2)}
    (note,) = result.notes
    assert named(note, {D: "East"}, ids=False).startswith(
        "The updates of East were zero in 2, copies in 1 and harmful in 2 of 6 scored rounds."
    )


@pytest.mark.parametrize("scores", [USEFUL, ZERO, COPY, HARMFUL])
def test_no_member_is_blamed_for_what_all_updates_have_in_common(scores):
    assert findings(dict.fromkeys(EVERYBODY, scores)).idle == {}


def test_harm_is_found_though_its_sender_disputes_all_other_updates():
    disputed_by_d = (*USEFUL[:3], (-30_000, -30_000))  # D's held-out records have wrong labels, too.

    assert findings({A: disputed_by_d, B: disputed_by_d, C: disputed_by_d, D: HARMFUL}).idle == {
        D: IdleRounds(scored=1, harmful=1)
    }


def test_rare_harm_counts_as_chance():
    assert findings(*map(beside_useful, (*[USEFUL] * 9, HARMFUL))) == ScoreFindings()
    assert findings(*map(beside_useful, (*[USEFUL] * 8, HARMFUL))).idle == {D: IdleRounds(9, harmful=1)}


@pytest.mark.parametrize("lie", [(0, 0), (9000, 0), (-(10**9), -(10**9))])
def test_one_scorer_cannot_have_a_member_blamed(lie):
    assert findings(beside_useful((lie, *USEFUL[1:]))).idle == {}


def test_neither_a_friend_nor_the_sender_can_hide_zeros():
    assert findings(beside_useful((USEFUL[0], (0, 0), (0, 0), USEFUL[3]))).idle == {D: IdleRounds(1, zero=1)}


def test_scores_that_were_opened_after_the_settlement_do_not_count():
    assert findings(beside_useful(ZERO), scorers=(A, D)).idle == {}


def test_scorers_that_disagree_cannot_tell_the_members_apart():
    assert findings(dict.fromkeys(EVERYBODY, DISPUTED)).notes == (INDISTINCT,)
    assert findings(dict.fromkeys(EVERYBODY, USEFUL)).indistinct is None
    assert findings(dict.fromkeys(EVERYBODY, DISPUTED) | {D: ZERO}).indistinct is None  # D's contribution is 0


def test_single_updates_cannot_be_compared():
    assert findings({A: USEFUL}, {D: HARMFUL}).indistinct == UNCOMPARED


def test_other_rules_have_no_findings():
    assert findings(beside_useful(ZERO), rule="standing") == ScoreFindings()
