"""Holders of one score exchange as objects, whose stores and journals are dictionaries."""

import hashlib

import numpy as np

from fabric_fl.aggregation import Layout
from fabric_fl.aggregation.masking.keys import MaskingKey
from fabric_fl.scoring.exchange.field import reduced, to_field
from fabric_fl.scoring.exchange.probes import Probes
from fabric_fl.scoring.exchange.protocol import PROBE, SKETCH, Holder, SealedRound
from fabric_fl.scoring.exchange.sketch import WIDTH, Sketcher


class Stores:
    def __init__(self, owner, seed, blobs, notes):
        self._owner, self._seed, self._blobs, self._notes = owner, seed, blobs, notes

    def put(self, content):
        digest = hashlib.sha256(content).digest()
        self._blobs[digest] = content
        return digest

    def announce(self, subject, digest):
        self._notes[self._seed, self._owner, subject] = digest

    def find(self, owner, subject):
        return self._notes.get((self._seed, owner, subject))

    def get(self, _owner, digest, size):
        return self._blobs[digest] if len(self._blobs.get(digest, b"")) == size else None


def similar_vectors(count, size, seed=0, scale=2**15):
    """Return integer updates by name, and a gradient, that have a cosine of about 0.5 with each other."""
    random = np.random.default_rng(seed)
    common = random.normal(size=size)
    updates = {f"Org{n}": np.rint(scale * (common + random.normal(size=size))).astype(np.int64) for n in range(count)}
    return updates, common + random.normal(size=size)


class Exchange:
    """A sealed round with these integer updates. `begin` repeats it under another number."""

    def __init__(self, updates, groups=None, keys=None):
        self.updates, self.groups = updates, groups or [tuple(updates)]
        self.keys = keys or {name: MaskingKey.generate() for name in updates}
        self.blobs, self.notes, self.journals = {}, {}, {name: {} for name in updates}
        self.begin(1)

    def begin(self, number):
        size = len(next(iter(self.updates.values())))
        digests = {name: hashlib.sha256(update.tobytes()).hexdigest() for name, update in self.updates.items()}
        self.round = SealedRound("task", number, 1, f"tx{number}", digests, tuple(self.updates), min(WIDTH, size))
        self.sketcher = Sketcher(self.round.seed, Layout(("000:w",), ((size,),)))
        self.holders = {name: self.holder(name) for name in self.updates}

    def holder(self, name):
        """Return a new holder on a member's store and journal, as after a restart."""

        def may_answer(j, prober, transcript):
            return self.journals[name].setdefault((j, prober), transcript) == transcript

        publics = {other: key.public for other, key in self.keys.items()}
        stores = Stores(name, self.round.seed, self.blobs, self.notes)
        return Holder(name, self.keys[name], publics, self.round, stores, may_answer)

    def sketch(self, integers):
        return self.sketcher.of_integers([(0, 0, np.asarray(integers, np.int64))])

    @property
    def sums(self):
        return {group: self.sketch(sum(self.updates[member] for member in group)) for group in self.groups}

    def send_sketches(self, **false):
        for name, update in (self.updates | false).items():
            self.holders[name].share(SKETCH, to_field(self.sketch(update))[None])

    def make_probes(self, prober, gradient, known=()):
        sketches = [self.sketcher.of_floats([each]) for each in (gradient, *known)]
        return Probes.of(sketches[0], sketches[1:], [self.sketch(self.updates[prober]), *self.sums.values()])

    def send_probes(self, prober, probes):
        self.holders[prober].share(PROBE, probes.hidden())

    def answer(self, prober, but=()):
        for name, holder in self.holders.items():
            if name not in but:
                holder.answer(prober)

    def answered(self, prober):
        total = np.zeros((), np.uint64)
        for name in self.holders:
            total = reduced(total + self.holders[prober].answer_from(name))
        return total

    def products(self, prober, probes):
        return probes.products(self.answered(prober), self.round.holders, self.sums)

    def run(self, prober, gradient, known=(), **false):
        """Return a prober's checked products. A keyword gives a member another update to sketch."""
        self.send_sketches(**false)
        probes = self.make_probes(prober, gradient, known)
        self.send_probes(prober, probes)
        self.answer(prober)
        return self.products(prober, probes)
