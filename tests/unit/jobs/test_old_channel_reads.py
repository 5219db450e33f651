"""How much of the ledger a new task reads, as its channel gets older. The work is counted, not timed."""

import json
from collections import Counter
from types import SimpleNamespace

import numpy as np
import pytest
from lone_organisation import DATA, add_one, lone_participant

import fabric_fl as fl
from fabric_fl.blobs import BlobReader, BlobStore
from fabric_fl.ledger import LedgerRefused
from fabric_fl.ledger.memory import MemoryContract
from fabric_fl.models import CommittedModels
from fabric_fl.reporting.retraction import warnings_about
from fabric_fl.reporting.series_names import next_name
from fl_chaincode.records import Model

TASKS, ROUNDS = 10, 30


def model():
    return {"weights": np.random.default_rng().normal(size=3), "head": np.zeros(2)}


def train(me, name, rounds, initial=None, **fields):
    initial = initial or fl.weights_of(model, local=["head"])
    me.create_task(name, initial, masking=False, rounds=rounds, purpose="study", scoring={"rule": "none"}, **fields)
    newest = me.ledger.newest_declaration(me.msp_id, "study").number
    me.train(name, (DATA[0] + newest - 1, DATA[1]), model=model, fit=add_one, progress=False)


def replies_to(action):
    """Return the function and the size of the reply of each query that an action sends."""
    replies, evaluate = [], MemoryContract.evaluate

    def noted(contract, name, /, *arguments):
        replies.append((name, 0))
        reply = evaluate(contract, name, *arguments)
        replies[-1] = name, len(reply)
        return reply

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(MemoryContract, "evaluate", noted)
        action()
    return replies


@pytest.fixture(scope="module")
def channel(tmp_path_factory):
    """A channel with many ended tasks and a revocation, and the replies to one task before and after those."""
    folder = tmp_path_factory.mktemp("channel")

    def use(name):
        train(me, name, 4, horizon_rounds=1)
        assert warnings_about(me.ledger, name) == ()
        assert next_name(me.ledger, name) == f"{name}-2"

    with lone_participant(folder) as me:
        me.declare("study", DATA)
        train(me, "first", 1)
        me.ledger.revoke("study", 1)
        me.declare("study", (DATA[0] + 1, DATA[1]))
        young = replies_to(lambda: use("one"))
        train(me, "long", ROUNDS)
        for number in range(TASKS):
            me.declare("study", (DATA[0] + 2 + number, DATA[1]))
            train(me, f"short-{number}", 1)
        me.ledger.revoke("study", 2)
        old = replies_to(lambda: use("two"))
        yield SimpleNamespace(me=me, folder=folder, young=young, old=old)


def test_a_new_task_reads_as_much_on_an_old_channel_as_on_a_young_one(channel):
    def cost(replies):  # How often a job asks for the status depends on when its events arrive.
        others = [(name, size) for name, size in replies if name != "tasks:Status"]
        return Counter(name for name, _ in others), sum(size for _, size in others)

    (young_queries, young_bytes), (old_queries, old_bytes) = cost(channel.young), cost(channel.old)

    assert old_queries == young_queries
    assert old_bytes < 1.05 * young_bytes


def test_the_list_of_models_is_the_contracts_own_without_its_repeated_marks(channel):
    ledger, listed = channel.me.ledger, []
    whole = ledger._contract.evaluate("models:List", "long")

    replies = replies_to(lambda: listed.extend(ledger.models("long")))

    assert listed == [Model.from_json(each) for each in json.loads(whole)]
    assert len(listed[-1].revoked) == ROUNDS
    assert sum(size for _, size in replies) < len(whole) / 2


def test_repeated_queries_about_a_long_task_do_not_list_its_marks(channel):
    ledger = channel.me.ledger
    models = CommittedModels(ledger, BlobReader(BlobStore(channel.folder / "blobs"), {}), ledger.task("long"))

    assert ledger.status("long").model.revoked == ledger.model("long", ROUNDS).revoked != ()
    assert ledger.unmarked().status("long").model == models.record(ROUNDS) == ledger.stored(Model, "long", ROUNDS)
    with pytest.raises(LedgerRefused, match="FL-MODEL-UNKNOWN"):
        models.record(ROUNDS + 1)


def test_a_task_that_continues_an_old_one_gets_its_warning(channel):
    train(channel.me, "later", 1, {"from": "long"})

    (warning,) = warnings_about(channel.me.ledger, "later")

    assert f"models 1 to {ROUNDS} of long" in warning
