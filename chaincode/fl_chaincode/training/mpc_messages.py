"""Message digests of the four-party computation (MPC) in a linked analysis, posted in numbered exchanges.

In a linked analysis (`Task.crossing`), the parties compute on different columns about the same people. An *exchange* is
one step of that computation. Its messages are files outside the ledger, which holds only their digests and sizes. A
message's name ends with the numbers, 0 to 3, of the parties that write it: parties 1 and 3 both write ``sums.13``, so
that neither can alter it unnoticed. The next exchange can begin only if all parties have posted, and these digests
agree. After the last exchange, each party publishes an `Update` and can post no more. See docs/crossing-protocol.md.
"""

import re
from collections.abc import Mapping, Sequence
from dataclasses import dataclass

from fl_chaincode import args, lookup
from fl_chaincode.args import Fields, invalid
from fl_chaincode.caller import Caller
from fl_chaincode.canonical import MAX_INTEGER
from fl_chaincode.errors import FLError
from fl_chaincode.hashes import party_rank
from fl_chaincode.records import OPEN, Exchange, Round, Task, Update
from fl_chaincode.responses import Exchanged, Exchanging
from fl_chaincode.state import KeyReader, Reader, Writer

MAX_EXCHANGES = 999
MAX_MESSAGES = 512
_SEARCH_STRIDE = 32  # keys per read in `_last_exchange_of`; its square must exceed MAX_EXCHANGES
_NAME = re.compile(r"[a-z]{1,12}[0-9]{0,4}\.[0-3]{1,3}")
_message = args.matching(_NAME, "a message's name, such as sums.13: letters, digits, a point and its authors", "x.0")


@dataclass(frozen=True)
class Messages:
    """The fourth argument of exchanges:Post: ``{"digests":{name:hash},"sizes":{name:int}}``."""

    digests: Mapping[str, str]
    sizes: Mapping[str, int]


def messages(what: str, text: str) -> Messages:
    """Decode the JSON argument with the digests and sizes of a party's multi-party computation messages."""
    with Fields.of(what, text) as fields:
        return Messages(
            digests=fields.mapping("digests", _message, args.digest),
            sizes=fields.mapping("sizes", _message, args.between(0, MAX_INTEGER)),
        )


def post_keys(caller: Caller, task_id: str, number: int, exchange: int, _messages: Messages) -> list[str]:
    """Return the ledger keys that every posting of message digests reads, so that they can be prefetched."""
    own = Exchange.key_of(task_id, number, exchange, caller.msp_id)
    return [Task.key_of(task_id), Round.key_of(task_id, number), own]


def post(state: Writer, caller: Caller, task_id: str, number: int, exchange: int, claim: Messages) -> Exchange:
    """Post the digests of the messages that the caller has written in one step of a multi-party computation."""
    round_ = lookup.started_round(state, task_id, number)
    if lookup.task(state, task_id).crossing is None:
        raise FLError("FL-TASK-CROSSING", f"task {task_id} has no exchanges")
    posted = Exchange(task_id, number, exchange, caller.msp_id, claim.digests, claim.sizes)
    stored = state.get(Exchange, task_id, number, exchange, caller.msp_id)
    if stored is not None:
        if stored != posted:
            raise FLError("FL-CONFLICT", f"{caller.msp_id} has posted other messages in exchange {exchange}")
        return stored
    if caller.msp_id not in round_.selected:
        raise FLError("FL-ROUND-UNSELECTED", f"round {number} did not select {caller.msp_id}")
    if round_.status != OPEN:
        raise FLError("FL-ROUND-SEALED", f"round {number} is {round_.status}")
    if state.get(Update, task_id, number, caller.msp_id) is not None:
        raise FLError("FL-ROUND-SEALED", f"{caller.msp_id} has published what follows from the exchanges")
    _check_messages(round_, caller.msp_id, exchange, claim)
    if exchange > 1:
        _check_exchange_complete(state, round_, exchange - 1)
    state.put(posted)
    return posted


def _check_messages(round_: Round, organisation: str, exchange: int, claim: Messages) -> None:
    """Reject a party's message digests for a multi-party computation step if they are malformed or exceed the limits.

    Each message needs a digest and a size. Its name must end with its authors' party numbers in ascending order, among
    them that of the posting organisation.
    """
    if exchange > MAX_EXCHANGES:
        raise invalid("number", f"at most {MAX_EXCHANGES}")  # "number" is the argument's name in exchanges:Post.
    if len(claim.digests) > MAX_MESSAGES or claim.digests.keys() != claim.sizes.keys():
        raise invalid("messages", f"at most {MAX_MESSAGES}, each with a digest and a size")
    party = str(party_order(round_).index(organisation))
    for name in claim.digests:
        authors = name.partition(".")[2]
        if party not in authors or list(authors) != sorted(frozenset(authors)):
            raise invalid(f"the name {name}", f"one that ends with its authors, ascending, among them party {party}")


