"""Low contributions, useless updates, and scorers that cannot tell the members apart, from scores made by hand."""

from __future__ import annotations

import json
from dataclasses import replace

import pytest
from specifications import specification

from fabric_fl.ledger.display_names import named
from fabric_fl.reporting.score_findings import INDISTINCT, UNCOMPARED, IdleRounds, ScoreFindings, score_findings
from fl_chaincode.incentives.settlement import Evidence, compute_settlement
from fl_chaincode.incentives.standing_rule import CumulativeScores
from fl_chaincode.records import Model, Opening
from fl_chaincode.training import selection, spec_parser
from fl_chaincode.training.elections import Electorate

A, B, C, D = EVERYBODY = ("Org1MSP", "Org2MSP", "Org3MSP", "Org4MSP")
# What the four scorers give an update: how much it helped, and how much of that was new.
USEFUL = ((9000, 4000), (9100, 4100), (9200, 3900), (8900, 4000))
DISPUTED = ((1000, 900), (9000, 8000), (20_000, 15_000), (-3000, -3000))
ZERO = ((0, 0),) * 4
COPY = ((9000, 0), (9100, 1), (-50, -50), (8900, 0))
HARMFUL = ((-9000, -9000), (-9100, -9500), (-9200, -9200), (-8900, -8900))


def findings(*rounds, rule="merit", scorers=EVERYBODY, reports=None, all_score_until=0, losses=()):
    """Each round is a dict of the scores that each update got. `reports` has who calls D's unrelated, by round."""
    fields = {"scoring": {"rule": rule}, "trainers": EVERYBODY, "validators": EVERYBODY, "q": 3}
    task = spec_parser.specification("task", json.dumps(specification() | fields))
    settlements, openings, totals = [], [], CumulativeScores("task")
    first = selection.waiting_round(task, Electorate(EVERYBODY, 3, 0))
    for number, updates in enumerate(rounds, 1):
        opened = {}
        for place, scorer in enumerate(EVERYBODY):
            helped, new = ({unit: given[place][kind] for unit, given in updates.items()} for kind in (0, 1))
            metrics = {"unrelated.3": 10**6} if scorer in (reports or {}).get(number, ()) else {}
            metrics |= {"loss": round(10**6 * losses[number - 1])} if losses else {}
            opened[scorer] = Opening("task", number, scorer, "", helped, metrics, new)
        model = Model("task", number, number, 1, None, "", None, tuple(updates), {}, None, None, EVERYBODY)
        in_time = EVERYBODY if number <= all_score_until else scorers
        evidence = Evidence(model, {scorer: opened[scorer] for scorer in in_time}, (), all_attested=True)
        settlements.append(compute_settlement(task, replace(first, number=number), evidence, totals))
        openings += opened.values()
    return score_findings(task, settlements, openings)


def about_east(result):
    (note,) = result.notes
    return named(note, {D: "East"}, ids=False)


def beside_useful(scores):
    return {A: USEFUL, B: USEFUL, C: USEFUL, D: scores}


def test_findings_count_the_rounds_of_each_kind_and_name_the_member():
    result = findings(*map(beside_useful, (ZERO, COPY, *[HARMFUL] * 4, ZERO, COPY, COPY)))

    assert result.idle == {D: IdleRounds(scored=9, zero=2, copies=3, harmful=4)}
    assert about_east(result).startswith(
        "The updates of East were zero in 2, helpful only in the direction of earlier updates in 3 and harmful in 4 "
        "of 9 scored rounds. Its contribution is 0.00, because the updates raised the others' loss in total."
    )
    assert named(result.harmful[D], {D: "East"}, ids=False) == (
        "The updates of East count as harmful so far: they raised the loss on the others' held-out records in 4 of 9 "
        "scored rounds, and in total. Wrong labels look harmful, but so can correct records that are unusual."
    )


def test_updates_that_keep_their_direction_are_reported_after_three_rounds_and_not_as_copies():
    assert findings(*map(beside_useful, (USEFUL, USEFUL, COPY, COPY))) == ScoreFindings()

    result = findings(*map(beside_useful, (USEFUL, USEFUL, COPY, COPY, COPY)))

    assert (result.idle, result.harmful) == ({D: IdleRounds(5, copies=3)}, {})
    assert "cop" not in about_east(result)
    assert "Honest training can keep its direction" in about_east(result)


def unanimous(helped, new):
    return ((helped, new),) * 4


def test_a_member_that_helped_little_is_named_without_being_called_harmful():
    # Its total is 3,000 of a typical 18,000, and the scorers agree. So it gets 4 * (1/6) / (3 + 1/6).
    rounds = [dict.fromkeys((A, B, C), unanimous(9000, 9000)) | {D: unanimous(own, own)} for own in (4000, -1000)]

    result = findings(*rounds)

    assert result.idle == {}
    assert about_east(result) == (
        "The contribution of East is 0.21, because the updates helped far less than a typical member's."
    )


