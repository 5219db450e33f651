"""Whatever one organisation calls between the others' endorsements and their blocks, a majority goes on."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import Any

import pytest
from contract_scenario import ORG1, ORG2, TASK, Scenario, argument, caller
from every_call import call_everything
from functions import WRITING
from market_scenario import Market
from soaking import SOAKING, times
from specifications import ORGANISATIONS
from troublemaker import Troublemaker, parsed

from fabric_fl.ledger import FLLedger, LedgerRefused
from fl_chaincode.errors import FLError
from fl_chaincode.record_types import KINDS
from fl_chaincode.records import SUSPENDED
from fl_chaincode.routes import FUNCTIONS

pytestmark = pytest.mark.soak

ATTEMPTS = 60
"""The attempts that a call may need, as docs/specification/protocol.md states them."""
SUSPENDED_ATTEMPTS = 7  # A suspended organisation has five changes of its profile left, and its withdrawal.
DECIDING = ("rounds:Seal", "rounds:Commit", "rounds:Abort", "rounds:Settle", "consortium:Vote")
CONTRACTS = sorted({function.partition(":")[0] for function in WRITING})


class StoppedError(Exception):
    """A call has lost all its attempts."""


class Consortium(Scenario):
    """Honest members, each of whose transactions a troublemaker sees before it is in a block."""

    def __init__(self, members: int, functions: Sequence[str], seed: int, *, is_guest: bool = False) -> None:
        self.troublemaker: Troublemaker | None = None
        super().__init__(members)
        self.honest = self.organisations if is_guest else self.organisations[:-1]
        self.other = ORGANISATIONS[members] if is_guest else self.organisations[-1]
        self.attempts = ATTEMPTS
        trainers = [*self.honest, self.other]
        self.add_non_member(self.other, "other")
        for who in trainers:
            self.declare(who)
            self.call(who, "privacy:Declare", {"purpose": "sepsis", "epsilon": "100", "delta": "0.00001"})
        task = {"trainers": trainers, "k": len(trainers), "validators": list(self.organisations), "q": members // 2 + 1}
        noise = {"batches": 1, "clip": "1", "noise": "8"}
        self.create(**task, rounds=5, budget=500, purpose="sepsis", privacy=noise)
        self.create(**task, id="waiting", start="joined")
        self.mint(self.other, 100)
        self.troublemaker = Troublemaker(self, self.other, functions, seed)

    def call(self, who: Any, function: str, *arguments: Any) -> Any:
        """Submit a call again and again, until it is valid or has lost its attempts."""
        if self.troublemaker is None:
            return super().call(who, function, *arguments)
        for _ in range(self.attempts):
            transaction = self.endorse(who, function, *arguments)
            self.troublemaker.interfere(function, arguments, transaction, is_thorough=SOAKING or function in DECIDING)
            if self.ledger.commit(transaction) == [True]:
                return parsed(transaction.outcome.payload.decode())
        raise StoppedError(f"{function} has lost {self.attempts} conflicts")

    def insist(self, function: str, *arguments: Any) -> Any:
        """Make a call that decides a round. If it loses all attempts, suspend the troublemaker and make it again."""
        try:
            return self.call(ORG1, function, TASK, *arguments)
        except StoppedError:
            self.vote_against("suspend")
            self.attempts = SUSPENDED_ATTEMPTS
            return self.call(ORG1, function, TASK, *arguments)

    def vote_against(self, kind: str) -> None:
        """Have each honest member vote once, on the motion that its client chooses, until a motion is carried."""
        for who in self.honest:
            client = FLLedger(Connection(self, who))
            if client.vote_on_motion(client.request_for(kind, self.other), kind, self.other).carried:
                return
        raise StoppedError(f"all have voted to {kind} {self.other}, and no motion is carried")

    def train(self) -> None:
        """Abort a round, and then seal, commit and settle the next one, all without the troublemaker's help."""
        self.vote("abort", 1, 0, *self.honest)
        self.insist("rounds:Abort", 1)
        for who in self.honest:
            self.submit(who, 2)
        self.vote("close", 2, 0, *self.honest)
        self.insist("rounds:Seal", 2)
        scores = dict.fromkeys(self.honest, 1)
        for who in self.honest:
            self.reveal(who, 2)
        for who in self.honest:
            self.attest(who, 2, included=self.honest, scores=scores)
        self.insist("rounds:Commit", 2, self.aggregate(2, self.honest))
        for who in self.honest:
            self.open(who, 2, scores)
        self.insist("rounds:Settle", 2)
        assert (self.head()["j"], self.head()["unsettled"]) == (1, [])
        assert self.balance(ORG2) > 0

    def dismiss(self) -> None:
        self.attempts = ATTEMPTS
        self.vote_against("dismiss")
        assert self.read("consortium:Read")["organisations"] == list(self.honest)
        assert self.read("participants:Read", self.other)["status"] != "active"


