"""Format the result of `fabric-fl audit verify` as table rows or JSON."""

from __future__ import annotations

import dataclasses
from collections.abc import Iterator, Sequence
from typing import TYPE_CHECKING, Any

from fabric_fl._text import count_of
from fabric_fl.reporting.caveat import NOT_PROVEN

if TYPE_CHECKING:
    from fabric_fl.audit import Finding, Verification

Row = tuple[object, object, object, object]


def verified_rows(verification: Verification, *, compare: bool) -> Iterator[Row]:
    """Yield the table rows of `audit verify`, with the verdict last. Control characters in the export are escaped.

    Args:
        verification: The result of verifying an export.
        compare: Whether the reader must still check the export's root certificates, because no trusted ones were given.
    """
    for row in _detail_rows(verification):
        yield tuple(escape_control_characters(cell) if isinstance(cell, str) else cell for cell in row)  # type: ignore[misc]
    yield (
        _verdict_label(verification),
        f"{verification.blocks} blocks",
        f"{verification.transactions} tx",
        _verdict_scope(verification, compare),
    )


def verified_value(verification: Verification) -> dict[str, Any]:
    """Return the result of verifying an audit export as a dict for JSON output."""
    return {
        "holds": verification.holds,
        "recomputed": bool(verification.tip) and not verification.unchecked,
        "about": dict(verification.about),
        "blocks": verification.blocks,
        "transactions": verification.transactions,
        "tip": verification.tip,
        "tip_time": verification.tip_time and verification.tip_time.isoformat(),
        "ended": verification.has_ended,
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


def rounds_phrase(rounds: Sequence[int]) -> str:
    """Format round numbers as a phrase, such as "round 3" or "rounds 3, 4"."""
    return f"round{'s' if len(rounds) > 1 else ''} {', '.join(map(str, rounds))}"


def _detail_rows(verification: Verification) -> Iterator[Row]:
    """Yield the table rows for an audit export's findings, rounds, missing blobs, last block and root certificates."""
    for finding in verification.findings:
        yield "finding", finding.where, finding.organisation, finding.message
    for round_ in verification.rounds:
        yield f"round {round_.number}", str(round_.committed)[:16], "", round_.summary
        yield from map(_dissent_row, round_.remarks)
    for unchecked in verification.unchecked:
        yield f"round {unchecked.number}", str(unchecked.committed)[:16], "", f"not recomputed: {unchecked.why}"
        yield from map(_dissent_row, unchecked.dissents)
    for other in verification.uncommitted:
        yield f"round {other.number}", "", "", other.summary
        yield from map(_dissent_row, other.remarks)
    for (chaincode, why), count in verification.unjudged.items():
        yield "not judged", f"{count} tx", "", f"calls of {chaincode}: {why}"
    if verification.tip:
        for digest in verification.about["missing"]:
            yield "missing", digest[:16], "", "no store had this blob when the file was made"
        yield "last block", verification.blocks - 1, "", verification.tip
    for msp_id, digests in verification.roots.items():
        for digest in digests:
            yield "root", "", msp_id, digest


def _dissent_row(finding: Finding) -> Row:
    return finding.what, finding.where, finding.organisation, finding.message


def escape_control_characters(text: str) -> str:
    """Replace unprintable characters with Python escapes, so that untrusted text cannot control the terminal."""
    return "".join(character if character.isprintable() else repr(character)[1:-1] for character in text)


def _verdict_label(verification: Verification) -> str:
    """Return the overall result of `audit verify` as a short label.

    The label is "DOES NOT HOLD" if a check of the exported evidence failed, and "holds" if all passed. It is "the chain
    holds" if the checks, including those of the ledger's blocks, passed but some rounds could not be recomputed.
    """
    if not verification.holds:
        return "DOES NOT HOLD"
    return "the chain holds" if verification.unchecked else "holds"


def _verdict_scope(verification: Verification, compare: bool) -> str:
    """Return a note on how many rounds `audit verify` recomputed, and on what a successful verification does not prove.

    With `compare`, the note also asks the user to compare the exported root certificates with trusted ones. It is "" if
    the verification stopped before it reached the rounds.
    """
    count = len(verification.rounds) + len(verification.unchecked)
    if not verification.tip or not (verification.holds or count):  # The verification stopped early.
        return ""
    clauses = [
        f"{len(verification.rounds)} of {count} committed rounds were recomputed" if count else "no round was committed"
    ]
    if verification.holds and not verification.has_ended:
        clauses.append("the task had not ended, so its later rounds and payments are not covered")
    if unjudged := sum(verification.unjudged.values()):
        clauses.append(f"the audit did not judge {count_of(unjudged, 'transaction')} of other applications")
    if compare:
        clauses.append("compare the roots above with those that you know")
    if not verification.holds:
        return "; ".join(clauses)
    # No file can show that its chain is complete, so this is said whatever the exporter claims.
    dated = f" of {verification.tip_time:%Y-%m-%d}" if verification.tip_time else ""
    later = f"Revocations and anything else after block {verification.blocks - 1}{dated} are not covered."
    return f"{'; '.join(clauses)}. {later}" + (f" {NOT_PROVEN}" if count else "")