def test_a_member_that_helped_with_little_new_work_is_named_for_that():
    # Twice its ratio for new work is 0.2, so it gets 4 * 0.2 / 3.2.
    result = findings(dict.fromkeys((A, B, C), unanimous(9000, 4000)) | {D: unanimous(9000, 400)})

    assert (
        about_east(result)
        == "The contribution of East is 0.25, because little in the updates was both new and helpful."
    )


def test_a_member_that_recovered_late_is_named_for_its_earlier_rounds():
    # It has 0 after three rounds, and then 18,000 of 36,000: 4 * 0.5 / 3.5, of which a quarter is the mean.
    scores = (-100, -100, 200, 18_000)
    result = findings(*(dict.fromkeys((A, B, C), unanimous(9000, 9000)) | {D: unanimous(own, own)} for own in scores))

    assert about_east(result) == (
        "The contribution of East is 0.57, but it was lower before, and its rounds were paid by 0.14 on average."
    )


def test_a_member_that_ends_at_average_with_half_the_pay_is_told_why():
    # It has 0 after the first round, and as much as the others after the second.
    result = findings(
        *(dict.fromkeys((A, B, C), unanimous(9000, 9000)) | {D: unanimous(own, own)} for own in (1, 17_999))
    )

    assert "is 1.00, but it was lower before, and its rounds were paid by 0.50 on average." in about_east(result)


def test_every_negative_score_of_a_harmful_member_is_counted():
    slightly = ((-10, -10), (-20, -20), (-900, -900), (0, 0))

    assert findings(*map(beside_useful, (HARMFUL, slightly, slightly))).idle == {D: IdleRounds(3, harmful=3)}


@pytest.mark.parametrize("scores", [USEFUL, ZERO, COPY, HARMFUL])
def test_no_member_is_blamed_for_what_all_updates_have_in_common(scores):
    assert findings(dict.fromkeys(EVERYBODY, scores)).idle == {}


def test_harm_is_found_though_its_sender_disputes_all_other_updates():
    disputed_by_d = (*USEFUL[:3], (-30_000, -30_000))  # D's held-out records have wrong labels, too.

    result = findings({A: disputed_by_d, B: disputed_by_d, C: disputed_by_d, D: HARMFUL})

    assert result.idle == {D: IdleRounds(scored=1, harmful=1)}


def test_harm_that_doubt_keeps_from_lowering_the_payment_is_reported_as_that():
    disputed = (*USEFUL[:3], (-30_000, -30_000))
    harmful_with_disputed_novelty = ((-9000, -9000), (-9100, -40_000), (-9200, -90_000), (0, 0))

    result = findings({A: disputed, B: disputed, C: disputed, D: harmful_with_disputed_novelty})

    assert ", and not lower because the scorers disagree." in result.reasons[D]


def test_a_member_with_a_positive_total_is_not_called_harmful():
    assert findings(*map(beside_useful, (*[USEFUL] * 6, HARMFUL, HARMFUL))) == ScoreFindings()


@pytest.mark.parametrize("lie", [(0, 0), (9000, 0), (-(10**9), -(10**9))])
def test_one_scorer_cannot_have_a_member_blamed(lie):
    assert findings(beside_useful((lie, *USEFUL[1:]))).idle == {}


@pytest.mark.parametrize(
    ("rounds", "by", "count"),
    [((2, 3, 4), (A, B), 3), ((2, 3, 5, 6), (A, B), 4), ((2, 3, 6, 7), (A, B, C), 0), ((2, 3, 4), (A, D), 0)],
)
def test_unrelated_updates_are_reported_at_three_strikes_by_most_other_scorers(rounds, by, count):
    result = findings(*[beside_useful(USEFUL)] * 7, reports=dict.fromkeys(rounds, by))

    assert result.idle == ({D: IdleRounds(7, unrelated=count)} if count else {})


@pytest.mark.parametrize("scores", [ZERO, COPY, USEFUL])
def test_rounds_that_start_from_a_ruined_model_accuse_no_member_of_idling(scores):
    rounds = [beside_useful(each) for each in (USEFUL, USEFUL, scores, scores, scores)]
    reports = dict.fromkeys((3, 4, 5), (A, B))

    assert D in findings(*rounds, reports=reports, losses=(0.5, 1.4, 1.4, 1.4, 1.4)).idle
    assert findings(*rounds, reports=reports, losses=(0.5, 1.6, 9, 2, 0.4)).idle == {}


