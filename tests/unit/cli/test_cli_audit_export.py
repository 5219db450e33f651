"""The options and the output of `fabric-fl audit export` and `audit verify`."""

from __future__ import annotations

import json
from dataclasses import replace
from datetime import UTC, datetime
from pathlib import Path
from typing import Any

import pytest

from fabric_fl import audit
from fabric_fl.audit import Finding, RoundReplay, UncommittedRound, Verification
from fabric_fl.audit.coverage import UncheckedRound
from fabric_fl.audit.export import Exported
from fabric_fl.cli.support.verify_output import verified_rows, verified_value
from fabric_fl.reporting.caveat import NOT_PROVEN

ROOT = "ab" * 32
ABOUT = {"missing": [], "withheld": []}
LATER = "Revocations and anything else after block 8 of 2026-03-01 are not covered."


@pytest.fixture
def exports(clients: Any, monkeypatch: pytest.MonkeyPatch) -> list[tuple[Any, ...]]:
    """What `audit export` asks for, in the place of a network with blocks."""
    asked: list[tuple[Any, ...]] = []

    def export(
        network: Any, chaincode: str, task: str, path: Path, reader: Any, organisation: str, **_: Any
    ) -> Exported:
        asked.append((task, organisation, reader is not None))
        path.write_bytes(b"all of it")
        return Exported(9, 5, ("f" * 64,), (2, 3), "")

    monkeypatch.setattr(audit, "export", export)
    return asked


def test_options_may_precede_the_subcommand(call: Any, exports: list[tuple[Any, ...]], tmp_path: Path) -> None:
    file, profile = tmp_path / "task-1.tar", tmp_path / "org2"
    for arguments in (
        ("--profile", profile, "export", "task-1", file),
        (f"--profile={profile}", "--format", "json", "export", "task-1", file),
        ("export", "--profile", profile, "task-1", file),
        ("export", "task-1", file, "--profile", profile),
    ):
        assert call("audit", *arguments).exit_code == 0
    assert exports == 4 * [("task-1", "Org2MSP", True)]


def test_options_without_a_subcommand_apply_to_audit_task(call: Any, clients: Any, tmp_path: Path) -> None:
    for arguments in (("--profile", tmp_path / "org2", "none"), ("none", "--profile", tmp_path / "org2")):
        assert call("audit", *arguments).stderr.startswith("error FL-TASK-UNKNOWN")
    assert "Missing argument 'TASK'" in call("audit", "--profile", tmp_path / "org2").stderr


def test_an_export_says_what_it_lacks_and_why(call: Any, exports: list[tuple[Any, ...]], tmp_path: Path) -> None:
    file = tmp_path / "task-1.tar"
    said = call("audit", "export", "task-1", file).stdout
    assert said == (
        f"{file}: 9 blocks, 5 blobs, no updates of rounds 2, 3 (Org1MSP does not validate them), "
        "1 blobs are no longer available, 9 bytes\n"
    )
    value = json.loads(call("audit", "export", "task-1", file, "--no-blobs", "--format", "json").stdout)
    assert (value["withheld"], value["missing"], value["size"]) == ([2, 3], ["f" * 64], 9)
    assert [export[2] for export in exports] == [True, False]


def test_export_rejects_a_missing_folder_before_fetching_anything(
    call: Any, exports: list[tuple[Any, ...]], tmp_path: Path
) -> None:
    done = call("audit", "export", "task-1", tmp_path / "no" / "task-1.tar")
    assert (done.exit_code, exports) == (1, [])
    assert done.stderr.startswith(f"error FL-OUTPUT-FILE: cannot write {tmp_path / 'no' / 'task-1.tar'}: No such file")


def verification(*findings: Finding, rounds: int = 0, unchecked: int = 0, tip: str = "dGlw") -> Verification:
    right = tuple(RoundReplay(number, number, "1" * 64, "1" * 64, ()) for number in range(1, rounds + 1))
    others = tuple(
        UncheckedRound(number, number, "2" * 64, "why") for number in range(rounds + 1, rounds + unchecked + 1)
    )
    date = datetime(2026, 3, 1, tzinfo=UTC)
    return Verification(ABOUT, 9, 12, right, others, (), tip, {"Org1MSP": (ROOT,)}, findings, {}, date, has_ended=True)


