"""One party's steps in the secure multi-party computation of a regression, written as a generator without I/O.

Organisations (holders) have different columns about the same people. Four parties match these people by hashed
identifiers, secret-share their columns (`mpc.py`), and reveal sums of products, from which the regression is fitted.

The caller posts each exchange's messages, waits for the other parties, and sends the replies into the generator. So the
same code runs in a task and in memory, and replaying the replies after a restart restores its state.
"""

from __future__ import annotations

import math
from collections.abc import Callable, Generator, Mapping, Sequence
from dataclasses import dataclass, field
from itertools import count

import numpy as np

from fabric_fl.aggregation.masking.keys import MaskingKey
from fabric_fl.analyses.linked import record_linkage
from fabric_fl.analyses.linked.errors import CrossingError
from fabric_fl.analyses.linked.mpc import (
    PAIRS,
    PARTIES,
    Exchange,
    Parts,
    Received,
    UInt64,
    constant,
    elementwise_terms,
    hashed,
    held_share,
    mapped,
    others,
    product_terms,
    stream,
    zero_shares,
)
from fabric_fl.analyses.linked.record_linkage import Key, Places
from fabric_fl.analyses.linked.regressions import (
    Products,
    cannot_fit_error,
    columns_with,
    logistic,
    people_for,
    signed,
    singles_out,
)
from fabric_fl.analyses.linked.sigmoid import factors, waves
from fabric_fl.analyses.regression.design_matrix import Float64

PAIR = "fl/cross/pair/v1"
"""The domain separator of the secrets that two parties share."""

HASHES, SUMS = 2, 6
"""The numbers of the protocol steps that send hashed identifiers, and that reveal products of parties' columns."""

_BLOCK = 1 << 17  # people per batch of secret-shared sines and cosines
_HALVES = 64  # random subsets of people on which the indicator columns are checked
_MAX_PEOPLE, _MAX_NUMBERS = 1 << 20, 1 << 24
_REACH, _PERIOD, _ROOM = 64, 32, 12
"""The largest allowed bound on |x·β|; the Fourier series' first half period; and its margin over that bound."""
_USUAL_STEPS = 8  # for the progress text only

Steps = Generator[Exchange, Received, "PartyOutcome"]


@dataclass(frozen=True)
class LinkedPlan:
    """The public layout of a linked regression, which all four parties of its secure computation know.

    Attributes:
        is_logistic: Whether the regression is logistic; else it is linear.
        owners: MSP ID of the organisation that holds each column, in the order of the model, with the target last.
        bits: Number of fractional bits of each column.
        records: Maximum number of records of each organisation that holds columns.
        rules: Number of combinations of identifying fields, such as name and date of birth, by which people are
            matched.
        least: Minimum number of people with each value of an indicator.
    """

    is_logistic: bool
    owners: tuple[str, ...]
    bits: tuple[int, ...]
    records: Mapping[str, int]
    rules: int
    least: int

    def of(self, holder: str) -> tuple[int, ...]:
        """Return the indices of the linked regression's columns that one organisation holds."""
        return tuple(place for place, owner in enumerate(self.owners) if owner == holder)


@dataclass(frozen=True)
class PartyRound:
    """Identifies one round of a linked regression's secure computation, and the four parties that run it.

    Attributes:
        opened: Id of the transaction that opened the round.
        names: MSP ids of the four parties, by index.
        me: This party's index, from 0 to 3.
    """

    task: str
    number: int
    opened: str
    names: tuple[str, ...]
    me: int


@dataclass(frozen=True)
class HolderInput:
    """The private data that one organisation supplies to a linked regression.

    Attributes:
        keys: Each record's normalised identifying fields, for each combination of fields by which people are matched.
        columns: The values of the organisation's columns in fixed point, `[columns, records]`.
    """

    keys: Sequence[Sequence[Key]] = field(repr=False)
    columns: UInt64 = field(repr=False)

    def ordered(self, own: bytes, opened: str) -> HolderInput:
        """Return a copy with the organisation's records shuffled, so that their order in its file is not revealed.

        The new order follows from a hash of each record, the private key `own` and the transaction ID `opened`.
        """
        rows = np.ascontiguousarray(self.columns.T.astype("<u8"))
        ranks = [
            hashed("fl/cross/order/v1", own, opened, *(word for key in keys for word in key or ("",)), row.tobytes())
            for keys, row in zip(self.keys, rows, strict=True)
        ]
        order = sorted(range(len(ranks)), key=ranks.__getitem__)
        return HolderInput([self.keys[place] for place in order], np.ascontiguousarray(self.columns[:, order]))


