"""Replays of ledgers with one falsified record: each is found, with its round and its organisation."""

from __future__ import annotations

import dataclasses
from collections.abc import Callable
from pathlib import Path
from typing import Any

import pytest
from doctored_ledger import WRONG, Doctored, of, setting
from organisations import ORGANISATIONS, TASK, Consortium, FlippedBit

from fabric_fl.aggregation import AggregationWorker
from fabric_fl.audit import RoundReplay, replay
from fabric_fl.audit.replay import Replay, recomputed_rounds
from fabric_fl.blobs import BlobReader, BlobStore
from fabric_fl.ledger import FLLedger, LedgerRefused
from fabric_fl.reporting.verdict import TaskVerdict
from fl_chaincode import hashes
from fl_chaincode.incentives import settlement
from fl_chaincode.records import COMMITTED, Model, Round, Settlement

ZEROS, ONES = "0" * 64, "1" * 64


@pytest.fixture(scope="module")
def consortium(tmp_path_factory: pytest.TempPathFactory, worker: AggregationWorker) -> Consortium:
    """Three rounds with two of three selected, scored and paid."""
    done = Consortium(tmp_path_factory.mktemp("consortium"), worker=worker)
    done.create_task(patience_s=60)
    done.run()
    return done


def replayed(consortium: Consortium, ledger: FLLedger, folder: Path) -> list[RoundReplay]:
    return list(replay(ledger, BlobReader(BlobStore(folder / "own"), consortium.stores), TASK, folder / "replay"))


def differences(consortium: Consortium, folder: Path, **changes: Callable[[Any], Any]) -> set[tuple[str, str | None]]:
    """Return the findings of the wrong round as (word, organisation); the other rounds have none."""
    rounds = replayed(consortium, Doctored(consortium.ledgers["Org1MSP"], **changes), folder)
    assert [round_.number for round_ in rounds] == [1, 2, 3]
    assert [round_.identical for round_ in rounds] == [True, False, True]
    return {(finding.what, finding.organisation) for finding in rounds[1].findings}


def true_round(consortium: Consortium) -> Round:
    return consortium.ledgers["Org1MSP"].round(TASK, WRONG)


def true_model(consortium: Consortium) -> Model:
    return consortium.ledgers["Org1MSP"].model(TASK, WRONG)


def true_settlement(consortium: Consortium) -> Settlement:
    settled = consortium.ledgers["Org1MSP"].scores(TASK).rounds[WRONG - 1].settlement
    assert settled is not None
    assert len(settled.scorers) == 3
    return settled


def test_replay_of_an_honest_ledger_has_no_findings(consortium: Consortium, tmp_path: Path) -> None:
    assert all(round_.identical for round_ in replayed(consortium, Doctored(consortium.ledgers["Org1MSP"]), tmp_path))


def test_replay_of_one_round_equals_that_round_in_a_full_replay(consortium: Consortium, tmp_path: Path) -> None:
    reader = BlobReader(BlobStore(tmp_path / "own"), consortium.stores)
    ledger = consortium.ledgers["Org1MSP"]

    alone = [Replay(ledger, reader, TASK, tmp_path / str(number)).round(number) for number in (1, 2, 3)]
    assert alone == list(Replay(ledger, reader, TASK, tmp_path / "all").rounds())


def test_selection_in_a_wrong_order_names_the_misplaced_trainer(consortium: Consortium, tmp_path: Path) -> None:
    first, second = true_round(consortium).selected
    differing = differences(consortium, tmp_path, round=setting(selected=(second, first)))
    assert differing == {("selection", second)}


def test_selection_of_too_many_trainers_names_the_extra_one(consortium: Consortium, tmp_path: Path) -> None:
    round_ = true_round(consortium)
    (third,) = set(ORGANISATIONS) - set(round_.selected)
    everybody = sorted(
        ORGANISATIONS, key=lambda organisation: hashes.selection_rank(TASK, round_.j, round_.base, organisation)
    )
    differing = differences(consortium, tmp_path, round=setting(selected=tuple(everybody)))
    assert differing == {("selection", everybody[2])}
    assert everybody[2] == third


