"""The chaincode benchmark's workload: one valid call of every state-changing function, in a valid order."""

from __future__ import annotations

import json
from collections.abc import Callable, Mapping, Sequence
from typing import Any

from fl_chaincode.canonical import H
from fl_chaincode.governance.participants import MAX_REINSTATEMENTS
from fl_chaincode.hashes import aggregate_digest, proof, result_digest, score_commitment, update_commitment

Call = Callable[..., Any]
"""``call(who, function, *arguments)`` submits, and returns the answer."""


def specification(task: str, trainers: Sequence[str], validators: Sequence[str], **changes: Any) -> dict[str, Any]:
    """Return a small valid task specification for benchmarks, with `changes` replacing its fields."""
    return {
        "schema": 1,
        "id": task,
        "trainers": list(trainers),
        "validators": list(validators),
        "q": len(validators) // 2 + 1,
        "k": len(trainers),
        "min_updates": 2,
        "rounds": 3,
        "patience_s": 30,
        "model": {"kind": "numpy", "architecture": "{}", "loss": "log_loss", "initial": H("initial"), "size": 99},
        "training": {"optimizer": "sgd", "learning_rate": "0.05", "epochs": 1, "batch_size": 16},
        "server": {"step": "fedavg", "learning_rate": "1"},
        "quantisation": {"f": 24, "bound": 2**27},
        "max_examples": 1000,
        "aggregation": {"rule": "none"},
        "scoring": {"rule": "leave-one-out", "cap_percent": 200},
        "budget": 0,
        "horizon_rounds": 10,
        **changes,
    }


class Round:
    """Sends the chaincode transactions of one training round for a benchmark, with dummy digests and no real model."""

    def __init__(self, call: Call, task: str, number: int, base: str, participants: Sequence[str]) -> None:
        self.call, self.task, self.number, self.base = call, task, number, base
        self.participants = sorted(participants)
        self.total = aggregate_digest(H("sum", task, number).encode())
        self.model = H("model", task, number)

    def opening(self, who: str) -> dict[str, Any]:
        """Return dummy values for the second step of trainer `who`'s commit-reveal submission of an update.

        They are the update's digest, size and number of examples, and the commitment's nonce. No real update exists.
        """
        digest, nonce = H("digest", self.task, self.number, who), H("nonce", self.task, self.number, who)
        return {"digest": digest, "size": 1000, "num_examples": 100, "nonce": nonce}

    def submit(self, who: str) -> None:
        """Submit a trainer's commitment to its made-up update (`updates:Submit`)."""
        opening = self.opening(who)
        commitment = update_commitment(self.task, self.number, who, self.base, 100, opening["digest"], opening["nonce"])
        self.call(who, "updates:Submit", self.task, self.number, commitment)

    def reveal(self, who: str) -> None:
        """Reveal a trainer's made-up update on the ledger (`updates:Reveal`)."""
        self.call(who, "updates:Reveal", self.task, self.number, self.opening(who))

    def scores(self, who: str) -> dict[str, Any]:
        """Return dummy values for what the validator `who` reveals in this round: scores, metrics and the nonce."""
        nonce = H("score nonce", self.task, self.number, who)
        return {"nonce": nonce, "scores": dict.fromkeys(self.participants, 5), "metrics": {"loss": 7}}

    def attest(self, who: str) -> None:
        """Submit a validator's attestation of the round's made-up result (`attestations:Submit`)."""
        state, scores = H("state", self.model), self.scores(who)
        committed = (self.task, self.number, who, scores["nonce"], scores["scores"], scores["metrics"])
        content = (self.base, self.participants, {}, self.model, state)
        claim = {
            "attempt": 1,
            "version": 1,
            "result": result_digest(self.task, self.number, 1, *content),
            "included": self.participants,
            "refused": {},
            "model": self.model,
            "state": state,
            "fetched": [self.opening(participant)["digest"] for participant in self.participants],
            "proof": proof(self.task, self.number, 1, who, self.total),
            "score_commitment": score_commitment(*committed),
            "openings": [],
        }
        self.call(who, "attestations:Submit", self.task, self.number, claim)

    def commit(self, who: str) -> None:
        """Commit the round's result on the ledger (`rounds:Commit`)."""
        self.call(who, "rounds:Commit", self.task, self.number, self.total)

    def open(self, who: str) -> None:
        """Reveal the scores to which a validator has committed (`scores:Open`)."""
        self.call(who, "scores:Open", self.task, self.number, self.scores(who))

    def settle(self, who: str) -> None:
        """Settle the round's payments on the ledger (`rounds:Settle`)."""
        self.call(who, "rounds:Settle", self.task, self.number)

    def play(self, validators: Sequence[str]) -> None:
        """Send all transactions of a successful training round, with dummy values.

        Trainers commit to their updates and reveal them. Validators attest the result, commit the round, reveal their
        scores, and trigger the payments.
        """
        for step, people in ((self.submit, self.participants), (self.reveal, self.participants)):
            for who in people:
                step(who)
        for who in validators:
            self.attest(who)
        self.commit(validators[0])
        for who in validators:
            self.open(who)
        self.settle(validators[0])


