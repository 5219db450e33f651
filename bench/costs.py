"""Format the saved benchmark results as the tables in docs/measured.md that show what a training round costs."""

from __future__ import annotations

import re
from collections.abc import Mapping
from typing import Any

_TEXT = """\
## Cost by model size

Three organisations train a dense network on 256 examples each, on devnet and without scores. The times are medians of
seven or more rounds.

| model | a verified round | TensorFlow Federated's simulation |
|--:|--:|--:|
{by_size}

| a round | |
|---|--:|
| with scores, 0.1 MB | {scored[0]} ms |
| masked, 10 MB | {masked[0]} ms |
| on Hyperledger Fabric, 0.1 MB | {fabric[0]} ms |
| the same with a block every 0.5 s | {slow_blocks[0]} ms |

## Cost by organisations

The figures are the processor time of a round for each organisation, with its share of the network. The model has
0.1 MB. It is trained with numpy on devnet, where at most seven organisations validate, and with Keras on Fabric.

| organisations | on devnet | on Hyperledger Fabric |
|--:|--:|--:|
{by_organisations}

## Other figures

- Masking an update of 100 MB for 5 organisations takes {masking[0]} ms, and {masking[1]} ms in Flower's SecAgg+
  client, in the best of three runs.
- A million rows of text are read and checked in {reading[0]} ms with the extra `polars`; pandas only reads them, in
  {reading[1]} ms."""
_NOTED = {
    "scored": "round with scoring / TFF round, 0.1 MB",
    "masked": "masked round / plain round, 10 MB",
    "fabric": "Fabric: round / its 3 transactions, 0.1 MB",
    "slow_blocks": "Fabric, a block every 0.5 s: round / its 3 transactions, 0.1 MB",
    "masking": "mask an update of 100 MB for 5 organisations / Flower's SecAgg+ client",
    "reading": "read 1,000,000 rows / pandas.read_csv",
}
_EACH = (
    "devnet: processor time of a round for each of {} organisations",
    "Fabric: processor time of a round for each of {} organisations, 0.1 MB",
)


def text(parts: Mapping[str, Any]) -> str:
    """Return Markdown tables of a round's cost by model size and number of organisations, from results.json."""
    results = {result["name"]: result for part in parts.values() for result in part["results"]}

    def milliseconds(name: str) -> list[str]:
        return re.findall(r"(\d+) ms", results[name]["note"])

    def value(name: str) -> str:
        return f"{results[name]['value']:g} ms" if name in results else ""

    by_size = ((size, *milliseconds(f"round / TFF round, {size} MB")) for size in (0.1, 1, 10, 100))
    by_count = ((count, *(value(name.format(count)) for name in _EACH)) for count in (3, 8, 16, 32, 64))
    return _TEXT.format(
        by_size="\n".join("| {} MB | {} ms | {} ms |".format(*row) for row in by_size),
        by_organisations="\n".join("| {} | {} | {} |".format(*row) for row in by_count),
        **{key: milliseconds(name) for key, name in _NOTED.items()},
    )
