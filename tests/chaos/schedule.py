"""Draw a task and its overlapping faults from a seed. The seed fixes these, but not the order of all processes."""

from __future__ import annotations

import random
from dataclasses import dataclass, replace
from typing import Any

COMPANIES = (1, 2, 3)
PARTS = ("job", "store", "peer", "orderer", "contract")
STEPS = ("trained", "submitted", "aggregated", "attested", "committed")
PATIENCE_S = 10
_RESTART_EVERY = 15  # seeds


@dataclass(frozen=True)
class Fault:
    """One fault of a company.

    Attributes:
        kind: "kill", "freeze", "power cut", "full disk" or "partition".
        company: Its number. None in a power cut of all companies.
        what: The part that is killed or frozen, or the connections that a partition drops: "in", "out" or "both".
        after_s: Seconds from the beginning of its burst.
        lasts_s: Seconds until it heals. With None, it lasts until the other companies have made a whole model.
    """

    kind: str
    company: int | None
    what: str = ""
    after_s: int = 0
    lasts_s: int | None = None

    def __str__(self) -> str:
        place = "everywhere" if self.company is None else f"at org{self.company}"
        start = f" after {self.after_s} s" if self.after_s else ""
        end = "until the others have a new model" if self.lasts_s is None else f"for {self.lasts_s} s"
        return f"{self.kind} {self.what}".strip() + f" {place}{start} {end}"


@dataclass(frozen=True)
class Burst:
    """Faults that begin when one of the companies' jobs has done a step of a round. That job waits for the first."""

    companies: tuple[int, ...]
    step: str
    round: int
    faults: tuple[Fault, ...]

    def __str__(self) -> str:
        jobs = " or ".join(f"org{company}" for company in self.companies)
        return f"when {jobs} has {self.step} in round {self.round}: " + "; ".join(map(str, self.faults))


@dataclass(frozen=True)
class Schedule:
    """A task, with the arguments of `create_task`, and its faults."""

    task: str
    settings: dict[str, Any]
    bursts: tuple[Burst, ...]

    def __str__(self) -> str:
        return "\n".join((f"{self.task}: {self.settings}", *(f"  {burst}" for burst in self.bursts)))


def draw_schedule(seed: int) -> Schedule:
    """Return the schedule of a seed: one or two bursts of two or three faults."""
    draw = random.Random(seed)
    settings = _draw_settings(draw)
    if seed % _RESTART_EVERY == 0:
        settings["masking"] = False
        return Schedule(f"seed-{seed}", settings, (_draw_awaited_restart(draw),))
    bursts = [_draw_burst(draw, number) for number in sorted(draw.sample((1, 2, 3), draw.choice((1, 2))))]
    # A masked task waits for every member. In the first round, only the creator may have the initial model.
    if settings.get("masking") is False and bursts[-1].round > 1 and draw.random() < 0.5:
        first, *others = bursts[-1].faults
        if first.company is not None:
            bursts[-1] = replace(bursts[-1], faults=(replace(first, lasts_s=None), *others))
    return Schedule(f"seed-{seed}", settings, tuple(bursts))


def _draw_settings(draw: random.Random) -> dict[str, Any]:
    settings: dict[str, Any] = {"rounds": 4, "budget": draw.choice((0, 600, 997)), "patience_s": PATIENCE_S}
    if draw.random() < 0.3:
        settings |= {"masking": False} | draw.choice(({}, {"k": 2}, {"sending": "in two steps"}))
    if draw.random() < 0.3:
        settings["server"] = {"step": "fedavgm", "momentum": 0.5}
    return settings


def _draw_burst(draw: random.Random, number: int) -> Burst:
    company = draw.choice(COMPANIES)
    step = draw.choice(STEPS)
    first = replace(_draw_fault(draw, company), after_s=0)
    further = [_draw_fault(draw, draw.choice(COMPANIES)) for _ in range(draw.choice((1, 1, 2)))]
    # Only one of the validators commits.
    return Burst(COMPANIES if step == "committed" else (company,), step, number, (first, *further))


def _draw_awaited_restart(draw: random.Random) -> Burst:
    """Return a burst in which one company is off, and a second one's peer restarts while the third only waits for it.

    No block follows that restart unless the second company causes one. Independent faults hardly ever meet like this.
    """
    absent, awaited = draw.sample(COMPANIES, 2)
    faults = (
        Fault("power cut", absent),
        Fault("freeze", awaited, "job", lasts_s=5 * PATIENCE_S),
        Fault("kill", awaited, "peer", after_s=4 * PATIENCE_S, lasts_s=1),
    )
    return Burst((awaited,), "trained", 2, faults)


def _draw_fault(draw: random.Random, company: int) -> Fault:
    kind = draw.choice(("kill", "kill", "kill", "partition", "partition", "power cut", "full disk", "freeze"))
    fault = Fault(kind, company, after_s=draw.choice((0, 0, 1, 4)), lasts_s=draw.choice((1, 5, 12, 20)))
    if kind in ("kill", "freeze"):
        return replace(fault, what=draw.choice(("job", *PARTS)))
    if kind == "partition":
        return replace(fault, what=draw.choice(("in", "out", "both")))
    if kind == "power cut" and draw.random() < 0.4:
        return replace(fault, company=None, lasts_s=1)
    return fault
