"""Follow the example with which a guide of the manual begins. It ends with the last output that the page shows."""

from __future__ import annotations

from contextlib import nullcontext
from pathlib import Path

from pages import Block, Page, Printed, Shell, own_network

from fabric_fl.cli.docs import contents

OWN_SET_UP = {
    "audit",
    "cluster",
    "companies",
    "docker",
    "existing-channel",
    "kubernetes",
    "test-network",
    "web-interface",
}
"""Guides whose commands need more than an empty folder, such as a running network, other machines or a cluster."""

TESTED_ELSEWHERE = {"custom-trainers", "stopping", "study"}
ONE_SETTING = {"gpus", "large-models", "non-iid", "pay", "poisoning", "secure-aggregation"}
"""Guides that show only the lines to change in a program."""

WITHOUT_EXAMPLE = {"architecture", "faults", "privacy", "results", "security-fixes", "upgrading"}

GUIDES = [
    name
    for part in ("Train", "Operate", "Audit", "Analyse", "Extend")
    for name in contents()[part]
    if name not in OWN_SET_UP | TESTED_ELSEWHERE | ONE_SETTING | WITHOUT_EXAMPLE
]


def example_steps(page: Page) -> list[Block]:
    """Return the blocks of commands that belong to a guide's example."""
    steps = page.steps
    while steps and not steps[-1].shown:
        steps.pop()
    return steps


def follow_example(page: Page, folder: Path, by_chance: str = "") -> dict[str, Printed]:
    """Run a guide's example, require the output that it shows, and return what each step has printed."""
    steps = example_steps(page)
    assert steps, "the guide shows no commands with their output"
    page.save_files(folder)
    has_network = any("fabric-fl network up" in step.text for step in steps)
    with own_network(folder) if has_network else nullcontext(), Shell(folder) as shell:
        printed = shell.follow(steps, by_chance)
        shell.run("kill $(jobs -p) || true; wait")  # `participant serve` then ends its jobs, too.
    return printed
