"""`train` says so if it returns before the last settlement. test_combinations.py shows that it otherwise waits."""

from organisations import ORGANISATIONS, TASK


class StoppedError(Exception):
    pass


def test_a_trainer_is_told_that_its_payment_is_not_final_while_the_validators_are_away(consortium, monkeypatch):
    def stop_with_the_last_model(step, *_):
        if step == "published" and consortium.ledgers["Org1MSP"].head(TASK).j:
            raise StoppedError

    monkeypatch.setattr("fabric_fl.jobs.workflow._SETTLEMENT_S", 0.2)
    fields = {"validators": ["Org1MSP"], "q": 1, "k": 3, "min_updates": 3, "rounds": 1, "scoring": {"rule": "merit"}}
    consortium.create_task(**fields)
    consortium.tolerated, told = True, []
    trainers = map(consortium.participant, ORGANISATIONS[1:])
    consortium.run(
        [consortium.participant("Org1MSP", on_step=stop_with_the_last_model), *trainers],
        until=lambda: bool(consortium.failures),
    )

    with consortium.participant("Org1MSP") as validator, consortium.participant("Org2MSP", on_wait=told.append) as me:
        early = me.train(TASK)
        validator.run(TASK)
        final = me.train(TASK)

    assert early.scores["Org2MSP"].payment == 0 < final.scores["Org2MSP"].payment
    assert sum("are not final" in notice for notice in told) == 1
