"""docs/specification/crossing-protocol.md written a second time, from the text alone, with Python's integers.

It knows all four seats' keys and tables, and returns every message of a round. Slow: it is for tests.
"""

# ruff: noqa: N803, N806 (names are those of the page)
from __future__ import annotations

import hashlib
import math
import struct
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass
from decimal import Decimal, localcontext
from itertools import combinations

from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from independent_masking import hkdf, public, x25519
from independent_round import canonical

W = 1 << 64
Row = list[int]
Parts = list[list[Row]]  # the four parts of a table
PAIRS = list(combinations(range(4), 2))


def H(domain: str, *fields: str | int | bytes) -> bytes:
    hasher = hashlib.sha256()
    for field in (domain, *fields):
        data = field if isinstance(field, bytes) else str(field).encode()
        hasher.update(struct.pack(">Q", len(data)) + data)
    return hasher.digest()


def S(key: bytes, label: str, count: int) -> Row:
    cipher = Cipher(algorithms.AES(H("fl/cross/stream/v1", key, label)), modes.CTR(bytes(16))).encryptor()
    return list(struct.unpack(f"<{count}Q", cipher.update(bytes(8 * count))))


def streamed(key: bytes, label: str, rows: int, width: int) -> list[Row]:
    numbers = S(key, label, rows * width)
    return [numbers[start : start + width] for start in range(0, rows * width, width)]


def written(table: Sequence[Row]) -> bytes:
    numbers = [number % W for row in table for number in row]
    return struct.pack(f"<{len(numbers)}Q", *numbers)


def each(function, *tables: Sequence[Row]) -> list[Row]:
    return [[function(*numbers) % W for numbers in zip(*rows, strict=True)] for rows in zip(*tables, strict=True)]


def plus(a: Sequence[Row], b: Sequence[Row]) -> list[Row]:
    return each(lambda x, y: x + y, a, b)


def minus(a: Sequence[Row], b: Sequence[Row]) -> list[Row]:
    return each(lambda x, y: x - y, a, b)


def product(a: Sequence[Row], b: Sequence[Row]) -> list[Row]:
    """Σ a·bᵀ over the people."""
    return [[sum(x * y for x, y in zip(row, other, strict=True)) % W for other in b] for row in a]


def signed(number: int) -> int:
    return number - W if number >> 63 else number


@dataclass
class Holder:
    """What one seat brings.

    words: for each record and each rule the words, or None.
    columns: rows of whole numbers, one a record.
    bits: u of each row.
    """

    words: Sequence[Sequence[Sequence[str] | None]]
    columns: Sequence[Row]
    bits: Sequence[int]


