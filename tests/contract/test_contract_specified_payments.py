"""The programs of "Scores and pay" in docs/specification/protocol.md give the ledger's contributions and payments."""

from __future__ import annotations

import re
from collections.abc import Iterator
from functools import cache
from pathlib import Path
from typing import Any

import pytest
from drawn_settlements import RULES, DrawnTask, SettledRound
from soaking import times

from fl_chaincode.canonical import H

PAGE = (Path(__file__).parents[2] / "docs/specification/protocol.md").read_text()
SECTION = PAGE.partition("\n## Scores and pay\n")[2].partition("\n## ")[0]
SEEDS = range(times(75, 1500))


@cache
def drawn(seed: int) -> tuple[dict[str, Any], list[SettledRound]]:
    played = DrawnTask(seed)
    return played.task, played.settled_rounds()


def differences(section: str) -> Iterator[str]:
    """Execute a section's programs on the drawn tasks, and yield each round in which they differ from the ledger."""
    programs = re.findall(r"^```python\n(.*?)^```$", section, re.MULTILINE | re.DOTALL)
    start, inputs, *rules, payments = (compile(program, "protocol.md", "exec") for program in programs)
    for seed in SEEDS:
        task, rounds = drawn(seed)
        names: dict[str, Any] = {"H": H, "task": task}
        exec(start, names)
        for each in rounds:
            names |= {"round_": each.round, "model": each.model}
            for kind in ("attestations", "openings"):
                records = getattr(each, kind).items()
                names[kind] = {who: it.record for who, it in records if it.block < each.settlement.block}
            for program in (inputs, rules[RULES.index(task["scoring"]["rule"])], payments):
                exec(program, names)
            settled = each.settlement.record
            stored = (settled["share"], settled.get("grades", settled["scores"]), settled["payments"])
            if (computed := (names["share"], names["contributions"], names["payments"])) != stored:
                yield f"seed {seed}, round {settled['round']}: the page gives {computed}, and the ledger {stored}"


@pytest.mark.soak
def test_the_pages_programs_give_every_settlement():
    assert list(differences(SECTION)) == []


@pytest.mark.parametrize(
    ("right", "wrong"),
    [
        ("T // len(included)", 'T // task["k"]'),
        ("if v not in i)\n    m", "if v != i[0])\n    m"),
        ("if v not in i)\n        if", "if v != i[0])\n        if"),
        ("len(included) > 1", "True"),
        ('model["result"], proof)', 'a["result"], proof)'),
        ('model["result"], proof)', 'model["result"], a["proof"])'),
        ("for v in agreeing if v in openings", 'for v in model["attested_by"] if v in openings'),
        (" and not exchange", ""),
        ("list(opened) if exchange else scorers", "scorers"),
        ("owing if set(owing) <= set(scorers) else []", "[v for v in owing if v in scorers]"),
        ("v not in agreeing or ", "v in agreeing and "),
        (' if v in model["included"]]', "]"),
        ('for v in model["attested_by"]:', "for v in opened:"),
        ("    if v in checkers:", "    if v in opened:"),
        ("for v in opened if v != trainer", "for v in scorers if v != trainer"),
        ("10**12)", "10**15)"),
        (" and v not in small", ""),
        ("min(part[trainer], cap)", "part[trainer]"),
        ('len(round_["validators"])', "len(checkers)"),
    ],
)
def test_the_drawn_tasks_expose_a_wrong_line(right, wrong):
    assert SECTION.count(right) == 1
    assert next(differences(SECTION.replace(right, wrong)), None)