def order_of(consortium: Consortium) -> list[str]:
    round_ = true_round(consortium)
    return sorted(
        ORGANISATIONS, key=lambda organisation: hashes.selection_rank(TASK, round_.j, round_.base, organisation)
    )


def test_selection_that_skips_a_trainer_names_it_and_its_replacement(consortium: Consortium, tmp_path: Path) -> None:
    first, second, third = order_of(consortium)
    ledger = Doctored(consortium.ledgers["Org1MSP"], round=setting(selected=(first, third)))
    (finding,) = replayed(consortium, ledger, tmp_path)[1].findings
    assert (finding.what, finding.organisation) == ("selection", third)
    assert finding.message.endswith(f"the rules give {first}, {second}; passed over: {second}")


def test_selection_of_too_few_trainers_names_the_missing_one(consortium: Consortium, tmp_path: Path) -> None:
    first, second, _ = order_of(consortium)
    differing = differences(consortium, tmp_path, round=setting(selected=(first,)))
    assert differing == {("selection", second)}


def test_skipped_trainer_is_undecided_without_a_key_history(consortium: Consortium, tmp_path: Path) -> None:
    class WithoutHistory(Doctored):
        def history(self, key: str, **_: Any) -> Any:
            raise LedgerRefused("FL-TEST-HISTORY", "this peer keeps none")

    first, second, third = order_of(consortium)
    ledger = WithoutHistory(consortium.ledgers["Org1MSP"], round=setting(selected=(first, third)))
    rounds = replayed(consortium, ledger, tmp_path)
    assert all(round_.identical for round_ in rounds)
    (told,) = rounds[1].undecided
    assert (told.what, told.organisation) == ("undecided", second)
    assert "`fabric-fl audit verify FILE`, with an export, executes the selection itself" in told.message


def settled_without(consortium: Consortium, left_out: str) -> Settlement:
    """Return a settlement that is right in itself, from the other scorers' openings."""
    ledger = consortium.ledgers["Org1MSP"]
    openings = {opening.organisation: opening for _, opening in ledger.attestations(TASK, WRONG) if opening is not None}
    others = {scorer: openings[scorer] for scorer in true_settlement(consortium).scorers if scorer != left_out}
    evidence = settlement.Evidence(true_model(consortium), others, unopened=(), all_attested=True)
    return settlement.compute_settlement(ledger.task(TASK), true_round(consortium), evidence)


def test_a_settlement_that_leaves_out_a_scorer_of_the_quorum_names_it(consortium: Consortium, tmp_path: Path) -> None:
    left_out = true_model(consortium).attested_by[0]
    less = settled_without(consortium, left_out)
    ledger = Doctored(consortium.ledgers["Org1MSP"], settlement=lambda _: less, escrow=lambda record: record)
    round_ = replayed(consortium, ledger, tmp_path)[1]
    assert [(finding.what, finding.organisation) for finding in round_.findings] == [("scores", left_out)]


def test_settlement_without_a_possibly_late_scorer_is_undecided(consortium: Consortium, tmp_path: Path) -> None:
    late = true_model(consortium).attested_by[0]
    others = true_model(consortium).attested_by[1:] + tuple(
        organisation for organisation in ORGANISATIONS if organisation not in true_model(consortium).attested_by
    )
    less = settled_without(consortium, late)
    ledger = Doctored(
        consortium.ledgers["Org1MSP"], settlement=lambda _: less, model=setting(attested_by=tuple(sorted(others)[:2]))
    )
    round_ = replayed(consortium, ledger, tmp_path)[1]
    assert (round_.findings, [finding.organisation for finding in round_.undecided]) == ((), [late])


def test_trainer_moved_back_without_a_reason_is_a_selection_finding(consortium: Consortium, tmp_path: Path) -> None:
    differing = differences(consortium, tmp_path, round=setting(moved=("Org3MSP",)))
    assert ("selection", "Org3MSP") in differing
    assert {what for what, _ in differing} == {"selection"}


@pytest.mark.parametrize("field", ["digest", "state", "aggregate"])
def test_wrong_digest_state_or_aggregate_is_named_in_the_finding(
    consortium: Consortium, tmp_path: Path, field: str
) -> None:
    differing = differences(consortium, tmp_path, model=setting(**{field: ONES}))
    what = "model" if field == "digest" else field
    named = (
        {("proof", organisation) for organisation in true_model(consortium).attested_by}
        if field == "aggregate"
        else set()
    )
    # scores of those who have proven nothing do not count either
    assert {difference for difference in differing if difference[0] not in ("scores", "medians", "payments")} == {
        (what, None)
    } | named


