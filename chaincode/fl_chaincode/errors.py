"""The contract's errors: `FLError`, and every stable error code with its remedy.

An error reads ``FL-ROUND-SEALED: sentence`` everywhere. A code is never renamed and never changes its meaning.
Remedies name contract functions as ``contract:Function``. Trainers commit to their updates and reveal them once the
round is *sealed* (closed). Validators *attest* the model that they recompute, and *settling* a round pays for it.
*Masked* updates use secure aggregation. An *analysis* yields statistics; a *linked* one is vertical federated learning.
"""

import re
from collections.abc import Mapping
from types import MappingProxyType

HELP: Mapping[str, str] = MappingProxyType(
    {
        # What was called
        "FL-FUNCTION-UNKNOWN": "Name the contract and the function exactly, for example rounds:Read.",
        "FL-ARGUMENT-COUNT": "Pass exactly the arguments that the function takes; optional ones come last.",
        "FL-ARGUMENT-INVALID": "Correct the argument or field that the message names to the form that it states.",
        "FL-ARGUMENT-SIZE": "Send less: keep large files outside the ledger, and send only their digests.",
        "FL-JSON-INVALID": "Send strict JSON in UTF-8: integers only, no duplicate keys, no lone surrogates.",
        "FL-JSON-FIELD": "Send exactly the fields that the function documents.",
        "FL-RECORD-SCHEMA": "The record was written by a newer version: upgrade this program.",
        "FL-CONFLICT": "The id is taken by other content: choose another id, or repeat the call with the same content.",
        # Who called
        "FL-CALLER-INVALID": "Call with a client certificate that the organisation's certificate authority issued.",
        "FL-CALLER-ROLE": "Enrol for a certificate whose attribute fl.roles has the role that the message names.",
        "FL-CONSORTIUM-UNCONFIGURED": "Set FL_CONSORTIUM to the same list at every organisation's chaincode process.",
        "FL-CONSORTIUM-UNKNOWN": "Call consortium:Init once before anything that needs the consortium.",
        "FL-CONSORTIUM-OUTSIDE": "Only an organisation of the consortium can do this; consortium:Read lists them.",
        "FL-CONSORTIUM-SMALL": "A consortium needs at least two members: add another one first.",
        "FL-MOTION-LIMIT": "Your vote stays as it is. The other members decide this motion.",
        "FL-MOTION-UNKNOWN": "Check the motion's request_id; consortium:Motions lists what was proposed.",
        "FL-MOTION-VOID": "The motion is already carried or cannot take effect: check it and its subject.",
        "FL-PARTICIPANT-UNKNOWN": "Have the organisation register: participants:Register.",
        "FL-PARTICIPANT-INACTIVE": "The organisation's participation is suspended or has ended: have it reinstated.",
        "FL-PARTICIPANT-DISMISSED": "Ask a member for a new invitation, and join under another name.",
        "FL-PARTICIPANT-LIMIT": "Ask the members to vote to reinstate the organisation. The count then starts again.",
        "FL-PARTICIPANT-STATUS": (
            "Only the consortium can reinstate an organisation that it suspended. A withdrawal cannot be undone."
        ),
        # Declarations
        "FL-DECLARATION-UNKNOWN": "Have the organisation declare its data for that purpose: declarations:Submit.",
        "FL-DECLARATION-NUMBER": "Number a new declaration one above the newest; declarations:List shows it.",
        "FL-DECLARATION-ENDED": "Declare the data again, with a later last_round or without one.",
        "FL-DECLARATION-REVOKED": "This data must not be used any more: declare other data, for later rounds.",
        "FL-DECLARATION-EXAMPLES": "Train on no more records than you declared, or declare the larger data set.",
        # Tasks
        "FL-TASK-UNKNOWN": "Check the task's id; tasks:List shows what there is.",
        "FL-TASK-SPEC": "Correct the part of the specification that the message names.",
        "FL-TASK-QUORUM": "Choose a quorum q above half the number of validators, and at most that number.",
        "FL-TASK-OVERFLOW": "Lower the task's k, max_examples or quantisation.bound: their product must be < 2^63.",
        "FL-TASK-ENDED": "A finished or cancelled task takes nothing more: create another one.",
        "FL-TASK-OUTSIDE": "Only the task's creator or one of its validators can do this; tasks:Status names them.",
        "FL-TASK-SPONSOR": "Only the task's creator can do this; tasks:Read names it.",
        "FL-TASK-MASKING": "Correct the setting that the message names, or send plain updates with `masking=False`.",
        "FL-TASK-MASKED": (
            "Join a masked task with masks:Join. Send masked or `sending: sealed` updates with updates:Publish."
        ),
        "FL-TASK-PLAIN": (
            "Join without a key. Unless the task has `sending: sealed`, use updates:Submit and updates:Reveal."
        ),
        "FL-TASK-CROSSING": "Correct what the message names. Only a linked analysis needs the setting `crossing`.",
        "FL-TASK-SERIES": (
            "Repeat an analysis unchanged, once three of its organisations have new patients, or create a new analysis."
        ),
        "FL-TASK-PRIVACY": "Correct what the message names; a task without `privacy` trains without noise.",
        "FL-PRIVACY-SPEC": (
            "Choose 0 < epsilon <= 100 (at most six decimals) and 0 < delta <= 0.001. If both hold, raise epsilon."
        ),
        "FL-PRIVACY-UNKNOWN": (
            "Have the organisation set a privacy budget: `fabric-fl participant privacy PURPOSE --epsilon 3`."
        ),
        "FL-PRIVACY-UNPAID": "Send your first update for this model: that charges your privacy budget automatically.",
        "FL-PRIVACY-BUDGET": "Choose fewer rounds or more noise, or have the organisation raise its privacy budget.",
        "FL-MASK-KEY": "Generate a new X25519 key pair, and join the task with its public key.",
        "FL-MASK-GUARD": "Send magnitudes with each join and update if a masked task has a guard, and otherwise none.",
        "FL-MASK-WEIGHT": "Join with num_examples at most the task's max_examples; you may still train on more data.",
        "FL-TASK-JOINED": "To end your part after joining, stop `fabric-fl participant run TASK --data FILE`.",
        "FL-TASK-UNJOINED": "This task does not require joining: send an update when a round selects you.",
        "FL-TASK-WAITING": "Wait until all trainers have joined, or have the creator start the task: tasks:Start.",
        "FL-TRAINER-OUTSIDE": "Only a trainer of this task can do this; tasks:Read names them.",
        "FL-ELECTION-TERM": "The validators or their quorum have changed: read validators:Read and vote again.",
        # Rounds
        "FL-ROUND-UNKNOWN": "Check the round's number; tasks:Status names the current one.",
        "FL-ROUND-SEALED": "The round takes no more updates: take part in the next one.",
        "FL-ROUND-OPEN": "Wait until every selected participant has submitted, or the round is sealed by votes.",
        "FL-ROUND-FINAL": "A committed or aborted round never changes: read tasks:Status and continue from there.",
        "FL-ROUND-FIXED": "This round's set of updates is fixed, so it is too late to reveal: wait for the next round.",
        "FL-ROUND-UNDECIDED": (
            "Wait for more attestations: no result has a quorum with valid proofs, but one still can."
        ),
        "FL-ROUND-VOTES": "Fewer validators have voted than the quorum q requires: vote, or wait for the others.",
        "FL-ROUND-MIN-UPDATES": "Fewer updates than the task's min_updates: wait for more, or vote to abort.",
        "FL-ROUND-UNSELECTED": "Only a participant that the round selected can do this; tasks:Status names them.",
        "FL-ROUND-UNCOMMITTED": "Wait until the round is committed.",
        "FL-ROUND-LIMIT": "The task has used all round numbers: create another task.",
        "FL-VALIDATOR-OUTSIDE": "Only a validator of this task can do this; tasks:Read names them.",
        "FL-EXCHANGE-WAITING": (
            "Wait until all parties have posted the step that the message names; see exchanges:Read."
        ),
        "FL-EXCHANGE-DIFFERS": "Vote to abort the round: parties disagree on a message. exchanges:Read names them.",
        # Updates, attestations, models
        "FL-UPDATE-UNKNOWN": "That participant has submitted nothing in this round.",
        "FL-UPDATE-OPENING": (
            "Reveal the digest, nonce and num_examples (at most max_examples) that you committed to."
        ),
        "FL-ATTESTATION-UNKNOWN": "That organisation has attested nothing in this round.",
        "FL-ATTESTATION-ATTEMPT": "Read tasks:Status and attest the round's current attempt.",
        "FL-ATTESTATION-VERSION": "Number a correction one above the stored version, which attestations:Read shows.",
        "FL-ATTESTATION-RESULT": "Recompute `result`: it must be the hash of the round's outcome as you attest it.",
        "FL-ATTESTATION-INCLUDED": (
            "List only trainers that have revealed an update, each in either `included` or `refused`."
        ),
        "FL-ATTESTATION-FETCHED": (
            "List in `fetched` the digest of every update that is included or that Krum excluded."
        ),
        "FL-MODEL-UNKNOWN": "That model is not committed yet; models:Latest shows the newest.",
        "FL-VALIDATION-NUMBER": "Number a new validation one above your newest; validations:List shows it.",
        # Scores and tokens
        "FL-SCORE-UNCOMMITTED": "Reveal scores only for a round in which your attestation has a score_commitment.",
        "FL-SCORE-OPENING": (
            "Reveal the scores you committed to, of included updates only; `new` needs the scoring rule merit."
        ),
        "FL-SCORE-UNOPENED": "Wait until the validators reveal their scores, or have a quorum of them vote to settle.",
        "FL-SETTLE-ORDER": "Settle the earlier round first: scores add up in the order of the rounds.",
        "FL-SCORE-UNUSED": "This task is not scored: attest without a score commitment.",
        "FL-ISSUE-UNKNOWN": "Check the request_id; records:Page lists the proposals, which have the kind token/issue.",
        "FL-ISSUE-FINAL": "Issued tokens cannot be destroyed. Their owner can transfer them.",
        "FL-TOKEN-INPUT": "Name only unspent token entries of the paying organisation; tokens:Entries lists them.",
        "FL-TOKEN-FROZEN": "A majority of the consortium releases the tokens by voting to reinstate their owner.",
        "FL-TOKEN-FUNDS": "The named entries do not cover the amount: name more of them.",
        "FL-TOKEN-ALLOWANCE": "The owner has approved less than that: tokens:Allowance shows what is left.",
        "FL-TOKEN-EXPECTED": "The allowance has changed: read tokens:Allowance, then approve again.",
        "FL-TOKEN-LOCK": "The order or offer has ended and holds no tokens any more: check its status.",
        "FL-TOKEN-SUPPLY": "The supply would exceed 2^53 - 1: issue less.",
        # The market
        "FL-PRICE-UNKNOWN": "The provider lists no such price; prices:Read shows what it offers.",
        "FL-PRICE-CHANGED": "The provider has published other prices: read prices:Read and order at the new version.",
        "FL-ORDER-UNKNOWN": "Name the order by its buyer and the request_id that it was placed with.",
        "FL-ORDER-ENDED": "A settled or refunded order never changes.",
        "FL-OFFER-UNKNOWN": "Name the offer by its seller and the request_id that it was made with.",
        "FL-OFFER-STATUS": "The offer's status, which the message names, does not allow this; offers:Read shows it.",
        "FL-OFFER-REFERENCE": "Confirm the payment under the reference that the buyer named; offers:Read shows it.",
        "FL-MARKET-PARTY": "Call as the buyer, seller or provider of this order or offer, as the message requires.",
        "FL-MARKET-SELF": "An organisation cannot trade with itself: choose another organisation's service or offer.",
        "FL-MARKET-VOTES": "No majority of the consortium has voted for this outcome: vote, or wait for the others.",
        # Reading records
        "FL-RECORD-UNKNOWN": "There is no record under this key; records:Page shows which there are.",
        "FL-RECORD-FIELD": "Name fields of this kind of record, and values of their type; fl:Describe lists them.",
        "FL-RECORD-BOOKMARK": "Pass the bookmark that the previous page returned, with the same query.",
    }
)

_REFUSAL = re.compile(r"(FL(?:-[A-Z0-9]+)+): (.*)", re.DOTALL)


class FLError(Exception):
    """The contract rejected a call, and nothing was written to the ledger.

    Attributes:
        code: the stable error code, such as FL-ROUND-SEALED; a key of `HELP`.
        message: what is wrong with this call, in one sentence.
    """

    def __init__(self, code: str, message: str) -> None:
        self.help = HELP[code]
        self.code = code
        self.message = message
        super().__init__(f"{code}: {message}")

    def __reduce__(self) -> tuple[type["FLError"], tuple[str, str]]:
        return type(self), (self.code, self.message)


def parse(text: str) -> tuple[str, str] | None:
    """Extract a contract error's (code, sentence) from a peer's error message; None if it contains none."""
    match = _REFUSAL.search(text)
    return (match[1], match[2]) if match else None