def call_each_function(call: Call, number: int, people: Sequence[str]) -> None:
    """Call, with made-up arguments, each contract function that writes to the ledger and can be called repeatedly.

    The benchmark repeats this with a different `number`, which makes the IDs of tasks and requests unique.
    """
    one, two, three = people
    task, base = f"t{number}", H("initial")
    call(one, "participants:Register", {"name": f"name {number}"})
    call(one, "participants:Update", {"name": f"again {number}"})
    call(one, "stores:Publish", {"url": f"https://store-{number}.example"})
    call(three, "participants:Suspend")
    if number % MAX_REINSTATEMENTS:
        call(three, "participants:Reinstate")
    else:  # An organisation cannot end all its suspensions itself.
        for who in (one, two):
            call(who, "consortium:Vote", {"request_id": f"r{number}", "kind": "reinstate", "subject": three})
    motion = {"request_id": f"m{number}", "kind": "suspend", "subject": three}
    call(one, "consortium:Vote", motion)
    call(one, "consortium:Oppose", motion["request_id"])
    call(one, "consortium:Retract", motion["request_id"])
    declared = {"purpose": "p", "number": number, "digest": H("data"), "num_examples": 9, "last_round": None}
    call(one, "declarations:Submit", declared)
    call(one, "declarations:Revoke", "p", number)
    call(one, "tasks:Create", specification(task, people, people))
    Round(call, task, 1, base, people).play(people)
    validation = {"records": 120, "cases": 30, "pairs": 80, "said": 30, "seen": 25}
    call(one, "validations:Submit", task, {"number": 1, "j": 1, "model": H("model", task, 1), **validation})
    second = Round(call, task, 2, H("model", task, 1), people)
    second.submit(one)
    second.submit(two)
    for kind, attempt, function in (("close", 0, "rounds:Seal"), ("abort", 1, "rounds:Abort")):
        for who in (one, two):
            call(who, "rounds:Vote", task, 2, kind, attempt)
        call(three, function, task, 2)
    waiting = f"w{number}"
    call(one, "tasks:Create", specification(waiting, people, people, start="joined"))
    for who in (one, two):
        call(who, "tasks:Join", waiting)
    call(three, "tasks:Decline", waiting)
    call(one, "tasks:Start", waiting)
    _call_masking_functions(call, f"masked{number}", people)
    _call_privacy_functions(call, f"noisy{number}", people)
    call(two, "validators:Vote", task, {"term": 0, "validators": [one, two], "q": 2})
    call(one, "tasks:Cancel", task)
    _call_token_and_market_functions(call, number, people)


def _call_masking_functions(call: Call, task: str, people: Sequence[str]) -> None:
    """Create a task with secure aggregation, and call the contract functions for its keys and masked updates."""
    scoring = {"rule": "none", "cap_percent": 200}
    masked = specification(task, people, people, min_updates=3, masking={"groups": 1}, scoring=scoring)
    call(people[0], "tasks:Create", masked)
    for who in people:
        call(who, "masks:Join", task, {"public": H("key", task, who)[:62] + "00", "num_examples": 100})
        call(who, "masks:Rehearse", task, 1, {"masked": "00" * 256})
    call(people[0], "updates:Publish", task, 1, {"digest": H("masked", task), "size": 1000})


