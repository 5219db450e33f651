"""How `fabric-fl audit verify` says what it has found, and no more than that."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any

from fabric_fl.reporting.caveat import NOT_PROVEN

if TYPE_CHECKING:
    from fabric_fl.audit import Finding, Verification

Row = tuple[object, object, object, object]


def verified_rows(verification: Verification, *, compare: bool) -> Iterator[Row]:
    """Yield the lines of the table, the verdict last. What a file says in them cannot steer a terminal.

    Args:
        verification: What checking gave.
        compare: Whether the reader must still compare the root certificates, because none were given.
    """
    for row in _rows(verification):
        yield tuple(_shown(cell) if isinstance(cell, str) else cell for cell in row)  # type: ignore[misc]
    yield (
        _verdict(verification),
        f"{verification.blocks} blocks",
        f"{verification.transactions} tx",
        _extent(verification, compare),
    )


def verified_value(verification: Verification) -> dict[str, Any]:
    """Return the same for programs."""
    return {
        "holds": verification.holds,
        "recomputed": bool(verification.tip) and not verification.unchecked,
        "about": dict(verification.about),
        "blocks": verification.blocks,
        "transactions": verification.transactions,
        "tip": verification.tip,
        "roots": {msp_id: list(digests) for msp_id, digests in verification.roots.items()},
        "findings": [dataclasses.asdict(finding) for finding in verification.findings],
        "rounds": [{**dataclasses.asdict(round_), "identical": round_.identical} for round_ in verification.rounds],
        "unchecked": [dataclasses.asdict(round_) for round_ in verification.unchecked],
        "uncommitted": [dataclasses.asdict(round_) for round_ in verification.uncommitted],
        "unjudged": [
            {"chaincode": chaincode, "why": why, "transactions": count}
            for (chaincode, why), count in verification.unjudged.items()
        ],
    }


def numbered(rounds: Sequence[int]) -> str:
    return f"round{'s' if len(rounds) > 1 else ''} {', '.join(map(str, rounds))}"


def _rows(verification: Verification) -> Iterator[Row]:
    for finding in verification.findings:
        yield "finding", finding.where, finding.organisation, finding.message
    for round_ in verification.rounds:
        yield f"round {round_.number}", str(round_.committed)[:16], "", round_.told
        yield from map(_beside, round_.beside)
    for unchecked in verification.unchecked:
        yield f"round {unchecked.number}", str(unchecked.committed)[:16], "", f"not recomputed: {unchecked.why}"
        yield from map(_beside, unchecked.dissents)
    for other in verification.uncommitted:
        yield f"round {other.number}", "", "", other.told
        yield from map(_beside, other.beside)
    for (chaincode, why), count in verification.unjudged.items():
        yield "not judged", f"{count} tx", "", f"who endorsed {chaincode}: {why}"
    if verification.tip:
        for digest in verification.about["missing"]:
            yield "missing", digest[:16], "", "no store had this blob when the file was made"
        yield "last block", verification.blocks - 1, "", verification.tip
    for msp_id, digests in verification.roots.items():
        for digest in digests:
            yield "root", "", msp_id, digest


def _beside(finding: Finding) -> Row:
    """Return the line of an attestation that differs from what was committed."""
    return finding.what, finding.where, finding.organisation, finding.message


def _shown(text: str) -> str:
    return "".join(character if character.isprintable() else repr(character)[1:-1] for character in text)


def _verdict(verification: Verification) -> str:
    if not verification.holds:
        return "DOES NOT HOLD"
    return "the chain holds" if verification.unchecked else "holds"


def _extent(verification: Verification, compare: bool) -> str:
    """Return what the verdict is about, and what it leaves to the reader."""
    count = len(verification.rounds) + len(verification.unchecked)
    if not verification.tip or not (verification.holds or count):  # it was not judged to its end
        return ""
    said = [
        f"{len(verification.rounds)} of {count} committed rounds were recomputed" if count else "no round was committed"
    ]
    if compare:
        said.append("compare the roots above with those that you know")
    proven = f". {NOT_PROVEN}" if verification.holds and count else ""
    return "; ".join(said) + proven
