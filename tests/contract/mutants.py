"""Mutants of the contract's rules. `mutant_runner.py` shows that the state machine test detects them.

A mutant is one text of one file of the rules, replaced by another.
"""

from __future__ import annotations

from typing import NamedTuple


class Mutant(NamedTuple):
    """One wrong version of the rules.

    Attributes:
        what: what is wrong with it.
        file: the module, below `fl_chaincode`.
        right: what stands there, exactly once.
        wrong: what stands there in its place.
    """

    what: str
    file: str
    right: str
    wrong: str


def dropped(what: str, file: str, condition: str) -> Mutant:
    """A check that never refuses."""
    return Mutant(what, file, f"if {condition}:", "if False:")


TOKENS = (
    Mutant("a payment may be one more than it has", "economy.tokens", "if total < amount:", "if total + 1 < amount:"),
    Mutant(
        "one spent entry stays",
        "economy.tokens",
        "for spent in held:\n        state.d",
        "for spent in held[1:]:\n        state.d",
    ),
    Mutant(
        "one organisation votes twice for an issue",
        "economy.tokens",
        "frozenset((*votes, caller.msp_id))",
        "(*votes, *[caller.msp_id] * 2)",
    ),
    Mutant("a retracted vote for an issue stays", "economy.tokens", "if other != voter)", "if other)"),
    Mutant(
        "a repeated transfer pays again",
        "economy.tokens",
        "stored = state.get(Transfer, caller.msp_id, order.request_id)",
        "stored = None",
    ),
    Mutant(
        "an allowance is never used up",
        "economy.allowances",
        "amount=allowed.amount - order.amount",
        "amount=allowed.amount",
    ),
    Mutant(
        "an allowance may be one more than it is",
        "economy.allowances",
        "if allowed.amount < order.amount:",
        "if allowed.amount + 1 < order.amount:",
    ),
)
MARKET = (
    dropped("anybody refunds an order", "economy.orders", "caller.msp_id != order.provider"),
    Mutant(
        "a taken offer is taken away",
        "economy.offers",
        "    _check_status(offer, OPEN)\n    # A seller",
        "    # A seller",
    ),
    Mutant(
        "one party alone cancels",
        "economy.offers",
        "if len(requested.cancelled_by) == 2:",
        "if requested.cancelled_by:",
    ),
    Mutant("what is released stays locked", "economy.locks", "    state.delete(held)\n", ""),
    Mutant(
        "a dispute is decided by one vote less",
        "economy.disputes",
        "if votes < members.majority:",
        "if votes < members.majority - 1:",
    ),
)
MEMBERS = (
    Mutant("half is a majority", "member_records", "// 2 + 1", "// 2"),
    Mutant(
        "the suspended go on", "access", "if participant.status != ACTIVE:", 'if participant.status == "withdrawn":'
    ),
    dropped("a member that is removed keeps its rights", "governance.motions", "consortium.is_closed(state)"),
    dropped("no certificate needs a role", "access", "role not in caller.roles"),
    Mutant(
        "whoever was suspended by all reinstates himself",
        "governance.participants",
        '    if stored.suspended_by == CONSORTIUM:\n        raise FLError("FL-PARTICIPANT-STATUS"',
        '    if False:\n        raise FLError("FL-PARTICIPANT-STATUS"',
    ),
    Mutant("a store's address counts as a former one", "governance.stores", " and url != change.url", ""),
    Mutant("whom to call is never written", "governance.participants", "else change.contact or None", "else None"),
    Mutant("a repeated vote is written again", "training.rounds", "if not state.has_level(1) or", "if True or"),
    Mutant("a vote that is taken back stays", "governance.motions", "if voter != organisation)", "if voter)"),
)
DECLARATIONS = (
    Mutant(
        "a declaration ends a round late",
        "member_records",
        "round_number <= self.last_round",
        "round_number <= self.last_round + 1",
    ),
    Mutant(
        "a declaration ends a round early",
        "member_records",
        "round_number <= self.last_round",
        "round_number < self.last_round",
    ),
    Mutant("a revoked declaration covers the next rounds", "member_records", "not self.revoked and ", ""),
    Mutant(
        "who revoked a declaration trains on in the round",
        "training.updates",
        "number)\n        privacy",
        "number) if number < 0 else None\n        privacy",
    ),
    Mutant(
        "a task's purpose is not asked for",
        "governance.declarations",
        "    if task.purpose is None:\n        return\n",
        "    return\n",
    ),
    Mutant(
        "revoking a declaration marks no model",
        "governance.declarations",
        "if (participant, number) in revoked:",
        "if (number, participant) in revoked:",
    ),
    dropped("declarations may leave numbers out", "governance.declarations", "claim.number != next_number"),
    Mutant(
        "the selected may be without a declaration",
        "training.selection",
        "eligible = [participant for participant in eligible if participant in declared]",
        "pass",
    ),
    dropped("an update may weigh more than was declared", "training.updates", "weight > max_weight"),
)
ROUNDS = (
    Mutant(
        "a round takes updates after it is sealed",
        "training.updates",
        "if round_.status != OPEN:",
        "if round_.status == ABORTED:",
    ),
    Mutant("a commitment need not be opened", "training.updates", " or update.commitment != opens", ""),
    Mutant(
        "one less than a quorum commits",
        "training.quorum",
        "if len(winners) >= round_.q:",
        "if len(winners) >= round_.q - 1:",
    ),
    Mutant(
        "nobody has to prove the sum",
        "training.quorum",
        "candidate.result == leader.result and is_proven(candidate, aggregate)\n",
        "candidate.result == leader.result\n",
    ),
    Mutant(
        "an old attestation comes back",
        "training.attestations",
        "if attestation.version != version:",
        "if attestation.version > version:",
    ),
    Mutant(
        "an aborted round is aborted again",
        "training.abort",
        "if stored.status == ABORTED:\n        return stored\n    if",
        "if",
    ),
    Mutant(
        "validators change with one vote less",
        "training.elections",
        "if len(same) >= ended.q and",
        "if len(same) >= ended.q - 1 and",
    ),
    Mutant(
        "the suspended are voted in",
        "training.elections",
        "participant.status == ACTIVE and participant.msp_id",
        "participant.msp_id",
    ),
    Mutant(
        "who failed keeps the place in the order",
        "training.selection",
        "trainer for trainer in ranked if trainer not in moved] + [\n"
        "        trainer for trainer in moved if trainer in eligible\n    ]",
        "trainer for trainer in ranked]",
    ),
    Mutant(
        "whom a rule left out is moved as if the update were invalid",
        "training.selection",
        " if code not in BLAMELESS",
        "",
    ),
)
ENDS = (
    Mutant("anybody publishes columns", "training.column_orders", "if caller.msp_id not in (", "if not ("),
    Mutant("patience lasts one model longer", "training.early_stopping", ">= rule.patience:", "> rule.patience:"),
    Mutant(
        "the target itself does not stop",
        "training.early_stopping",
        "return value <= target if",
        "return value < target if",
    ),
    Mutant("better is better by less than min_delta", "training.early_stopping", "rule.min_delta * MILLIONTH", "1"),
    Mutant("a stopped task goes on", "training.next_round", " or head.stopped is not None", ""),
    Mutant(
        "a task commits one model too many",
        "training.next_round",
        "head.j == task.rounds or",
        "head.j > task.rounds or",
    ),
    Mutant(
        "one validator less cancels",
        "training.cancellation",
        "or len(wanted) >= round_.q",
        "or len(wanted) >= round_.q - 1",
    ),
    Mutant(
        "a settled round is settled again",
        "incentives.settlement",
        "    if stored is not None:\n        return stored\n",
        "",
    ),
    Mutant("the upper median", "incentives.rewards", "(len(values) - 1) // 2]", "len(values) // 2]"),
    Mutant(
        "one scores oneself",
        "incentives.settlement",
        "if opening.organisation != participant and participant in",
        "if participant in",
    ),
    Mutant(
        "the budget stays in escrow",
        "incentives.settlement",
        "if head.status != RUNNING and not head.unsettled and rest:",
        'if head.status == "finished" and not head.unsettled and rest:',
    ),
)
# What several settlements in one commit hand on is held by test_contract_standing_rule.py: the walk rarely comes to it.
STANDINGS = (
    Mutant(
        "the lower of the middle marks counts",
        "incentives.standing_rule",
        "median = scores[half]",
        "median = scores[half - 1]",
    ),
    Mutant("one marks oneself", "incentives.standing_rule", " if scorer not in members)", ")"),
    Mutant("one voice decides", "incentives.standing_rule", "if len(scores) < MIN_SCORERS:", "if not scores:"),
    Mutant(
        "a mark may exceed what the round gained", "incentives.standing_rule", "median = clamp(median, gain)", "pass"
    ),
    Mutant(
        "a round without gain is no reason to doubt", "incentives.standing_rule", "disagreement += abs(median)", "pass"
    ),
    dropped(
        "a later round is settled first",
        "incentives.settlement",
        "task.scoring.is_cumulative and number != head.unsettled[0]",
    ),
    Mutant(
        "who leaves one out is heard",
        "incentives.standing_rule",
        "all(unit in scores for unit in units)",
        "bool(scores)",
    ),
    Mutant(
        "who attests late is paid for checking",
        "incentives.settlement",
        "for validator in model.attested_by if",
        "for validator in openings if",
    ),
    Mutant(
        "those who trained most come first",
        "training.selection",
        "(counts.get(trainer, 0),",
        "(-counts.get(trainer, 0),",
    ),
    Mutant(
        "an aborted round counts for everybody",
        "training.selection",
        "before.selected if before.status == COMMITTED else",
        "before.selected if before.status else",
    ),
)
STARTS = (
    Mutant(
        "a task starts before its last trainer",
        "training.joining",
        "return all(state.get(kind",
        "return any(state.get(kind",
    ),
    Mutant("who has not joined is selected", "training.selection", "if participant in present]", "if present]"),
    dropped("anybody starts a task", "training.joining", "caller.msp_id != task.sponsor"),
    Mutant("votes abort a round that waits", "training.abort", " and round_.status != WAITING", ""),
)
MASKING = (
    Mutant(
        "a group is selected without a member",
        "training.selection",
        "all(trainer in eligible",
        "any(trainer in eligible",
    ),
)
CHECKS = (
    Mutant(
        "a validation is written anew", "training.model_validations", "if stored != validation:", "if stored is None:"
    ),
    dropped(
        "validations may leave numbers out",
        "training.model_validations",
        "claim.number > 1 and state.get(Validation, task_id, caller.msp_id, claim.number - 1) is None",
    ),
)
PRIVACY = (
    Mutant(
        "a round that runs again is charged again",
        "governance.privacy_budgets",
        "if paid is None or paid.j < j:",
        "if True:",
    ),
    Mutant(
        "a budget pays for one update too many",
        "governance.privacy_budgets",
        "if not after.fits:\n        left",
        "if False:\n        left",
    ),
    Mutant(
        "a task may cost more than there is",
        "governance.privacy_budgets",
        "if not after.fits:\n            spent",
        "if False:\n            spent",
    ),
    Mutant(
        "a larger budget forgets what is spent",
        "governance.privacy_budgets",
        "stored.spent if stored else _NOTHING_SPENT",
        "_NOTHING_SPENT",
    ),
    Mutant(
        "a ledger forgets what it was told",
        "governance.privacy_budgets",
        "recalled=stored.recalled if stored else None",
        "recalled=None",
    ),
    Mutant(
        "what a ledger is told is spent twice", "governance.privacy_budgets", "max(0, reported - known)", "reported"
    ),
    Mutant("who pays again pays twice", "governance.privacy_budgets", "paid.again >= number", "paid.again > number"),
    Mutant(
        "who cannot pay is selected",
        "training.selection",
        "list(privacy_budgets.payers(state, task, eligible, j))",
        "eligible",
    ),
    Mutant(
        "a task goes on that nobody can pay for",
        "training.next_round",
        "task.privacy is not None and not",
        "False and not",
    ),
)
CROSSING = (
    Mutant(
        "an exchange begins before the last is complete",
        "training.mpc_messages",
        "    if missing:\n",
        "    if len(missing) > 1:\n",
    ),
    dropped("after a lie everybody goes on", "training.mpc_messages", "any(other != claims[0] for other in claims)"),
)
MUTANTS = (
    *CROSSING,
    *CHECKS,
    *PRIVACY,
    *MASKING,
    *STANDINGS,
    *STARTS,
    *TOKENS,
    *MARKET,
    *MEMBERS,
    *DECLARATIONS,
    *ROUNDS,
    *ENDS,
)