def _check_exchange_complete(state: KeyReader, round_: Round, exchange: int) -> None:
    """Reject a call unless all parties have posted matching message digests for a step of the MPC protocol."""
    records = _read_exchange_records(state, round_, exchange)
    missing = _parties_yet_to_post(round_, records)
    if missing:
        raise FLError("FL-EXCHANGE-WAITING", f"{', '.join(missing)} has not posted exchange {exchange}")
    for name, authors in inconsistent_messages(round_, records).items():
        raise FLError("FL-EXCHANGE-DIFFERS", f"{' and '.join(authors)} have not posted one digest of {name}")


def party_order(round_: Round) -> list[str]:
    """Return the trainers of a linked analysis's round in the order of their party numbers, 0 to 3."""
    return sorted(round_.selected, key=lambda trainer: party_rank(round_.task, round_.number, trainer))


def inconsistent_messages(round_: Round, records: Sequence[Exchange]) -> dict[str, tuple[str, ...]]:
    """Return the messages of a multi-party computation step on which their authors disagree, each with the suspects.

    Several parties compute the same message. If some of them omitted it, they are the suspects. Otherwise, if the
    digests or sizes differ, all its authors are. An author that has not posted this step yet causes no disagreement.
    """
    parties = party_order(round_)
    posted = {record.organisation: record for record in records}
    names = sorted(frozenset(name for record in records for name in record.digests))
    wrong: dict[str, tuple[str, ...]] = {}
    for name in names:
        authors = [parties[int(party)] for party in name.partition(".")[2]]
        present = [posted[author] for author in authors if author in posted]
        lacking = [record.organisation for record in present if name not in record.digests]
        claims = [(record.digests[name], record.sizes[name]) for record in present if name in record.digests]
        if lacking:
            wrong[name] = tuple(lacking)
        elif any(other != claims[0] for other in claims):
            wrong[name] = tuple(authors)
    return wrong


def exchange_progress(state: KeyReader, task: Task, round_: Round) -> Exchanging | None:
    """Return how far an open round's multi-party computation has got; None if the round has none."""
    if task.crossing is None or round_.status != OPEN:
        return None
    # A party posts only after all have posted the previous exchange, so any one party is at most one exchange behind.
    last = _last_exchange_of(state, round_, round_.selected[0])
    following = _parties_yet_to_post(round_, _read_exchange_records(state, round_, last + 1))
    if last == 0 or len(following) < len(round_.selected):  # Exchange last + 1 is the first, or has begun.
        return Exchanging(last + 1, following)
    return Exchanging(last, _parties_yet_to_post(round_, _read_exchange_records(state, round_, last)))


def _last_exchange_of(state: KeyReader, round_: Round, organisation: str) -> int:
    """Return the number of the last MPC protocol step that an organisation has posted; 0 for none.

    Its steps have no gap, so two batched reads suffice: steps 1, 33, 65 and so on, then the 32 after the last found.
    """
    last = 0
    for step in (_SEARCH_STRIDE, 1):
        numbers = range(last + 1, min(MAX_EXCHANGES, last + _SEARCH_STRIDE * step) + 1, step)
        keys = [(round_.task, round_.number, number, organisation) for number in numbers]
        posted = [number for number, record in zip(numbers, state.get_many(Exchange, keys), strict=True) if record]
        last = posted[-1] if posted else last
    return last


def read(state: Reader, task_id: str, number: int, exchange: int) -> Exchanged:
    """Return one step of a multi-party computation: the posted digests, the missing parties and any mismatches."""
    round_ = lookup.round_record(state, task_id, number)
    records = _read_exchange_records(state, round_, exchange)
    return Exchanged(tuple(records), _parties_yet_to_post(round_, records), inconsistent_messages(round_, records))


def _read_exchange_records(state: KeyReader, round_: Round, exchange: int) -> list[Exchange]:
    keys = [(round_.task, round_.number, exchange, organisation) for organisation in sorted(round_.selected)]
    return [record for record in state.get_many(Exchange, keys) if record is not None]


def _parties_yet_to_post(round_: Round, records: Sequence[Exchange]) -> tuple[str, ...]:
    posted = [record.organisation for record in records]
    return tuple(organisation for organisation in sorted(round_.selected) if organisation not in posted)
