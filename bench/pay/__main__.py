"""`python -m bench.pay`: simulate what each scoring rule pays, and write the tables into bench/pay/README.md."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import Executor
from pathlib import Path
from statistics import fmean

from bench.pay import goals, idling, lengthening, masked, natural, shapley
from bench.pay.cases import ATTACKED, RULES, Attacked, attacked
from bench.pay.senders import ATTACKS
from bench.report_page import Part, run_parts

PAGE = Path(__file__).with_name("README.md")
SEED = 271_828  # the rule merit was tuned with other seeds
ATTACK_SEEDS, ROUNDS = 3, 10
_HOW_TO_READ = """\
In the next tables, two of eight organisations attack a task of ten rounds under `merit`, with the product's own trainer
and aggregation. A cell has the last model's accuracy on unseen digits; how often the attack reaches its aim, if it has
one; and an attacker's payment. Label flip wants each digit d to be taken for 9 - d, and the backdoor every marked
picture for a 0. Means are over {} seeds."""


def fairness(processes: Executor, seed: int) -> Iterator[str]:
    """Yield a Markdown table of how well the scoring rules meet each fairness goal for payments.

    Each cell has every rule's worst value over the column's simulation settings, marked if it misses the goal.
    """
    jobs = {
        column: [processes.submit(goals.measure, setting, seed) for setting in settings]
        for column, settings in goals.COLUMNS.items()
    }
    missed = dict.fromkeys(goals.RULES, 0)
    yield f"| case | goal | {' | '.join(jobs)} |"
    yield f"|---|{'--:|' * (1 + len(jobs))}"
    for goal in goals.GOALS:
        cells = []
        for running in jobs.values():
            worst = {rule: goal.worst([job.result()[goal.name, rule] for job in running]) for rule in goals.RULES}
            for rule, value in worst.items():
                missed[rule] += goal.is_missed(value)
            cells.append(" → ".join(f"{value:.2f}{'✗' if goal.is_missed(value) else ''}" for value in worst.values()))
        yield f"| {goal.name} | {'≥' if goal.is_least else '≤'} {goal.bound:.2f} | {' | '.join(cells)} |"
    yield ""
    counts = " and ".join(f"`{rule}` misses {count}" for rule, count in missed.items())
    yield f"Of these {len(goals.GOALS) * len(jobs)} goals, {counts}."


def robustness(processes: Executor, seeds: int, rounds: int) -> Iterator[str]:
    """Yield Markdown tables of each aggregation rule's results under each poisoning attack, for IID and skewed data."""
    jobs = {
        (skewed, rule, attack): [
            processes.submit(attacked, rule, attack, seed, rounds, skewed) for seed in range(seeds)
        ]
        for skewed in (False, True)
        for rule, attack in ATTACKED
    }
    yield from (_HOW_TO_READ.format(seeds), "")
    for skewed in (False, True):
        yield f"{'Skewed' if skewed else 'Equal'} data:"
        yield ""
        yield f"| rule | no attack | {' | '.join(ATTACKS)} |"
        yield f"|---|{'--:|' * (1 + len(ATTACKS))}"
        for rule in RULES:
            cells = (
                _format_attack_cell([job.result() for job in jobs[skewed, rule, attack]]) for attack in (None, *ATTACKS)
            )
            yield f"| {rule} | {' | '.join(cells)} |"
        yield ""


def _format_attack_cell(attacked: Sequence[Attacked]) -> str:
    """Format the mean accuracy, attack success rate and attackers' payment of several runs as a table cell."""
    accuracy = f"{100 * fmean([simulated.accuracy for simulated in attacked]):.0f}%"
    successes = [simulated.success for simulated in attacked if simulated.success is not None]
    success = [f"{100 * fmean(successes):.0f}%"] if successes else []
    return " · ".join([accuracy, *success, f"{fmean([simulated.pay for simulated in attacked]):.2f}"])


def _without(heart: Path | None) -> list[str]:
    """Return the lines that say that the heart data are missing from a table; none if their folder was named."""
    return [] if heart else ["The heart data are left out, because no folder was named with `HEART=FOLDER`.", ""]


PARTS: Mapping[str, Part] = {
    "shapley": lambda processes, _: shapley.comparison(processes),
    "idling": lambda processes, _: idling.comparison(processes),
    "sites": lambda processes, heart: [*natural.comparison(processes, heart), *_without(heart)],
    "lengthening": lambda processes, _: lengthening.comparison(processes),
    "masked": lambda processes, _: masked.comparison(processes),
    "goals": lambda processes, _: [*fairness(processes, SEED), "", *robustness(processes, ATTACK_SEEDS, ROUNDS)],
}

if __name__ == "__main__":
    run_parts(__doc__, PAGE, PARTS)
