"""The creator of a task is told if its initial model has learnt from revoked data."""

from organisations import TASK


def test_creating_a_task_from_a_model_with_revoked_data_warns(consortium):
    for msp_id, ledger in consortium.ledgers.items():
        ledger.register(msp_id)
        ledger.declare("credit", 1, digest="ab" * 32, num_examples=1000)
    consortium.create_task(purpose="credit", rounds=1, k=3, min_updates=3, budget=0, scoring={"rule": "none"})
    consortium.run()
    told = []

    with consortium.participant("Org1MSP", on_wait=told.append) as me:
        me.create_task("before", {"from": TASK})
        consortium.ledgers["Org2MSP"].revoke("credit", 1)
        consortium.ledgers["Org2MSP"].declare("credit", 2, digest="cd" * 32, num_examples=1000)
        me.create_task("initial", {"from": TASK, "number": 0})
        me.create_task("after", {"from": TASK})

    (warning,) = (notice for notice in told if "revoked" in notice)
    assert warning.startswith("after starts from an earlier model. Org2MSP")
    assert "(declaration 1 for credit, in model 1 of task-1)" in warning