def _call_privacy_functions(call: Call, task: str, people: Sequence[str]) -> None:
    """Create a task with differential privacy, and call the contract functions for data and privacy budgets."""
    declared = {"number": 1, "digest": H("data"), "num_examples": 1000, "last_round": None}
    for who in people:
        call(who, "declarations:Submit", {"purpose": task, **declared})
        call(who, "privacy:Declare", {"purpose": task, "epsilon": "3", "delta": "0.00001"})
    noise = {"batches": 1, "clip": "1", "noise": "8.198"}
    call(people[0], "tasks:Create", specification(task, people, people, purpose=task, privacy=noise))
    Round(call, task, 1, H("initial"), people).submit(people[0])
    call(people[0], "privacy:PayAgain", task, 1)
    call(people[1], "privacy:Recall", {"purpose": task, "spent": [10**6] * 16})


def _call_token_and_market_functions(call: Call, number: int, people: Sequence[str]) -> None:
    """Call each chaincode function that changes tokens, price lists, orders or offers, with valid dummy arguments."""
    one, two, three = people
    issue = {"request_id": f"i{number}", "to": one, "amount": 100}
    call(three, "tokens:Issue", issue)
    call(three, "tokens:Oppose", issue["request_id"])
    call(three, "tokens:Retract", issue["request_id"])
    call(one, "tokens:Issue", issue)
    call(two, "tokens:Issue", issue)
    held = H("fl/entry/v1", f"token/issue/i{number}", "payment", one)

    def pay(what: str, function: str, cause: str, **order: Any) -> None:
        """Pay from the payer's only unspent token entry, and derive the ID of the change."""
        nonlocal held
        who = order.pop("who", one)
        call(who, function, {"request_id": f"{what}{number}", "inputs": [held], **order})
        held = H("fl/entry/v1", f"{cause}/{what}{number}", "change", one)

    pay("x", "tokens:Transfer", f"token/transfer/{one}", to=two, amount=1)
    allowance = {"request_id": f"a{number}", "spender": two, "expected": 0, "amount": 5}
    call(one, "tokens:Approve", allowance)
    pay("y", "tokens:TransferFrom", f"token/spending/{two}", who=two, owner=one, to=three, amount=5)
    prices = {"request_id": f"p{number}", "services": {"gpu-hour": 2}}
    version = call(two, "prices:Publish", prices)["version"]
    job = {"provider": two, "service": "gpu-hour", "version": version, "quantity": 1, "job": "train"}
    for end in ("c", "r", "v"):
        pay(end, "orders:Place", f"market/order/{one}", **job)
    call(one, "orders:Confirm", f"c{number}")
    call(two, "orders:Refund", one, f"r{number}")
    for who in (one, two):
        call(who, "orders:Vote", one, f"v{number}", "settle")
    call(three, "orders:Decide", one, f"v{number}", "settle")
    sale: Mapping[str, Any] = {"amount": 2, "price": 9, "currency": "EUR", "terms": ""}
    for end in ("w", "f", "n", "d"):
        pay(end, "offers:Make", f"market/offer/{one}", **sale)
        if end != "w":
            call(two, "offers:Take", one, f"{end}{number}", "bill")
    call(one, "offers:Withdraw", f"w{number}")
    call(one, "offers:Confirm", f"f{number}", "bill")
    for who in (one, two):
        call(who, "offers:Cancel", one, f"n{number}")
        call(who, "offers:Vote", one, f"d{number}", "cancel")
    call(three, "offers:Decide", one, f"d{number}", "cancel")


def as_argument(argument: Any) -> str:
    """Encode a value as a chaincode argument: a string as it is, and anything else as JSON."""
    return argument if isinstance(argument, str) else json.dumps(argument)
