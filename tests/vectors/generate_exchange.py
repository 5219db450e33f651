"""Write the worked round of docs/specification/score-exchange.md: `python tests/vectors/generate_exchange.py`.

tests/unit/scoring/test_exchange_vectors.py reads it with a second implementation.
"""

import json
import sys
from pathlib import Path
from random import Random
from unittest.mock import patch

import numpy as np

FILE = Path(__file__).with_name("exchange.json")


def worked_round():
    from exchange_in_memory import Exchange

    from fabric_fl.aggregation import Layout
    from fabric_fl.aggregation.masking.keys import MaskingKey
    from fabric_fl.scoring.exchange.sketch import Sketcher

    random = Random(1)
    updates = {f"Org{n}MSP": np.array([random.randint(-(2**40), 2**40) for _ in range(5)]) >> 12 for n in range(1, 5)}
    exchange = Exchange(updates, keys={name: MaskingKey(random.randbytes(32)) for name in updates})
    with patch("os.urandom", random.randbytes), patch("secrets.randbelow", random.randrange):
        exchange.send_sketches()
        probes = exchange.make_probes("Org2MSP", np.array([3.0, -1, 4, 1, -5]), [np.array([1.0, 0, 0, 0, 0])])
        exchange.send_probes("Org2MSP", probes)
        exchange.answer("Org2MSP")
    products = exchange.products("Org2MSP", probes)
    squares = Sketcher(exchange.round.seed, Layout(("000:w",), ((40_000,),))).of_integers(
        [(0, 0, np.arange(40_000) ** 2)]
    )
    return {
        "round": {"task": "task", "number": 1, "opened": "tx1", "digests": exchange.round.updates},
        "seed": exchange.round.seed.hex(),
        "private_keys": {name: key.private.hex() for name, key in exchange.keys.items()},
        "integers": {name: update.tolist() for name, update in updates.items()},
        "prober": "Org2MSP",
        "probes": probes.integers.tolist(),
        "factors": [str(factor) for factor in probes.factors],
        "notes": {f"{subject}/{owner}": digest.hex() for (_, owner, subject), digest in exchange.notes.items()},
        "blobs": {digest.hex(): content.hex() for digest, content in exchange.blobs.items()},
        "products": {name: np.rint(both / probes.scales).astype(int).tolist() for name, both in products.items()},
        "sketch_of_the_first_40000_squares": {str(place): int(squares[place]) for place in range(0, 16_384, 1_489)},
    }


if __name__ == "__main__":
    sys.path.insert(0, str(FILE.parents[1] / "support"))
    FILE.write_text(json.dumps(worked_round(), indent=1) + "\n")