class Connection:
    """What an honest member's client calls."""

    def __init__(self, consortium: Consortium, who: str) -> None:
        self._consortium, self._who = consortium, who

    def evaluate(self, function: str, /, *arguments: str) -> bytes:
        try:
            return self._consortium.ledger.evaluate(caller(self._who), function, *arguments)
        except FLError as error:
            raise LedgerRefused(error.code, error.message) from None

    def submit(self, function: str, /, *arguments: str) -> bytes:
        return argument(self._consortium.call(self._who, function, *map(parsed, arguments))).encode()


def functions_of(contract: str) -> list[str]:
    return [function for function in WRITING if contract in ("all", function.partition(":")[0])]


def runs() -> list[tuple[str, int, bool, int]]:
    """Each contract's functions, and all together: as a member of three or five, or as a guest of three."""
    kinds = [(3, False), (5, False), (3, True)]
    alone = [(contract, *kind) for contract in CONTRACTS for kind in kinds[: times(1, 3)]]
    return [(*run, seed) for run in (*alone, *(("all", *kind) for kind in kinds)) for seed in range(times(1, 10))]


@pytest.mark.parametrize(("contract", "members", "is_guest", "seed"), runs())
def test_the_others_commit_the_next_model_and_can_dismiss_the_troublemaker(contract, members, is_guest, seed):
    consortium = Consortium(members, functions_of(contract), seed, is_guest=is_guest)
    consortium.train()
    consortium.dismiss()


@pytest.mark.parametrize("seed", range(times(2, 10)))  # With seed 1, the member also withdraws.
@pytest.mark.parametrize("members", [3, 5])
@pytest.mark.parametrize("kind", ["suspend", "dismiss"])
def test_a_motion_is_carried_against_a_member_that_has_all_its_calls_left(kind, members, seed):
    consortium = Consortium(members, WRITING, seed)
    consortium.vote_against(kind)
    assert consortium.read("participants:Read", consortium.other)["status"] in (SUSPENDED, "withdrawn")
    consortium.attempts = SUSPENDED_ATTEMPTS
    consortium.train()


def test_only_known_functions_write_what_a_decision_reads_and_outlast_a_suspension():
    """The troublemaker finds no valid arguments for a function that needs other records, such as an order."""
    read, written = defaultdict(set), defaultdict(set)

    def kinds(keys: Iterable[str]) -> set[str]:
        return {kind for kind in KINDS for key in keys if f"{key}/".startswith(f"{kind}/")}

    class Watched(Market):
        def call(self, who: Any, function: str, *arguments: Any) -> Any:
            answer = super().call(who, function, *arguments)
            read[function] |= kinds(self.last.state.reads)
            written[function] |= kinds(self.last.state.writes)
            return answer

    market = Watched(4)
    call_everything(market)
    market.carry("suspend", ORG2, "out")
    assert {function for function in written if written[function]} == set(WRITING)

    def writers(*deciding: str) -> set[str]:
        return {function for function in WRITING if any(written[function] & read[each] for each in deciding)}

    own_record = {*functions_of("participants")}
    assert writers("consortium:Vote") == {*functions_of("consortium"), *own_record}
    lasting = {function for function in writers(*DECIDING) if not FUNCTIONS[function].active}
    assert lasting == {"consortium:Init", "declarations:Revoke", *own_record, *DECIDING} - {"consortium:Vote"}
