"""Follow docs/start/tutorial-companies.md, with a terminal for each hospital."""

from __future__ import annotations

import shutil
from collections.abc import Mapping
from itertools import groupby

from pages import Block, Page, Shell
from waiting import wait_for

HOSPITALS = ("North", "South", "East")
_BY_CHANCE = r"^  (\w+ ){5}\w+$|(?<=has model )5"  # the six words, and which model is the best
_WAITS_FOR_OTHERS = ("fabric-fl join", "agree request.fl")
# What a hospital must have learnt before a step, and the command that shows it. A person is slower than the network.
_LOG = "fabric-fl network logs participant-$ORG"
_NEEDS = {
    "agree East": ("fabric-fl consortium motions", "EastMSP"),
    "audit tumours": (_LOG, "The job for tumours has ended"),
    "grep tumours-open": (_LOG, "tumours-open is not taken"),
}


def follow(page: Page, shells: Mapping[str, Shell], first: int) -> None:
    """Run the steps from the section with the number `first` on, and require the output that the page shows."""
    _copy_files(page, shells)
    steps = [step for step in page.steps if int(step.heading.partition(".")[0]) >= first]
    for _, section in groupby(steps, lambda step: step.heading):
        for step in section:
            for name in HOSPITALS if step.who == "every hospital" else [step.who]:
                shell = shells[name]
                _await_needs(step, shell)
                shell.start(step.text)
                shell.require_shown(step, _BY_CHANCE)
                if not any(command in step.text for command in _WAITS_FOR_OTHERS):
                    shell.finish()
                for file, receiver in step.sent:
                    if receiver != name:
                        shutil.copy(shell.folder / file.replace("$ORG", name.lower()), shells[receiver].folder)
        for shell in shells.values():
            shell.finish()


def _await_needs(step: Block, shell: Shell) -> None:
    for command, (question, answer) in _NEEDS.items():
        if command in step.text:
            wait_for(lambda question=question, answer=answer: answer in shell.run(question).out, 200, 1)


def _copy_files(page: Page, shells: Mapping[str, Shell]) -> None:
    """Give each hospital the page's files, and what it has from the PyTorch tutorial."""
    earlier = Page.read("tutorial-pytorch.md").files
    north = shells["North"]
    north.run(f"python - <<'END'\n{earlier['split.py']}END")
    for name, shell in shells.items():
        shutil.move(north.folder / f"{name}.csv", shell.folder / "patients.csv")
        page.save_files(shell.folder)
        for file in ("data.py", "model.py"):
            (shell.folder / file).write_text(earlier[file])
