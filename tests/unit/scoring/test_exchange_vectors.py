"""The worked round of score-exchange.md, read by a second implementation from the text, with Python's integers."""

import hashlib
import json
import runpy
from math import prod
from pathlib import Path

from cryptography.hazmat.primitives.asymmetric.x25519 import X25519PrivateKey
from cryptography.hazmat.primitives.ciphers import Cipher, algorithms, modes
from cryptography.hazmat.primitives.ciphers.aead import AESGCM
from cryptography.hazmat.primitives.hashes import SHA256
from cryptography.hazmat.primitives.kdf.hkdf import HKDF

VECTORS = Path(__file__).parents[2] / "vectors"
WORKED = json.loads((VECTORS / "exchange.json").read_text())
P, SEED, PROBER, HOLDERS = 2**61 - 1, WORKED["seed"], WORKED["prober"], sorted(WORKED["integers"])
KEYS = {name: X25519PrivateKey.from_private_bytes(bytes.fromhex(key)) for name, key in WORKED["private_keys"].items()}


def digest_of(*parts):
    return hashlib.sha256(json.dumps(parts, separators=(",", ":")).encode()).hexdigest()


def stream(key):
    encryptor = Cipher(algorithms.AES(key), modes.CTR(bytes(16))).encryptor()
    return lambda size: int.from_bytes(encryptor.update(bytes(size)), "little")


def pair_key(first, second, *use):
    info = bytes.fromhex(digest_of("fl/score/pair/v1", SEED, *sorted((first, second)), *use))
    return HKDF(SHA256(), 32, None, info).derive(KEYS[first].exchange(KEYS[second].public_key()))


def sketch(vector):
    width, draw = min(16_384, len(vector)), stream(bytes.fromhex(SEED))
    total = [0] * width
    for start in range(0, len(vector), width):
        turn, bits = draw(2) % width, f"{draw(2048):016384b}"[::-1]
        for i, number in enumerate(vector[start : start + width]):
            total[(i + turn) % width] += -number if bits[i] == "1" else number
    return total


def decrypted(kind, sender, recipient, digest):
    blob = bytes.fromhex(WORKED["blobs"][digest])
    assert hashlib.sha256(blob).hexdigest() == digest
    plain = AESGCM(pair_key(sender, recipient, kind, sender)).decrypt(blob[:12], blob[12:], None)
    return [int.from_bytes(plain[at : at + 8], "little") for at in range(0, len(plain), 8)]


def share_of(kind, sender, recipient):
    index = WORKED["blobs"][WORKED["notes"][f"{kind}/{sender}"]]
    return decrypted(kind, sender, recipient, index[64 * HOLDERS.index(recipient) :][:64])


def lagrange(point, points):
    return prod(x * pow(x - point, -1, P) for x in points if x != point) % P


def interpolated(kind, sender, count):
    points = range(1, count + 1)
    shares = [[lagrange(x, points) * each for each in share_of(kind, sender, HOLDERS[x - 1])] for x in points]
    return [sum(column) % P for column in zip(*shares, strict=True)]


def dot(first, second):
    return sum(a * b for a, b in zip(first, second, strict=True))


def test_the_file_is_what_fabric_fl_computes():
    assert runpy.run_path(str(VECTORS / "generate_exchange.py"))["worked_round"]() == WORKED


def test_the_seed_and_a_sketch_of_several_blocks_follow_the_text():
    round_, expected = WORKED["round"], WORKED["sketch_of_the_first_40000_squares"]
    digests = [round_["digests"][holder] for holder in HOLDERS]
    assert digest_of("fl/score/seed/v1", round_["task"], round_["number"], round_["opened"], *digests) == SEED
    squares = sketch([n * n for n in range(40_000)])
    assert {place: squares[int(place)] for place in expected} == expected


def test_among_four_holders_three_read_a_sketch_and_two_the_probes():
    for holder, integers in WORKED["integers"].items():
        secret = [number % P for number in sketch(integers)]
        assert interpolated("sketch", holder, 2) != secret == interpolated("sketch", holder, 3)
    rows = zip(WORKED["factors"], WORKED["probes"], strict=True)
    secret = [int(factor) * number % P for factor, probe in rows for number in probe]
    assert interpolated("probe", PROBER, 1) != secret == interpolated("probe", PROBER, 2)


def test_each_answer_follows_the_text_and_their_sum_gives_the_products():
    indices = [WORKED["notes"][f"sketch/{holder}"] for holder in HOLDERS]
    transcript, answers = digest_of(SEED, PROBER, WORKED["notes"][f"probe/{PROBER}"], *indices), []
    for point, holder in enumerate(HOLDERS, 1):
        both, factor = share_of("probe", PROBER, holder), lagrange(point, range(1, 5))
        terms = [factor * dot(p, share_of("sketch", each, holder)) for p in (both[:5], both[5:]) for each in HOLDERS]
        for other in set(HOLDERS) - {holder}:
            draw = stream(pair_key(holder, other, "zero", transcript))
            terms = [term + (draw(8) >> 3) * (1 if holder > other else -1) for term in terms]
        answers.append(decrypted("answer", holder, PROBER, WORKED["notes"][f"answer/{PROBER}/{holder}"]))
        assert answers[-1] == [term % P for term in terms]
    total = [sum(column) for column in zip(*answers, strict=True)]
    for place, holder in enumerate(HOLDERS):
        products = [dot(probe, sketch(WORKED["integers"][holder])) for probe in WORKED["probes"]]
        assert products == WORKED["products"][holder]
        assert [total[4 * n + place] * pow(int(WORKED["factors"][n]), -1, P) % P for n in (0, 1)] == [
            product % P for product in products
        ]
