"""The manual shows what was measured."""

import json
import re
from types import SimpleNamespace

import pytest

from bench import costs, large_model, lines, many, results


def test_the_page_shows_the_results_that_are_committed():
    tables = results.generated_tables()

    assert len(tables) == 7
    for page, name, text in tables:
        assert results.block(name, text) in page.read_text()


def test_saved_results_are_listed_by_their_commit(tmp_path, monkeypatch):
    monkeypatch.setattr(results, "FILE", tmp_path / "results.json")
    monkeypatch.setattr(results, "run_conditions", lambda: {"commit": "earlier"})
    results.save("first", [results.Result("a", 1.5, 1)])
    monkeypatch.setattr(results, "run_conditions", lambda: {"commit": "present"})
    results.save("second", [results.Result("b", 2, unit="ms", note="median"), results.Result("c", 3)])

    earlier, present = results.table().split("At commit present:")
    assert earlier.startswith("At commit earlier:")
    assert "| a | 1.5 | ≤ 1 | **missed** |" in earlier
    assert "| c | 3 |" in present


def test_a_block_is_replaced_and_nothing_else(tmp_path):
    page = tmp_path / "page.md"
    page.write_text("before\n<!-- bench -->\nold\n<!-- /bench -->\nafter\n")

    results.replace_block(page, "bench", "new")

    assert page.read_text() == "before\n<!-- bench -->\nnew\n<!-- /bench -->\nafter\n"


def test_a_part_that_is_measured_again_leaves_the_others_as_they_were(tmp_path, monkeypatch):
    monkeypatch.setattr(results, "FILE", tmp_path / "results.json")
    for part, value in [("first", 1), ("second", 2), ("first", 3)]:
        results.save(part, [results.Result(f"{part} value", value)])
    rows = results.table().splitlines()[4:]
    assert rows == ["| first value | 3 |  |  |", "| second value | 2 |  |  |"]
    saved = json.loads(results.FILE.read_text())["second"]
    assert saved["cores"] >= 1
    assert saved["sha256_gb_per_s"] > 0
    assert {"version", "commit", "changed_since"} <= saved.keys()


def test_the_manual_shows_the_cost_of_rounds_of_one_commit():
    parts = {}
    for commit, *network in [("a", "fabric", 10, 2000), ("b", "fabric", 10, 0), ("a", "devnet", 100, 0)]:
        name, figures = costs.part_name(*network), zip(costs.FIGURES, (6.04, 4.5, 18, 1.25, 240.4), strict=True)
        parts[name] = {
            "commit": commit,
            "version": "0.9.0",
            "results": [{"name": f"{name}: {of}", "value": value} for of, value in figures],
        }

    assert "with version 0.9.0," in costs.text(parts, "a")
    assert costs.text(parts, "a").splitlines()[-6:-3] == [
        "|---|--:|--:|--:|--:|--:|--:|--:|",
        "| devnet | 100 | 6.0 s | 4.5 s | 45 ms | 18 | 1.25 | 240 kB |",
        "| Hyperledger Fabric, batch timeout of 2 s | 10 | 6.0 s | 4.5 s | 450 ms | 18 | 1.25 | 240 kB |",
    ]
    assert costs.text(parts, "c") == ""


def test_checkouts_are_compared_by_their_medians():
    def runs(*seconds):
        return [{costs.TIME: each, costs.PROCESSOR: 2, "peers": 1} for each in seconds]

    table = many.comparison({"new": runs(9, 3, 2), "old": runs(4, 6, 5)})

    assert "| seconds | 3.00 (2.00 to 9.00) | 5.00 (4.00 to 6.00) |" in table
    assert "| seconds ÷ the last column's | 0.60 | 1.00 |" in table


def test_transfers_are_the_time_in_which_any_line_carries_bytes(monkeypatch):
    first, second = lines.Direction(rate=10), lines.Direction(rate=10)
    for now, direction, count in [(1.1, first, 20), (2.1, first, 20), (2.1, second, 10), (7.1, second, 30)]:
        monkeypatch.setattr(lines, "time", SimpleNamespace(monotonic=lambda now=now: now))
        direction.book(count)  # The first is busy from 1 to 5, and the second from 2 to 3 and from 7 to 10.

    assert lines.busy_seconds([first, second], 0, 20) == pytest.approx(7)
    assert lines.busy_seconds([first, second], 4, 8) == pytest.approx(2)
    assert lines.busy_seconds([second], 4, 6) == 0


def test_the_table_of_consortia_divides_their_medians_by_flowers(tmp_path, monkeypatch):
    def ends(own_lines, transfers, whole):
        own_lines[0].up.busy.append((0, transfers))
        return [0, whole]

    def flower_ends(own_lines, _weights, _rounds, server):
        return ends(own_lines, *((80, 90) if server.up.rate else next(flower[len(own_lines)]))), "1.0"

    flower = {3: iter([(4, 5)] * 3), 5: iter([(64, 65)] * 3), 10: iter([(8, 10), (7, 30), (9, 9)])}
    monkeypatch.setattr(large_model, "_flower_ends", flower_ends)
    monkeypatch.setattr(large_model, "_ends", lambda own, *_, bits=32, **__: ends(own, 2 * bits, 2 * bits + 1))
    monkeypatch.setattr(results, "FILE", tmp_path / "results.json")
    measured = large_model.consortia()
    part = {"version": "1.0.0", "cores": 2, "load": 1, "results": [result.to_json() for result in measured]}
    results.FILE.write_text(json.dumps({"slow lines": part}))

    ((_, _, text),) = results.generated_tables()
    rows = text.splitlines()
    assert rows[3] == "| fabric-fl | 3 | 64.0 s | 16.00 | 65.0 s | 13.00 |"
    assert rows[8:13] == [
        "| Flower | 10 | 8.0 s |  | 10.0 s |  |",
        "| fabric-fl | 10 | 64.0 s | 8.00 | 65.0 s | 6.50 |",
        "| fabric-fl, plain updates | 10 | 64.0 s | 8.00 | 65.0 s | 6.50 |",
        "| fabric-fl, plain, with `bits=8`, and all ten validate | 10 | 16.0 s | 2.00 | 17.0 s | 1.70 |",
        "| Flower, whose server has a member's line | 10 | 80.0 s | 10.00 | 90.0 s | 9.00 |",
    ]
    assert results.slow_lines_rows()[2] == ("a round at 20 Mbit/s, 10 organisations", "Flower", "6.50", "6.50")
    targets = [(result.value, result.holds) for result in measured if result.target]
    assert targets == [(13, False), (1, True), (6.5, False), (2, False)]


def test_no_row_of_figures_is_both_in_the_manual_and_on_a_page_of_the_benchmarks():
    def rows(folder):
        text = "\n".join(page.read_text() for page in (results.ROOT / folder).rglob("*.md"))
        return set(re.findall(r"^\|.*\d\.\d.*", text, re.MULTILINE))

    assert rows("bench")
    assert rows("bench") & rows("docs") == set()