SHOWN_IN = {
    "one marks oneself": 1,
    "one voice decides": 1,
    "those who trained most come first": 1,
    "an aborted round counts for everybody": 1,
    "a repeated transfer pays again": 1,
    "an allowance is never used up": 1,
    "a member that is removed keeps its rights": 1,
    "one less than a quorum commits": 1,
    "the upper median": 1,
    "the budget stays in escrow": 1,
    "a task starts before its last trainer": 2,
    "a settled round is settled again": 2,
    "validations may leave numbers out": 3,
    "one organisation votes twice for an issue": 3,
    "a retracted vote for an issue stays": 3,
    "one party alone cancels": 3,
    "nobody has to prove the sum": 3,
    "an old attestation comes back": 3,
    "who failed keeps the place in the order": 3,
    "a dispute is decided by one vote less": 4,
    "the suspended are voted in": 4,
    "a group is selected without a member": 5,
    "the lower of the middle marks counts": 5,
    "a round without gain is no reason to doubt": 5,
    "who has not joined is selected": 6,
    "one validator less cancels": 8,
    "a task may cost more than there is": 9,
    "a larger budget forgets what is spent": 9,
    "who pays again pays twice": 9,
    "whoever was suspended by all reinstates himself": 9,
    "a commitment need not be opened": 9,
    "a stopped task goes on": 9,
    "a validation is written anew": 10,
    "after a lie everybody goes on": 13,
    "whom to call is never written": 13,
    "validators change with one vote less": 13,
    "a vote that is taken back stays": 14,
    "the target itself does not stop": 15,
    "a mark may exceed what the round gained": 17,
    "anybody refunds an order": 17,
    "who revoked a declaration trains on in the round": 17,
    "revoking a declaration marks no model": 17,
    "a later round is settled first": 18,
    "an update may weigh more than was declared": 19,
    "better is better by less than min_delta": 19,
    "anybody starts a task": 22,
    "who leaves one out is heard": 23,
    "what a ledger is told is spent twice": 24,
    "a task's purpose is not asked for": 26,
    "declarations may leave numbers out": 28,
    "one scores oneself": 29,
    "a round that runs again is charged again": 32,
    "an exchange begins before the last is complete": 33,
    "patience lasts one model longer": 34,
    "votes abort a round that waits": 36,
    "whom a rule left out is moved as if the update were invalid": 36,
    "a store's address counts as a former one": 37,
    "a task goes on that nobody can pay for": 43,
    "who cannot pay is selected": 58,
    "who attests late is paid for checking": 134,
    "a round takes updates after it is sealed": 184,
    "a budget pays for one update too many": 198,
    "a ledger forgets what it was told": 247,
}
"""The world in which the walk first met a mutant, by what is wrong with it, where that is not world 0.

It is tried first, which takes a third of the time; the other worlds follow where the rules have changed since.
"""