@dataclass(frozen=True)
class PartyOutcome:
    """What one party publishes in its update when a linked regression's secure computation ends.

    Attributes:
        pieces: The protocol messages that this party sent to reveal the final sums, by name.
        beta: The coefficients at which score and information were computed; None for a linear regression.
    """

    pieces: Mapping[str, UInt64]
    beta: Float64 | None


class Party:
    """One of the four parties in a round of a linked regression.

    Args:
        plan: Public description of the task's columns.
        party_round: The round and its parties.
        key: This party's masking key for the task.
        publics: The others' public keys, by MSP id.
        holder_input: This party's input; None if it holds no columns.
    """

    def __init__(
        self,
        plan: LinkedPlan,
        party_round: PartyRound,
        key: MaskingKey,
        publics: Mapping[str, str],
        holder_input: HolderInput | None,
    ) -> None:
        self._plan, self._party_round, self._key, self._publics = plan, party_round, key, publics
        self._me = party_round.me
        self._input = None if holder_input is None else holder_input.ordered(key.private, party_round.opened)
        self._numbers = count(1)
        self._keys: dict[int, bytes] = {}
        self._first = party_round.names.index(plan.owners[-1])  # the target's holder; other holders are `_following`
        self._following = tuple(
            party for party in PARTIES if party_round.names[party] in plan.owners and party != self._first
        )
        self._columns = {party: plan.of(party_round.names[party]) for party in (self._first, *self._following)}
        self._records: dict[int, int] = {}
        self._people = 0
        self._pieces: dict[str, UInt64] = {}
        self._period = _PERIOD

    def run(self) -> Steps:
        """Run one party's side of the four-party secure computation of a linked regression.

        The generator yields an `Exchange` with each step's outgoing messages, and is sent the incoming ones. It returns
        the messages that go into this party's update, and the coefficients if the regression is logistic.

        Raises:
            CrossingError: The regression cannot be computed safely or at all, as with too few people in common.
            MessageError: A party has sent an invalid message.
        """
        yield from self._make_keys()
        lists = yield from self._hash_names()
        orders, pairs = yield from self._compare(lists)
        digests, own = yield from self._join(orders, pairs)
        yield from self._check_indicators(digests, own)
        columns = self._together(own)
        width = len(self._plan.owners) + 1
        exchange = self._new_exchange(f"{self._people:,} people in common")
        sums = exchange.open("sums", (width, width), product_terms(columns, columns))
        yield from self._reveal(exchange, "sums")
        if not self._plan.is_logistic:
            return PartyOutcome(self._pieces, None)
        beta = yield from self._fit(Products(signed(sums), (0, *self._plan.bits)), columns)
        return PartyOutcome(self._pieces, beta)

    def _new_exchange(self, progress: str = "") -> Exchange:
        """Return the next numbered communication step of the protocol, still without messages."""
        return Exchange(next(self._numbers), self._me, self._keys, progress=progress)

    def _reveal(self, exchange: Exchange, name: str) -> Generator[Exchange, Received, None]:
        """Run the protocol step that reveals the secret-shared sum `name`, and keep the messages that this party sent.

        The kept messages later go into this party's update. They replace any that were kept for the same sum before.
        """
        exchange.take((yield exchange))
        known = {full: piece for full, piece in self._pieces.items() if full.partition(".")[0] != name}
        self._pieces = known | {full: piece.reshape(-1) for full, piece in exchange.written.items()}

    # ---------------------------------------------------------------- record linkage

    def _make_keys(self) -> Generator[Exchange, Received, None]:
        """Run the first step of the four-party computation, which creates and distributes four secret keys.

        Key i is known to every party except party i. Later steps derive their pseudorandom masks from these keys.
        """
        party_round, me = self._party_round, self._me
        exchange = self._new_exchange("exchanging keys")
        secrets = self._key.secrets(
            PAIR, party_round.task, party_round.number, party_round.names[me], self._publics, party_round.opened
        )

        def pad(key: int, other: int) -> UInt64:
            """Return the one-time pad that encrypts a key in transit between this party and the party `other`."""
            return stream(secrets[party_round.names[other]], f"key/{key}", (4,))

        for key in PARTIES:
            maker, *readers = others(key)
            if me == maker:
                new_key = hashed("fl/cross/key/v1", self._key.private, party_round.opened, party_round.number, key)
                self._keys[key] = new_key
            for reader in readers:
                name = f"key{key}{reader}.{maker}"
                if me == maker:
                    exchange.write(name, np.frombuffer(new_key, "<u8") ^ pad(key, reader))
                elif me == reader:
                    exchange.expect(name, (4,), self._key_reader(key, pad(key, maker)))
                else:
                    exchange.expect(name)
        exchange.take((yield exchange))

    def _key_reader(self, key: int, pad: UInt64) -> Callable[[UInt64], None]:
        """Return a callback that decrypts a received key with a one-time pad and stores it."""

        def read(message: UInt64) -> None:
            """Decrypt a received key with its one-time pad, and store the key."""
            self._keys[key] = (message ^ pad).astype("<u8").tobytes()

        return read

    def _hash_names(self) -> Generator[Exchange, Received, dict[str, UInt64]]:
        """Run the protocol step in which organisations send keyed hashes of people's identifiers for record linkage.

        Two organisations' hashes are matched by the other two parties, who lack the hash key. The generator returns the
        lists of hashes that this party must match, by message name.

        Raises:
            CrossingError: An organisation sent more records than the task allows (FL-CROSS-MANY).
        """
        exchange, rules = self._new_exchange("comparing names"), self._plan.rules
        lists: dict[str, UInt64] = {}
        for key in PARTIES:  # A key's three holders each send its hash, which shows whether they got the same key.
            name = "held{}.{}{}{}".format(key, *others(key))
            if key == self._me:
                exchange.expect(name)
            else:
                exchange.write(name, np.frombuffer(hashed("fl/cross/held/v1", self._keys[key]), "<u8"))
        for reader, holder in [
            pair for other in self._following for pair in ((self._first, other), (other, self._first))
        ]:
            name = f"names{reader}.{holder}"
            judges = others(reader, holder)
            if self._me == holder and self._input is not None:
                secret = hashed("fl/cross/names/v1", *(self._keys[judge] for judge in judges))
                keys = record_linkage.unique_keys(self._input.keys)
                table = record_linkage.names(keys, secret, self._key.private, self._party_round.opened, name)
                exchange.write(name, table + exchange.masked("lock", reader, name, table.shape))
            elif self._me in judges:

                def read(message: UInt64, reader: int = reader, name: str = name) -> None:
                    """Unmask a received list of hashed identifiers, and store it under the message's name."""
                    lists[name] = message - exchange.masked("lock", reader, name, message.shape)

                exchange.expect(name, (-1, rules, 2), read)
            else:
                exchange.expect(name)
        received = yield exchange
        sizes = {name: received.sizes[name] for name in exchange.names}
        for party in (self._first, *self._following):
            self._records[party] = record_linkage.records_in(sizes, party, rules)
            most = self._plan.records[self._party_round.names[party]]
            if self._records[party] > most:
                raise CrossingError(
                    f"{self._party_round.names[party]} has {self._records[party]:,} records; {most:,} are allowed",
                    code="FL-CROSS-MANY",
                    remedy="Nothing was compared. Ask why, or raise `records` in its part of the schema.",
                )
        exchange.take(received)
        return lists

    def _compare(
        self, lists: Mapping[str, UInt64]
    ) -> Generator[Exchange, Received, tuple[dict[int, Places], list[UInt64]]]:
        """Run the record linkage step, which matches the hashed identifiers of organisations that have data.

        The first such organisation is matched against each further one, by the other two of the four parties. Matches
        are announced as positions in shuffled lists, so that no organisation learns which of its records matched.

        Returns:
            The permutation that shuffles each other organisation's records, by party index, and for each further
            organisation the pairs of matching positions.
        """
        exchange = self._new_exchange("comparing names")
        orders = {
            party: record_linkage.places(self._keys[party], self._records[party])
            for party in (self._first, *self._following)
            if party != self._me
        }
        pairs: dict[int, UInt64] = {}
        for other in self._following:
            judges = others(self._first, other)
            name = "pairs.{}{}".format(*judges)
            if self._me in judges:
                matched = record_linkage.matches(
                    lists[f"names{other}.{self._first}"], lists[f"names{self._first}.{other}"]
                )
                pairs[other] = record_linkage.matched_places(matched, orders[self._first], orders[other])
                exchange.write(name, pairs[other])
            else:

                def read(message: UInt64, other: int = other) -> None:
                    """Store the received positions of the records that match between two holders."""
                    pairs[other] = message

                exchange.expect(name, (-1, 2), read)
        exchange.take((yield exchange))
        return orders, [pairs[other] for other in self._following]

    def _require_enough(self) -> None:
        """Reject a linked analysis with too few people in common to protect individuals, or too many to compute."""
        names, people = self._party_round.names, self._people
        most = max(self._columns, key=lambda party: (len(self._columns[party]), -party))
        columns = len(self._columns[most])
        if people < people_for(columns):
            passing = columns_with(people)
            passes = f"{passing} columns of one organisation pass" if passing else "nobody's columns pass"
            raise CrossingError(
                f"the tables have {people:,} people in common: {passes}, and the {columns} of {names[most]} need "
                f"{people_for(columns):,}",
                code="FL-CROSS-FEW",
                remedy="No column has been sent. Use fewer columns or levels, or ask organisations that have more "
                "people in common.",
            )
        if people > _MAX_PEOPLE or people * (len(self._plan.owners) + 1) > _MAX_NUMBERS:
            raise CrossingError(
                f"{people:,} people with {len(self._plan.owners)} columns are more than this analysis takes",
                code="FL-CROSS-MANY",
                remedy=f"Take a sample of at most {_MAX_PEOPLE:,} people, and fewer columns.",
            )

    # ---------------------------------------------------------------- columns

    def _join(
        self, orders: Mapping[int, Places], pairs: Sequence[UInt64]
    ) -> Generator[Exchange, Received, tuple[list[str], dict[int, Parts]]]:
        """Secret-share each organisation's columns for the linked people; return the message digests and the shares."""
        places = dict(zip((self._first, *self._following), record_linkage.common(pairs), strict=True))
        self._people = len(places[self._first])
        self._require_enough()
        exchange = self._new_exchange(f"{self._people:,} people in common")
        own: dict[int, Parts] = {}
        all_records: dict[int, Parts] = {}
        for holder, columns in self._columns.items():
            shape = len(columns), self._people
            mine = self._input.columns if self._me == holder and self._input is not None else None
            all_records[holder] = exchange.share_input("columns", holder, (len(columns), self._records[holder]), mine)
            own[holder] = zero_shares(shape, self._me)
            for party in others(holder):
                authors = others(holder, party)

                def taken(holder: int = holder, party: int = party) -> UInt64:
                    """Return one share of a holder's columns, restricted to the linked people in their common order."""
                    return held_share(all_records[holder], party)[:, orders[holder][places[holder]]]

                exchange.share(f"columns{holder}", (authors[0], authors[1]), shape, taken, own[holder])
        received = yield exchange
        exchange.take(received)
        for holder, parts in own.items():
            if self._me != holder:  # The columns' holder skips this, as it does not know which people were linked.
                brought = held_share(all_records[holder], holder)[:, orders[holder][places[holder]]]
                parts[holder] = held_share(parts, holder) + brought
        return [received.digests[name] for name in sorted(exchange.names)], own

    def _check_indicators(
        self, digests: Sequence[str], own: Mapping[int, Parts]
    ) -> Generator[Exchange, Received, None]:
        """Check on secret shares that indicator columns hold only 0 and 1, and do not single out a few people.

        For a column z, Σ z·(z - 1) must be 0 over each of 64 random halves of the people: in one sum, forged values
        could cancel modulo 2^64. The halves follow from the columns' message `digests`, so no holder can foresee them.
        The holder does not see the sums, which could reveal who was linked.
        """
        exchange = self._new_exchange(f"{self._people:,} people in common")
        numbers = stream(hashed("fl/cross/halves/v1", *digests), "halves", (self._people,))
        halves = (numbers >> np.arange(_HALVES, dtype=np.uint64)[:, np.newaxis]) & np.uint64(1)
        ones = constant(self._people, self._me)
        opened: dict[int, tuple[UInt64, UInt64]] = {}
        for holder, columns in self._columns.items():
            chosen = [place for place, column in enumerate(columns) if not self._plan.bits[column]]
            z = mapped(lambda first, part, chosen=chosen: np.concatenate([first, part[chosen]]), ones, own[holder])
            less = mapped(lambda part, first: part - first, z, ones)
            width = len(chosen) + 1
            counts = exchange.open(f"counts{holder}", (width, width), product_terms(z, z), holder)
            wrong = exchange.open(f"halves{holder}", (_HALVES, width), elementwise_terms(z, less, halves), holder)
            opened[holder] = counts, wrong
        exchange.take((yield exchange))
        for holder, (counts, wrong) in opened.items():
            if holder != self._me and (wrong.any() or singles_out(signed(counts), self._plan.least)):
                raise CrossingError(
                    f"a yes-no column or level of {self._party_round.names[holder]} singles people out",
                    code="FL-CROSS-GROUPS",
                    remedy="Its holder should combine small levels, or leave that column out. "
                    "Then create the task again.",
                )

    def _together(self, own: Mapping[int, Parts]) -> Parts:
        """Stack all organisations' secret-shared columns into one table: the constant first, the target last."""
        rows = {column: (party, row) for party, columns in self._columns.items() for row, column in enumerate(columns)}
        places = [rows[column] for column in range(len(rows))]
        ones = constant(self._people, self._me)
        return [
            None
            if part == self._me
            else np.concatenate(
                [held_share(ones, part), *(held_share(own[party], part)[[row]] for party, row in places)]
            )
            for part in PARTIES
        ]

    # ---------------------------------------------------------------- the logistic regression

    def _fit(self, products: Products, columns: Parts) -> Generator[Exchange, Received, Float64]:
        """Fit a logistic regression on secret shares, revealing only the sums that each step needs; return β."""
        inputs = mapped(lambda part: np.ascontiguousarray(part[:-1]), columns)
        path, opened = logistic(products), None
        while True:
            try:
                wanted = next(path) if opened is None else path.send(opened)
            except StopIteration as end:
                beta: Float64 = end.value
                return beta
            progress = (
                f"{self._people:,} people in common · step {wanted.step} of about {max(_USUAL_STEPS, wanted.step)}"
            )
            curve = yield from self._curve(wanted.beta, products, inputs, progress, weighed=wanted.weighed)
            width = len(wanted.beta)
            if not wanted.weighed:
                exchange = self._new_exchange(progress)
                total = exchange.open("slope", (width, 1), product_terms(inputs, curve))
                yield from self._reveal(exchange, "slope")
                opened = signed(total)[:, 0]
                continue
            exchange = self._new_exchange(progress)
            weighed = mapped(lambda part, w: part * w, inputs, curve)
            for i, j in PAIRS:
                authors = others(i, j)

                def crossed(i: int = i, j: int = j, curve: Parts = curve) -> UInt64:
                    """Return the cross terms of shares `i` and `j` in each person's predictors times IRLS weight."""
                    return held_share(inputs, i) * held_share(curve, j) + held_share(inputs, j) * held_share(curve, i)

                exchange.share("wx", (authors[0], authors[1]), (width, self._people), crossed, weighed)
            exchange.take((yield exchange))
            exchange = self._new_exchange(progress)
            total = exchange.open("weight", (width, width), product_terms(weighed, inputs))
            yield from self._reveal(exchange, "weight")
            opened = signed(total)

    def _curve(
        self, beta: Float64, products: Products, inputs: Parts, progress: str, *, weighed: bool
    ) -> Generator[Exchange, Received, Parts]:
        """Return secret shares of each person's predicted probability minus ½, or of its derivative if `weighed`.

        The logistic function is evaluated as a Fourier series (`sigmoid.py`), which is periodic and so holds only for a
        limited x·β. If the holders' bounds on |x·β| are too large for the period, the step is redone with a longer one.
        """
        name, bits = ("w", products.points[1]) if weighed else ("mu", products.points[0])
        while True:
            exchange = self._new_exchange(progress)
            reaches: dict[int, int] = {}
            if not weighed:
                self._reach(exchange, beta, products.bits[:-1], reaches)
            by = factors(beta, products.bits[:-1], self._period)
            angle = mapped(lambda part, by=by: by @ part, inputs)
            halves = self._halves(exchange, name, angle, bits, weighed=weighed)
            exchange.take((yield exchange))
            reach = sum(reaches.values())
            if reach > _REACH:
                raise cannot_fit_error("a prediction is beyond all bounds")
            if _ROOM + reach <= self._period:
                break
            self._period = _ROOM + reach + reach // 4
        exchange = self._new_exchange(progress)
        curve = zero_shares((1, self._people), self._me)
        for i in (0, 1):
            for j in (2, 3):
                authors = others(i, j)

                def sums(i: int = i, j: int = j) -> UInt64:
                    """Return each person's sum of the Fourier series terms that the shares `i` and `j` contribute."""
                    products = (held_share(block, i) * held_share(block, j) for block in halves)
                    people: list[UInt64] = [each.sum(axis=0, dtype=np.uint64) for each in products]
                    return np.concatenate(people)[np.newaxis]

                exchange.share(name, (authors[0], authors[1]), (1, self._people), sums, curve)
        exchange.take((yield exchange))
        return curve

    def _halves(self, exchange: Exchange, name: str, angle: Parts, bits: int, *, weighed: bool) -> list[Parts]:
        """Secret-share the sines and cosines from which the logistic function's Fourier series is evaluated.

        The series' argument, `angle`, is each person's scaled linear predictor, and is the sum of two halves. Each half
        is known to two of the four parties, who compute and share its sines and cosines. If `weighed` is true, the
        series is that of the logistic function's derivative. The result has the shares for each batch of people.
        """
        blocks: list[Parts] = []
        rows = len(waves(np.zeros(1, np.uint64), self._period, bits, slope=weighed, turned=False))
        for block, start in enumerate(range(0, self._people, _BLOCK)):
            people = slice(start, min(start + _BLOCK, self._people))
            shape = rows, people.stop - people.start
            parts = zero_shares(shape, self._me)
            for authors, (one, other) in (((2, 3), (0, 1)), ((0, 1), (2, 3))):

                def table(one: int = one, other: int = other, people: slice = people) -> UInt64:
                    """Return the sines and cosines of one half of the angle, for a block of people."""
                    half = (held_share(angle, one) + held_share(angle, other))[people]
                    return waves(half, self._period, bits, slope=weighed, turned=one == 2)

                exchange.share(f"{name}{block}", authors, shape, table, parts)
            blocks.append(parts)
        return blocks

    def _reach(self, exchange: Exchange, beta: Float64, bits: Sequence[int], reaches: dict[int, int]) -> None:
        """Queue the messages in which each organisation states an upper bound on the absolute value of its x·β.

        Here x holds only that organisation's columns. The bounds are stored in `reaches`, by party index: this party's
        at once, and the others' when `exchange.take` processes the received messages.
        """
        for party, columns in self._columns.items():
            name = f"reach.{party}"
            if party != self._me or self._input is None:

                def read(message: UInt64, party: int = party) -> None:
                    """Store another party's bound on the size of its part of the linear predictor."""
                    reaches[party] = int(message[0])

                exchange.expect(name, (1,), read)
                continue
            predicted = np.full(self._input.columns.shape[1], beta[0] if party == self._first else 0.0)
            for row, column in enumerate(columns):
                if column + 1 < len(beta):  # The target has no coefficient.
                    values = signed(self._input.columns[row]).astype(np.float64) / 2.0 ** bits[column + 1]
                    predicted = predicted + beta[column + 1] * values
            largest = float(np.abs(predicted).max(initial=0.0))
            reaches[party] = min(2 * math.ceil(largest / 2), 1 << 32)
            exchange.write(name, np.array([reaches[party]], np.uint64))