class Round:
    """One round as all four see it together.

    order: the columns of the model as (seat, row), the target last.
    """

    def __init__(
        self,
        task: str,
        number: int,
        opened: str,
        names: Sequence[str],
        privates: Sequence[bytes],
        holders: Mapping[int, Holder],
        order: Sequence[tuple[int, int]],
    ) -> None:
        self.task, self.number, self.opened, self.names = task, number, opened, names
        self.privates, self.holders, self.order = privates, dict(holders), order
        self.E = 0
        self.sent: dict[str, bytes] = {}

    # Moves

    def others(self, *seats: int) -> tuple[int, ...]:
        return tuple(seat for seat in range(4) if seat not in seats)

    def bring(self, M: str, o: int, x: Sequence[Row]) -> Parts:
        parts: Parts = [[] for _ in range(4)]
        rest = [list(row) for row in x]
        for s in self.others(o):
            parts[s] = streamed(self.K[s], f"in/{self.E}/{M}.{o}", len(x), len(x[0]))
            rest = minus(rest, parts[s])
        parts[o] = rest
        self.sent[f"{M}.{o}"] = written(rest)
        return parts

    def share(self, M: str, a: int, b: int, y: Sequence[Row], parts: Parts) -> None:
        r, t = self.others(a, b)
        name = f"{M}.{a}{b}"
        shape = len(y), len(y[0])
        s = streamed(self.K[r], f"share/{self.E}/{name}", *shape)
        rest = minus(y, s)
        parts[r], parts[t] = plus(parts[r], s), plus(parts[t], rest)
        self.sent[name] = written(plus(rest, streamed(self.K[t], f"lock/{self.E}/{name}", *shape)))

    def open(self, M: str, terms, hidden: int | None = None) -> list[Row]:
        """terms(i, j) are x_i·y_j + x_j·y_i + D, summed over the people."""
        names = {pair: f"{M}.{self.others(*pair)[0]}{self.others(*pair)[1]}" for pair in PAIRS}
        pieces = {names[i, j]: terms(i, j) for i, j in PAIRS}
        rows, width = len(pieces[names[0, 1]]), len(pieces[names[0, 1]][0])
        for k in range(4):
            first, second, third = sorted(name for pair, name in names.items() if k in pair)
            for name in (first, second):
                mask = streamed(self.K[k], f"open/{self.E}/{name}", rows, width)
                pieces[name] = plus(pieces[name], mask)
                pieces[third] = minus(pieces[third], mask)
        total = [[0] * width for _ in range(rows)]
        for (i, j), name in names.items():
            total = plus(total, pieces[name])
            sent = pieces[name]
            if hidden in (i, j):
                sent = plus(sent, streamed(self.K[hidden], f"lock/{self.E}/{name}", rows, width))
            self.sent[name] = written(sent)
        return total

    def open_product(self, M: str, x: Parts, y: Parts, hidden: int | None = None) -> list[Row]:
        def terms(i: int, j: int) -> list[Row]:
            total = plus(product(x[i], y[j]), product(x[j], y[i]))
            if j == i + 1:
                total = plus(total, product(x[i], y[i]))
            return plus(total, product(x[3], y[3])) if (i, j) == (0, 3) else total

        return self.open(M, terms, hidden)

    def done(self) -> tuple[int, dict[str, bytes]]:
        sent, self.sent = self.sent, {}
        return self.E, sent

    # The exchanges

    def messages(self, kind: str) -> Iterator[tuple[int, dict[str, bytes]]]:
        for exchange in (self.keys, self.hashes, self.pairs, self.join, self.counts, self.sums):
            self.E += 1
            exchange()
            yield self.done()
        if kind == "logistic":
            yield from self.logistic()

    def keys(self) -> None:
        maker = [min(self.others(i)) for i in range(4)]
        self.K = [H("fl/cross/key/v1", self.privates[maker[i]], self.opened, self.number, i) for i in range(4)]
        for i, j in enumerate(maker):
            for t in self.others(i, j):
                shared = x25519(self.privates[j], public(self.privates[t]))
                pair = sorted((self.names[j], self.names[t]))
                secret = hkdf(shared, canonical(["fl/cross/pair/v1", self.task, self.number, *pair, self.opened]))
                key = struct.pack("<4Q", *S(secret, f"key/{i}", 4))
                self.sent[f"key{i}{t}.{j}"] = bytes(a ^ b for a, b in zip(self.K[i], key, strict=True))

    def hashes(self) -> None:
        for i in range(4):
            self.sent[f"held{i}.{''.join(map(str, self.others(i)))}"] = H("fl/cross/held/v1", self.K[i])
        self.first = self.order[-1][0]
        self.following = sorted(h for h in self.holders if h != self.first)
        for h, holder in self.holders.items():
            own, records = self.privates[h], len(holder.words)

            def rank(i: int, holder: Holder = holder, own: bytes = own) -> bytes:
                rules = [word for words in holder.words[i] for word in (words or [""])]
                numbers = struct.pack(f"<{len(holder.columns)}Q", *(row[i] % W for row in holder.columns))
                return H("fl/cross/order/v1", own, self.opened, *rules, numbers)

            ordered = sorted(range(records), key=rank)
            holder.words = [holder.words[i] for i in ordered]
            holder.columns = [[row[i] for i in ordered] for row in holder.columns]
        self.lists: dict[tuple[int, int], list[list[bytes]]] = {}
        for g, h in [pair for o in self.following for pair in ((self.first, o), (o, self.first))]:
            c, d = self.others(g, h)
            N, name, holder = H("fl/cross/names/v1", self.K[c], self.K[d]), f"names{g}.{h}", self.holders[h]
            keys = [[tuple(words) if words else None for words in record] for record in holder.words]
            hashes = []
            for i, record in enumerate(keys):
                hashes.append([])
                for r, words in enumerate(record):
                    alone = words is not None and sum(other[r] == words for other in keys) == 1
                    made = H("fl/cross/name/v1", N, r, *words) if alone else None
                    made = made or H("fl/cross/none/v1", self.privates[h], self.opened, name, i, r)
                    hashes[-1].append(made[:16])
            self.lists[g, h] = hashes
            numbers = [number for record in hashes for made in record for number in struct.unpack("<2Q", made)]
            self.sent[name] = written(plus([numbers], [S(self.K[g], f"lock/2/{name}", len(numbers))]))

    def pairs(self) -> None:
        self.at_place = {}  # by holder: the record at each place
        for h, holder in self.holders.items():
            stream = S(self.K[h], "mix", len(holder.words))
            self.at_place[h] = sorted(range(len(stream)), key=stream.__getitem__)
        place = {h: {record: at for at, record in enumerate(places)} for h, places in self.at_place.items()}
        self.matched = {}
        for o in self.following:
            mine, theirs = self.lists[o, self.first], self.lists[self.first, o]
            taken: dict[int, int] = {}
            for r in range(len(mine[0])):
                one, other = [record[r] for record in mine], [record[r] for record in theirs]
                for i, made in enumerate(one):
                    if i in taken or one.count(made) > 1 or other.count(made) != 1:
                        continue
                    j = other.index(made)
                    if j not in taken.values():
                        taken[i] = j
            self.matched[o] = {place[self.first][i]: place[o][j] for i, j in taken.items()}
            c, d = self.others(self.first, o)
            self.sent[f"pairs.{c}{d}"] = written([list(pair) for pair in sorted(self.matched[o].items())])

    def join(self) -> None:
        common = sorted(set.intersection(*(set(self.matched[o]) for o in self.following)))
        self.n = len(common)
        places = {self.first: common} | {o: [self.matched[o][place] for place in common] for o in self.following}
        self.own: dict[int, Parts] = {}
        for h, holder in self.holders.items():
            brought = self.bring("columns", h, holder.columns)
            records = [self.at_place[h][place] for place in places[h]]
            taken = [[[row[i] for i in records] for row in part] for part in brought]
            parts: Parts = [[[0] * self.n for _ in holder.columns] for _ in range(4)]
            parts[h] = taken[h]
            for s in self.others(h):
                self.share(f"columns{h}", *self.others(h, s), taken[s], parts)
            self.own[h] = parts
        exchange = "".join(hashlib.sha256(self.sent[name]).hexdigest() for name in sorted(self.sent))
        self.seed = H("fl/cross/halves/v1", *(exchange[start : start + 64] for start in range(0, len(exchange), 64)))

    def one(self) -> Parts:
        return [[[int(part == 0)] * self.n] for part in range(4)]

    def counts(self) -> None:
        halves = S(self.seed, "halves", self.n)
        self.grams = {}
        for h, holder in self.holders.items():
            chosen = [row for row, u in enumerate(holder.bits) if u == 0]
            z = [one + [part[row] for row in chosen] for one, part in zip(self.one(), self.own[h], strict=True)]
            less = [[[number - (part == 0) for number in row] for row in z[part]] for part in range(4)]

            def terms(i: int, j: int, z: Parts = z, less: Parts = less) -> list[Row]:
                def one_by_one(a: int, b: int) -> list[Row]:
                    return each(lambda x, y: x * y, z[a], less[b])

                total = plus(one_by_one(i, j), one_by_one(j, i))
                total = plus(total, one_by_one(i, i)) if j == i + 1 else total
                total = plus(total, one_by_one(3, 3)) if (i, j) == (0, 3) else total
                return [
                    [
                        sum(number for number, bits in zip(row, halves, strict=True) if bits >> t & 1) % W
                        for row in total
                    ]
                    for t in range(64)
                ]

            self.grams[h] = self.open_product(f"counts{h}", z, z, h), self.open(f"halves{h}", terms, h)

    def sums(self) -> None:
        self.x: Parts = [
            ones + [self.own[h][part][row] for h, row in self.order] for part, ones in enumerate(self.one())
        ]
        self.u = [0, *(self.holders[h].bits[row] for h, row in self.order)]
        self.opened_sums = [[signed(number) for number in row] for row in self.open_product("sums", self.x, self.x)]

    # Regression

    def logistic(self) -> Iterator[tuple[int, dict[str, bytes]]]:
        sums, u = self.opened_sums, self.u
        p = len(u) - 1  # columns but the target
        real = [[float(sums[i][j]) / 2 ** (u[i] + u[j]) for j in range(p + 1)] for i in range(p + 1)]
        n, yes = sums[0][0], sums[0][p]
        mean = float(yes) / float(n)
        v = mean * (1.0 - mean)
        inverse, fit = sweep([row[:p] for row in real[:p]], [row[p] for row in real[:p]], float(yes))
        fit[0] -= mean
        beta = [number / v for number in fit]
        with localcontext() as context:
            context.prec = 50
            beta[0] += float((Decimal(yes) / Decimal(n - yes)).ln())
        self.inverse = [[number / v for number in row] for row in inverse]
        squares = max(sums[i][i] for i in range(p))
        T = next(bits for bits in range(65) if squares <= 1 << bits)
        N = next(bits for bits in range(65) if n <= 1 << bits)
        self.f_mu = min(18, (62 - -(-(T + N) // 2)) // 2)
        self.f_w = min(18, (63 - T) // 2)
        self.L = 32
        good, g0, step, fresh = None, [], [], True
        for _ in range(30):
            yield from self.curve(beta, "mu")
            self.E += 1
            slope = self.open_product("slope", [part[:p] for part in self.x], self.curved)
            yield self.done()
            g = []
            for i in range(p):
                half = 0.5 * (float(sums[i][0]) / 2 ** u[i])
                g.append(real[i][p] - half - float(signed(slope[i][0])) / 2 ** (u[i] + 2 * self.f_mu))
            if good is not None:
                moved = [a - b for a, b in zip(beta, good, strict=True)]
                if dot(moved, g) < -0.5 * dot(moved, g0):
                    step = [0.5 * number for number in step]
                    beta = [a + b for a, b in zip(good, step, strict=True)]
                    continue
                d = [a - b for a, b in zip(g0, g, strict=True)]
                sd = dot(moved, d)
                if sd > 0:
                    if fresh:
                        factor = max(1.0, sd / dot(d, self.times(d)))
                        self.inverse = [[number * factor for number in row] for row in self.inverse]
                        fresh = False
                    hd = self.times(d)
                    a = 1.0 + dot(d, hd) / sd
                    self.inverse = [
                        [
                            self.inverse[i][j]
                            + (a * (moved[i] * moved[j]) - (moved[i] * hd[j] + hd[i] * moved[j])) / sd
                            for j in range(p)
                        ]
                        for i in range(p)
                    ]
            good, g0 = beta, g
            step = self.times(g)
            if math.sqrt(max(0.0, dot(g, step))) < 0.005:
                yield from self.curve(beta, "w")
                self.E += 1
                x = [part[:p] for part in self.x]
                wx: Parts = [
                    [[a * b % W for a, b in zip(row, part_w[0], strict=True)] for row in part]
                    for part, part_w in zip(x, self.curved, strict=True)
                ]
                for i, j in PAIRS:
                    y = [
                        [(a * d + b * c) % W for a, b, c, d in zip(one, other, *ws, strict=True)]
                        for one, other in zip(x[i], x[j], strict=True)
                        for ws in [(self.curved[i][0], self.curved[j][0])]
                    ]
                    self.share("wx", *self.others(i, j), y, wx)
                yield self.done()
                self.E += 1
                weight = self.open_product("weight", wx, x)
                yield self.done()
                A = [
                    [float(signed(weight[i][j])) / 2 ** (u[i] + u[j] + 2 * self.f_w) for j in range(p)]
                    for i in range(p)
                ]
                self.inverse, step = sweep(A, g, 0.0)
                fresh = False
                if math.sqrt(max(0.0, dot(g, step))) < 0.05:
                    self.beta, self.result = beta, [a + b for a, b in zip(beta, step, strict=True)]
                    return
            beta = [a + b for a, b in zip(good, step, strict=True)]
        raise ArithmeticError("no end")

    def times(self, vector: Sequence[float]) -> list[float]:
        return [dot(row, vector) for row in self.inverse]

    def curve(self, beta: Sequence[float], name: str) -> Iterator[tuple[int, dict[str, bytes]]]:
        p, f = len(beta), self.f_mu if name == "mu" else self.f_w
        while True:
            self.E += 1
            if name == "mu":
                reach = self.reach(beta)
            factors = [round(beta[i] * (2.0**47 / self.L) / 2 ** self.u[i]) for i in range(p)]
            angle = [
                [
                    sum(a * number for a, number in zip(factors, people, strict=True)) % W
                    for people in zip(*part[:p], strict=True)
                ]
                for part in self.x
            ]
            roots = amplitudes(self.L, weighed=name == "w")
            rows: Parts = [[] for _ in range(4)]
            for seats, halves, others in (((2, 3), (0, 1), False), ((0, 1), (2, 3), True)):
                theta = [(a + b) % W for a, b in zip(angle[halves[0]], angle[halves[1]], strict=True)]
                waves = [wave(number, len(roots)) for number in theta]
                table: list[Row] = []
                for k, root in enumerate(roots):
                    cosine, sine = ([round(person[k][which] * (root * 2.0**f)) for person in waves] for which in (0, 1))
                    if others and name == "mu":
                        cosine, sine = sine, cosine
                    elif others:
                        sine = [-number for number in sine]
                    table += [cosine, sine]
                shared: Parts = [[[] for _ in table] for _ in range(4)]
                for block, start in enumerate(range(0, self.n, 1 << 17)):
                    width = min(1 << 17, self.n - start)
                    parts: Parts = [[[0] * width for _ in table] for _ in range(4)]
                    self.share(f"{name}{block}", *seats, [row[start : start + width] for row in table], parts)
                    shared = [[a + b for a, b in zip(*both, strict=True)] for both in zip(shared, parts, strict=True)]
                for part in halves:
                    rows[part] = shared[part]
            yield self.done()
            if name == "w" or 12 + reach <= self.L:
                break
            self.L = 12 + reach + reach // 4
        self.E += 1
        self.curved: Parts = [[[0] * self.n] for _ in range(4)]
        for i in (0, 1):
            for j in (2, 3):
                pairs = zip(zip(*rows[i], strict=True), zip(*rows[j], strict=True), strict=True)
                y = [[sum(a * b for a, b in zip(*pair, strict=True)) % W for pair in pairs]]
                self.share(name, *self.others(i, j), y, self.curved)
        yield self.done()

    def reach(self, beta: Sequence[float]) -> int:
        total = 0
        for h, holder in self.holders.items():
            own = [(beta[1 + at], row) for at, (seat, row) in enumerate(self.order[:-1]) if seat == h]
            largest = 0.0
            for i in range(len(holder.words)):
                prediction = beta[0] if h == self.first else 0.0
                for factor, row in own:
                    prediction += factor * (holder.columns[row][i] / 2 ** holder.bits[row])
                largest = max(largest, abs(prediction))
            even = 2 * math.ceil(largest / 2)
            self.sent[f"reach.{h}"] = struct.pack("<Q", even)
            total += even
        return total


def dot(a: Sequence[float], b: Sequence[float]) -> float:
    total = 0.0
    for x, y in zip(a, b, strict=True):
        total += x * y
    return total


def sweep(A: Sequence[Sequence[float]], b: Sequence[float], squares: float) -> tuple[list[list[float]], list[float]]:
    p = len(b)
    m = [[*row, b[i]] for i, row in enumerate(A)] + [[*b, squares]]
    kept = []
    for j in range(p):
        d = m[j][j]
        if d <= max(1e-8, 1e-12 * A[j][j]):
            continue
        kept.append(j)
        column, row = [line[j] for line in m], [number / d for number in m[j]]
        m = [[number - column[i] * row[k] for k, number in enumerate(line)] for i, line in enumerate(m)]
        m[j] = row
        for i in range(p + 1):
            m[i][j] = -column[i] / d
        m[j][j] = 1 / d
    inverse = [[m[i][j] if i in kept and j in kept else 0.0 for j in range(p)] for i in range(p)]
    return inverse, [m[i][p] if i in kept else 0.0 for i in range(p)]


PI = "3.14159265358979323846264338327950288419716939937510582097494459230781640628620899862803482534211706798"


def amplitudes(L: int, *, weighed: bool) -> list[float]:
    """Roots of the weights of the sines, or of the cosines."""
    roots, k = [], 1
    with localcontext() as context:
        context.prec = 50
        pi = +Decimal(PI)
        while True:
            power = (pi * pi * k / L).exp()
            weight = 4 * pi / (L * (power - 1 / power))
            if weighed:
                weight *= k * pi / L
            roots.append(float(weight.sqrt()))
            if weight < (Decimal("1e-6") if weighed else Decimal("1e-7")):
                return roots
            k += 2


def wave(angle: int, count: int) -> list[tuple[float, float]]:
    """cos kθ and sin kθ for k = 1, 3, 5 …"""
    share = float(angle % (1 << 48)) * 2.0**-48
    t = share - float(round(share))
    x = t * (math.pi / 2)
    z = x * x
    c, s = 1.0 / math.factorial(16), 1.0 / math.factorial(17)
    for n in range(14, -1, -2):
        c = 1.0 / math.factorial(n) - c * z
    for n in range(15, 2, -2):
        s = 1.0 / math.factorial(n) - s * z
    s = x - (s * z) * x
    for _ in range(2):
        c, s = 1.0 - 2.0 * (s * s), 2.0 * (s * c)
    c2, s2 = 1.0 - 2.0 * (s * s), 2.0 * (s * c)
    roots = []
    for _ in range(count):
        roots.append((c, s))
        c, s = c * c2 - s * s2, s * c2 + c * s2
    return roots