def test_wrongly_excluded_update_names_its_sender(consortium: Consortium, tmp_path: Path) -> None:
    first, second = true_model(consortium).included
    rounds = replayed(
        consortium,
        Doctored(consortium.ledgers["Org1MSP"], model=setting(included=(first,), refused={second: "FL-BLOB-BOUND"})),
        tmp_path,
    )
    assert rounds[0].identical
    assert ("included", second) in {(finding.what, finding.organisation) for finding in rounds[1].findings}
    # and then it would have come last in the order of the next round
    assert [(finding.what, finding.organisation) for finding in rounds[2].findings] == [("selection", second)]


def test_irreproducible_result_names_every_validator_that_attested_it(consortium: Consortium, tmp_path: Path) -> None:
    counted = true_model(consortium).attested_by
    differing = differences(
        consortium,
        tmp_path,
        model=setting(result=ONES),
        attestation=lambda record: dataclasses.replace(record, result=ONES),
    )
    assert differing == {("result", None), *(("attestation", organisation) for organisation in counted)}


def test_a_proof_of_another_sum_names_its_organisation(consortium: Consortium, tmp_path: Path) -> None:
    counted = true_model(consortium).attested_by[0]
    differing = differences(consortium, tmp_path, attestation=of(counted, proof=ZEROS))
    assert ("proof", counted) in differing
    assert {organisation for what, organisation in differing if what == "proof"} == {counted}


def test_a_copied_proof_names_its_organisation(consortium: Consortium, tmp_path: Path) -> None:
    counted, other = true_model(consortium).attested_by[:2]
    proofs = {
        attestation.organisation: attestation.proof
        for attestation, _ in consortium.ledgers["Org1MSP"].attestations(TASK, WRONG)
    }
    differing = differences(consortium, tmp_path, attestation=of(counted, proof=proofs[other]))
    assert {organisation for what, organisation in differing if what == "proof"} == {counted}


def test_quorum_member_that_attested_another_result_is_named(consortium: Consortium, tmp_path: Path) -> None:
    counted = true_model(consortium).attested_by[0]
    differing = differences(consortium, tmp_path, attestation=of(counted, result=ONES))
    assert ("quorum", counted) in differing


@pytest.mark.parametrize("counted", [("Org1MSP",), ("Org1MSP", "Org1MSP"), ()], ids=["one", "one twice", "none"])
def test_fewer_than_a_quorum_are_found(consortium: Consortium, tmp_path: Path, counted: tuple[str, ...]) -> None:
    assert true_round(consortium).q == 2
    differing = differences(consortium, tmp_path, model=setting(attested_by=counted))
    assert ("quorum", None) in differing


def test_non_validator_in_a_quorum_is_named(consortium: Consortium, tmp_path: Path) -> None:
    others = tuple(organisation for organisation in ORGANISATIONS if organisation != "Org1MSP")
    differing = differences(
        consortium, tmp_path, round=setting(validators=others), model=setting(attested_by=("Org1MSP", *others))
    )
    assert differing >= {("quorum", "Org1MSP")}


@pytest.mark.parametrize("field", [{"nonce": ZEROS}, {"num_examples": 1}], ids=["nonce", "examples"])
def test_a_reveal_that_does_not_open_its_commitment_names_its_participant(
    consortium: Consortium, tmp_path: Path, field: dict[str, Any]
) -> None:
    liar = true_model(consortium).included[0]
    differing = differences(consortium, tmp_path, reveal=of(liar, **field))
    assert ("opening", liar) in differing
    assert {organisation for what, organisation in differing if what == "opening"} == {liar}


def test_a_commitment_that_was_changed_names_its_participant(consortium: Consortium, tmp_path: Path) -> None:
    liar = true_model(consortium).included[1]
    assert differences(consortium, tmp_path, update=of(liar, commitment=ONES)) == {("opening", liar)}