def test_harm_to_a_ruined_model_still_counts():
    assert findings(*[beside_useful(HARMFUL)] * 3, losses=(0.5, 9, 20)).idle == {D: IdleRounds(3, harmful=3)}


def test_neither_a_friend_nor_the_sender_can_hide_zeros():
    assert findings(beside_useful((USEFUL[0], (0, 0), (0, 0), USEFUL[3]))).idle == {D: IdleRounds(1, zero=1)}


def test_scores_that_were_opened_after_the_settlement_do_not_count():
    assert findings(beside_useful(ZERO), scorers=(A, D)).idle == {}


def test_scorers_that_disagree_cannot_tell_the_members_apart():
    assert findings(dict.fromkeys(EVERYBODY, DISPUTED)).notes == (INDISTINCT,)
    assert findings(dict.fromkeys(EVERYBODY, USEFUL)).indistinct is None
    assert findings(dict.fromkeys(EVERYBODY, DISPUTED) | {D: ZERO}).indistinct is None  # D's contribution is 0


def test_scorers_that_single_out_a_harmful_member_have_told_it_apart():
    disputed = (*USEFUL[:3], (-300_000, -300_000))
    harmful = ((-900, -900), (-910, -400_000), (-920, -900_000), (0, 0))

    result = findings({A: disputed, B: disputed, C: disputed, D: harmful})

    assert "contribution is 1.00, and not lower" in result.reasons[D]
    assert (set(result.harmful), result.indistinct) == ({D}, None)


@pytest.mark.parametrize(("scores", "harmful"), [(HARMFUL, {D}), (USEFUL, set()), ((HARMFUL[0], *USEFUL[1:]), set())])
def test_an_update_that_only_two_could_score_is_harmful_if_both_found_so(scores, harmful):
    result = findings(*[{A: USEFUL, B: USEFUL, D: scores}] * 2, scorers=(A, B))

    assert set(result.harmful) == set(result.reasons) == harmful
    assert all("Its payment is not lower for that" in reason for reason in result.reasons.values())
    assert result.missing.startswith(
        f"{C} and {D} gave no scores. An update needs two scorers besides its sender, so those of {A} and {B} have no"
    )


def test_harm_that_all_updates_do_is_not_blamed_on_the_only_one_with_two_scorers():
    assert findings(dict.fromkeys((A, B, D), HARMFUL), scorers=(A, B)).reasons == {}


@pytest.mark.parametrize("scorers", [EVERYBODY, (A, B, C), ()])
def test_scores_are_not_missed_if_there_are_enough_or_none_at_all(scorers):
    assert findings(beside_useful(USEFUL), scorers=scorers).missing is None


def test_scores_that_stop_coming_are_reported_after_three_rounds():
    def missing(rounds):
        return findings(*[beside_useful(USEFUL)] * rounds, scorers=(A, B), all_score_until=2).missing

    assert missing(4) is None
    assert missing(5).startswith(f"{C} and {D} gave no scores in the last three rounds.")


def test_single_updates_cannot_be_compared():
    assert findings({A: USEFUL}, {D: HARMFUL}).indistinct == UNCOMPARED


@pytest.mark.parametrize("rule", ["standing", "leave-one-out"])
def test_other_rules_report_only_low_contributions(rule):
    result = findings(dict.fromkeys((A, B, C), unanimous(9000, 9000)) | {D: ZERO}, rule=rule)

    assert (
        about_east(result) == "The contribution of East is 0.00, because the updates scored far less than the others'."
    )


def among_few(first):
    """Return five rounds. D's wrong labels reject all other updates, and its first update gets the score `first`."""
    early, late = ((9000, 9000),) * 3 + ((-90_000, -90_000),), ((300, 30),) * 3 + ((-90_000, -90_000),)
    harmful = ((-2000, -2000), (-9000, -90_000), (100, -9000), (50_000, 50_000))
    opening = dict.fromkeys((A, B, C), early) | {D: ((first, first),) * 3 + ((0, 0),)}
    return [opening, *[dict.fromkeys((A, B, C), late) | {D: harmful}] * 4]


def test_a_member_whose_updates_never_helped_is_named_although_its_own_scores_hide_the_harm():
    result = findings(*among_few(first=100))

    assert result.indistinct is None
    assert about_east(result).startswith("The updates of East were harmful in 4 of 5 scored rounds.")


def test_a_site_whose_first_update_helped_like_the_others_is_not_singled_out():
    assert findings(*among_few(first=5000)).harmful == {}


def test_updates_that_undo_a_harmful_members_are_not_called_unrelated():
    harmed_by_c = {A: USEFUL, B: USEFUL, C: HARMFUL, D: USEFUL}

    assert set(findings(*[harmed_by_c] * 5, reports=dict.fromkeys((2, 3, 4), (A, B))).idle) == {C}
