"""Terminal output: tables that fit the width, lines that are updated in place, and decimals beside millionths."""

import io
import os

import pytest

from fabric_fl.cli.support import live_output
from fabric_fl.cli.support.live_output import LiveLines
from fabric_fl.cli.support.output import aligned, with_decimals

ROWS = [("TASK", "WHAT"), ("heart", "nobody reads an update, only the sum of all three"), ("lungs", None)]


def test_a_table_is_as_wide_as_its_content_where_there_is_no_terminal():
    assert aligned(ROWS) == ["TASK   WHAT", f"heart  {ROWS[1][1]}", "lungs  -"]


def test_wide_table_wraps_within_its_column():
    assert aligned(ROWS, 32) == [
        "TASK   WHAT",
        "heart  nobody reads an update,",
        "       only the sum of all three",
        "lungs  -",
    ]


@pytest.mark.parametrize("width", [20, 33, 50, 79, 80, 200])
def test_no_line_is_wider_than_the_terminal_and_nothing_is_lost(width):
    rows = [("A", "B", "C"), ("a" * 70, "word " * 9, "c"), ("x", "y" * 30, "z" * 10)]
    lines = aligned(rows, width)
    assert max(map(len, lines)) <= max(width, 3 * 12 + 4)
    assert "".join(lines).count("a") == 70


def test_with_decimals_adds_a_decimal_for_each_value_in_millionths():
    record = {"round": 3, "metrics": {"loss": 543_100}, "head": {"best": None, "j": 1}, "list": [{"score": -2}]}
    assert with_decimals(record) == {
        "round": 3,
        "metrics": {"loss": 543_100},
        "metrics_decimal": {"loss": 0.5431},
        "head": {"best": None, "j": 1},
        "list": [{"score": -2, "score_decimal": -2e-06}],
    }


def test_with_decimals_leaves_the_names_of_a_tasks_metrics_as_they_are():
    assert with_decimals({"metrics": ["auc"]}) == {"metrics": ["auc"]}


class Terminal(io.StringIO):
    """Keep what is on the screen: only the few codes that are used."""

    def isatty(self):
        return True

    def screen(self):
        lines, row = [""], 0
        text = self.getvalue()
        while text:
            if text.startswith("\x1b["):
                code = text[2:].lstrip("0123456789")[0]
                number, text = text[2:].split(code, 1)
                row += {"A": -int(number or 0), "B": int(number or 0), "K": 0}[code]
                lines[row] = "" if code == "K" else lines[row]
            else:
                letter, text = text[0], text[1:]
                if letter == "\n":
                    row += 1
                    lines += [""] * (row == len(lines))
                elif letter != "\r":
                    lines[row] += letter
        return lines


def test_each_round_has_one_line_on_a_terminal(monkeypatch):
    monkeypatch.setattr(live_output.shutil, "get_terminal_size", lambda **_: os.terminal_size((20, 4)))
    terminal = Terminal()
    lines = LiveLines(terminal)
    for name, text in ((1, "1: open"), (1, "1: sealed"), (2, "2: open"), (1, "1: committed"), (2, "2: sealed")):
        lines.show(name, text)
    assert terminal.screen() == ["1: committed", "2: sealed", ""]

    lines.show(3, "3: a sentence that is too long")
    lines.show(4, "4: open")
    lines.show(1, "1: settled")  # has left the screen of four lines
    assert terminal.screen() == ["1: committed", "2: sealed", "3: a sentence that…", "4: open", "1: settled", ""]


def test_notice_between_live_lines_is_not_truncated_or_overwritten(monkeypatch):
    monkeypatch.setattr(live_output.shutil, "get_terminal_size", lambda **_: os.terminal_size((20, 4)))
    terminal = Terminal()
    lines = LiveLines(terminal)
    lines.show(1, "1: trained")
    lines.say("heart waits for Hospital 2 to join")
    lines.show(1, "1: submitted")
    lines.show(1, "1: attested")
    assert terminal.screen() == ["1: trained", "heart waits for Hospital 2 to join", "1: attested", ""]


def test_live_lines_are_all_kept_without_a_terminal():
    file = io.StringIO()
    lines = LiveLines(file)
    lines.show(1, "open")
    lines.show(1, "sealed")
    assert file.getvalue() == "open\nsealed\n"