def test_opened_scores_that_were_not_committed_to_name_their_scorer(consortium: Consortium, tmp_path: Path) -> None:
    liar, other = true_model(consortium).included[0], true_model(consortium).included[1]

    def more(record: Any) -> Any:
        if record.organisation != liar:
            return record
        return dataclasses.replace(record, scores={**record.scores, other: record.scores[other] + 1})

    differing = differences(consortium, tmp_path, opening=more)
    assert ("scores", liar) in differing
    assert {organisation for what, organisation in differing if what == "scores"} == {liar}


def test_counted_scorer_without_revealed_scores_is_named(consortium: Consortium, tmp_path: Path) -> None:
    differing = differences(
        consortium, tmp_path, opening=lambda record: None if record.organisation == "Org2MSP" else record
    )
    assert ("scores", "Org2MSP") in differing
    assert {organisation for what, organisation in differing if what == "scores"} == {"Org2MSP"}


def test_settled_score_that_is_not_the_median_names_its_member(consortium: Consortium, tmp_path: Path) -> None:
    held = true_settlement(consortium)
    liar = sorted(held.scores)[0]
    differing = differences(
        consortium, tmp_path, settlement=setting(scores={**held.scores, liar: held.scores[liar] + 1})
    )
    assert differing == {("medians", liar)}


def test_a_metric_that_is_no_median_is_found(consortium: Consortium, tmp_path: Path) -> None:
    metrics = true_settlement(consortium).metrics
    name = sorted(metrics)[0]
    differing = differences(consortium, tmp_path, settlement=setting(metrics={**metrics, name: metrics[name] - 1}))
    assert differing == {("medians", None)}


def test_excess_payment_names_its_recipient(consortium: Consortium, tmp_path: Path) -> None:
    paid = true_settlement(consortium).payments
    lucky = sorted(paid)[0]
    differing = differences(consortium, tmp_path, settlement=setting(payments={**paid, lucky: paid[lucky] + 1}))
    assert differing == {("payments", lucky)}


def test_missing_payment_names_the_unpaid_member(consortium: Consortium, tmp_path: Path) -> None:
    paid = dict(true_settlement(consortium).payments)
    unlucky, _ = paid.popitem()
    assert differences(consortium, tmp_path, settlement=setting(payments=paid)) == {("payments", unlucky)}


def test_an_escrow_that_holds_something_after_the_end_names_its_sponsor(consortium: Consortium, tmp_path: Path) -> None:
    ledger = Doctored(consortium.ledgers["Org1MSP"], escrow=lambda record: record | {"amount": 1})
    *others, last = replayed(consortium, ledger, tmp_path)
    assert all(other.identical for other in others)
    assert [(finding.what, finding.organisation) for finding in last.findings] == [("payments", "Org1MSP")]


def test_escrow_of_a_running_task_must_equal_the_unpaid_budget(tmp_path: Path, worker: AggregationWorker) -> None:
    consortium = Consortium(tmp_path, worker=worker)
    consortium.create_task(rounds=9, k=3, min_updates=3, patience_s=60)
    consortium.tolerated = True  # who ends at once may wait for a model that the others end before publishing
    ledger = consortium.ledgers["Org1MSP"]
    consortium.run(stop_when=lambda: len(settled(ledger)) >= 2)
    assert ledger.status(TASK).head.status == "running"
    assert all(round_.identical for round_ in replayed(consortium, ledger, tmp_path / "audit"))
    lying = Doctored(ledger, escrow=lambda record: record | {"amount": record["amount"] - 1})
    *others, last = replayed(consortium, lying, tmp_path / "again")
    assert all(other.identical for other in others)
    assert {(finding.what, finding.organisation) for finding in last.findings} == {("payments", "Org1MSP")}


def settled(ledger: FLLedger) -> list[Settlement]:
    return [round_.settlement for round_ in ledger.scores(TASK).rounds if round_.settlement is not None]


def test_wrong_round_share_of_the_budget_is_a_finding(consortium: Consortium, tmp_path: Path) -> None:
    share = true_settlement(consortium).share
    assert differences(consortium, tmp_path, settlement=setting(share=share + 1)) == {("payments", None)}


