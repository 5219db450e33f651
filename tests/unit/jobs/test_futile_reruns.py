"""Validators do not run a round again that would only ask the same organisations."""

from collections import Counter

from organisations import ORGANISATIONS, TASK

PRESENT = ORGANISATIONS[:2]


def test_a_round_waits_for_who_is_away_until_another_run_would_differ(consortium):
    consortium.create_task(k=3, min_updates=3, rounds=1, budget=0, patience_s=1)
    ledger, asked = consortium.ledgers["Org1MSP"], Counter()

    def counting(msp_id):
        theirs = consortium.chain.client(msp_id)
        awaited = theirs.awaited

        def ask(task, number):
            asked[msp_id] += 1
            return awaited(task, number)

        theirs.awaited = ask
        return theirs

    def present():
        return [consortium.participant(msp_id, ledger=counting(msp_id)) for msp_id in PRESENT]

    consortium.run(present(), until=lambda: min(asked[msp_id] for msp_id in PRESENT) >= 3)
    assert (ledger.status(TASK).submitted, ledger.status(TASK).votes) == (PRESENT, {})
    consortium.ledgers["Org3MSP"].suspend()
    consortium.run(present(), until=lambda: ledger.status(TASK).round.number == 2)
    asked.clear()
    consortium.run(present(), until=lambda: min(asked[msp_id] for msp_id in PRESENT) >= 3)
    assert ledger.status(TASK).votes == {}  # nobody trains in a round that is too small, nor votes on it
    consortium.ledgers["Org3MSP"].reinstate()
    consortium.run()
    assert [(round_.status, sorted(round_.missed)) for round_ in ledger.rounds(TASK)] == [
        ("aborted", ["Org3MSP"]),
        ("aborted", list(PRESENT)),
        ("committed", []),
    ]