@pytest.mark.parametrize(
    ("verified", "verdict", "extent"),
    [
        (verification(rounds=2), "holds", f"and gave the same models, to the last bit. {NOT_PROVEN} {LATER}"),
        (verification(rounds=1, unchecked=2), "the chain holds", "not fully checked: 1 of 3 committed rounds were"),
        (verification(unchecked=1), "the chain holds", "not fully checked: 0 of 1 committed rounds were"),
        (verification(), "the chain holds", f"has no committed round. {LATER}"),
        (verification(Finding("flags", None, "no"), rounds=1), "DOES NOT HOLD", "proves nothing"),
        (verification(Finding("task", None, "no")), "DOES NOT HOLD", "proves nothing"),
        (verification(Finding("chain", None, "no"), tip=""), "DOES NOT HOLD", "proves nothing"),
    ],
    ids=lambda case: case if isinstance(case, str) else "",
)
def test_the_verdict_claims_no_more_than_was_checked(verified: Verification, verdict: str, extent: str) -> None:
    *_, last = verified_rows(verified, compare=False)
    assert last[:3] == (verdict, "9 blocks", "12 tx")
    assert extent in str(last[3])
    assert verified_value(verified)["recomputed"] == (bool(verified.tip) and not verified.unchecked)
    *_, last = verified_rows(verified, compare=True)
    assert ("Compare the roots above" in str(last[3])) == (not verified.findings)


def test_verify_prints_full_root_digests_and_a_row_for_each_unchecked_round() -> None:
    rows = list(verified_rows(verification(rounds=1, unchecked=1), compare=True))
    assert ("root", "", "Org1MSP", ROOT) in rows
    assert ("round 1", "1" * 16, "", "identical") in rows
    assert ("round 2", "2" * 16, "", "not recomputed: why") in rows


def test_verify_lists_dissents_and_fails_on_a_finding_in_an_aborted_round() -> None:
    dissent = Finding("dissent", "Org3MSP", "has attested something else", "round 1, attempt 1, version 1")
    undecided = Finding("undecided", "Org2MSP", "it cannot be said whether it follows", "round 2, attempt 1, version 1")
    missed = Finding("missed", "Org1MSP", "its update is recorded as missed, but arrived")
    committed = RoundReplay(1, 1, "1" * 64, "1" * 64, (), (dissent,), (undecided,))
    unchecked = UncheckedRound(2, 2, "2" * 64, "why", (dissent,))
    aborted = UncommittedRound(3, 3, "aborted", (), (dissent,), (undecided,))
    said = [
        ("dissent", "round 1, attempt 1, version 1", "Org3MSP", "has attested something else"),
        ("undecided", "round 2, attempt 1, version 1", "Org2MSP", "it cannot be said whether it follows"),
    ]

    verified = Verification(ABOUT, 9, 12, (committed,), (unchecked,), (aborted,), "dGlw", {}, ())
    rows = list(verified_rows(verified, compare=False))
    assert rows[:3] == [("round 1", "1" * 16, "", "identical"), *said]
    assert rows[3:5] == [("round 2", "2" * 16, "", "not recomputed: why"), said[0]]
    assert rows[5:8] == [("round 3", "", "", "aborted"), *said]
    assert verified.holds
    assert verified_value(verified)["uncommitted"][0]["dissents"][0]["organisation"] == "Org3MSP"

    wrong = replace(verified, uncommitted=(replace(aborted, findings=(missed,)),))
    assert not wrong.holds
    assert ("round 3", "", "", f"aborted: {missed}") in list(verified_rows(wrong, compare=False))


def test_control_characters_from_an_export_are_escaped() -> None:
    verified = verification(Finding("contract", "Org1MSP", "the contract refuses a\nholds  9 blocks\x1b[2J", "block 3"))
    first = next(iter(verified_rows(verified, compare=False)))
    assert first == ("finding", "block 3", "Org1MSP", "the contract refuses a\\nholds  9 blocks\\x1b[2J")


def test_verify_of_a_file_that_is_no_export_does_not_hold(call: Any, tmp_path: Path) -> None:
    (tmp_path / "odd.tar").write_bytes(b"nothing of the kind")
    done = call("audit", "verify", tmp_path / "odd.tar")
    assert done.exit_code == 1
    assert done.stdout.splitlines()[-1].startswith("DOES NOT HOLD")