def test_dishonest_majority_is_named_and_later_rounds_are_checked_independently(
    tmp_path: Path, worker: AggregationWorker
) -> None:
    class LiesOnce(FlippedBit):
        def aggregate(self, inputs: Any, directory: Path) -> Any:
            lying = inputs.round == 1
            return super().aggregate(inputs, directory) if lying else worker.aggregate(inputs, directory)

    consortium = Consortium(tmp_path, worker=worker)
    consortium.create_task(rounds=2, k=3, min_updates=3, patience_s=60, budget=0)
    liars = [consortium.participant(organisation, worker=LiesOnce(worker)) for organisation in ORGANISATIONS[1:]]
    consortium.run([consortium.participant("Org1MSP"), *liars])

    first, second = replayed(consortium, consortium.ledgers["Org1MSP"], tmp_path / "audit")
    named = {finding.organisation for finding in first.findings if finding.organisation}
    assert named == {"Org2MSP", "Org3MSP"}
    assert first.recomputed not in (None, first.committed)
    assert second.identical


def test_without_an_expired_blob_later_rounds_are_recomputed_from_what_was_committed(
    consortium: Consortium, tmp_path: Path
) -> None:
    ledger = consortium.ledgers["Org1MSP"]
    _, reveal = ledger.updates(TASK, 1)[0]
    stores = {}
    for msp_id in ORGANISATIONS:
        folder = tmp_path / msp_id
        folder.mkdir()
        for blob in (consortium.folder / msp_id / "store").iterdir():
            if blob.name != reveal.digest:
                (folder / blob.name).write_bytes(blob.read_bytes())
        stores[msp_id] = BlobStore(folder)

    reader = BlobReader(BlobStore(tmp_path / "own"), stores)
    first, *later = replay(ledger, reader, TASK, tmp_path / "replay")
    assert (first.recomputed, [finding.what for finding in first.findings]) == (None, ["blob"])
    assert all(round_.identical for round_ in later)

    for msp_id in ORGANISATIONS:
        (tmp_path / msp_id / ledger.model(TASK, 1).digest).unlink(missing_ok=True)
    (tmp_path / "own" / ledger.model(TASK, 1).digest).unlink(missing_ok=True)
    first, second, third = replay(ledger, reader, TASK, tmp_path / "again")
    assert [finding.message for finding in second.findings] == ["the model before it has expired or cannot be read"]
    assert third.identical


def test_fixture_task_has_three_committed_rounds(consortium: Consortium) -> None:
    assert [round_.status for round_ in consortium.ledgers["Org1MSP"].rounds(TASK)] == [COMMITTED] * 3


def test_a_verdict_on_the_last_round_alone_covers_the_accounts(consortium: Consortium, tmp_path: Path) -> None:
    ledger = Doctored(consortium.ledgers["Org1MSP"], escrow=lambda record: record | {"amount": 1})
    (last,) = recomputed_rounds(ledger, BlobReader(BlobStore(tmp_path), consortium.stores), TASK, 3)
    assert last.outcome == "differs"


def test_a_verdict_is_not_green_if_its_rounds_were_examined_before_the_last_payment(
    consortium: Consortium, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    ledger, reader = consortium.ledgers["Org1MSP"], BlobReader(BlobStore(tmp_path), consortium.stores)
    status = ledger.status(TASK)
    with monkeypatch.context() as patch:
        patch.setattr(ledger, "status", lambda _: setting(head=setting(unsettled=(3,))(status.head))(status))
        early = tuple(recomputed_rounds(ledger, reader, TASK))
    assert TaskVerdict.read(ledger, TASK, early).tone == ""


def test_a_verdict_is_not_green_if_an_aborted_round_was_not_examined(
    consortium: Consortium, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    ledger = consortium.ledgers["Org1MSP"]
    head = ledger.head(TASK)
    rounds = tuple(recomputed_rounds(ledger, BlobReader(BlobStore(tmp_path), consortium.stores), TASK))
    assert TaskVerdict.read(ledger, TASK, rounds).tone == "good"
    monkeypatch.setattr(ledger, "head", lambda _: dataclasses.replace(head, round=4))
    verdict = TaskVerdict.read(ledger, TASK, rounds)
    assert (verdict.tone, verdict.notes) == ("", ("1 round was not examined here.",))
