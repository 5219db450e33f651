"""`python -m bench.sketches`: print the leakage and the payments if updates are scored from random projections.

The projections (sketches) are those of masked updates, and the data are Fashion-MNIST.
"""

from __future__ import annotations

import argparse
from collections.abc import Callable, Iterator, Mapping
from functools import partial

import numpy as np
from threadpoolctl import threadpool_limits

from bench.sketches import pay
from bench.sketches.networks import Network
from bench.sketches.partner import Partner, cosines, known_records, owners_found
from bench.sketches.sketching import sketch
from bench.sketches.training import CHEATS, Run, Scenario, train

Columns = Mapping[str, tuple[Scenario, int]]

COLUMNS: Columns = {
    "44,426 weights": (Scenario("convolutional"), 2),
    "the same, equal data": (Scenario("convolutional", is_skewed=False), 1),
    "1,010,850 weights": (Scenario("dense"), 1),
}
"""By heading, the scenario and its number of seeds."""

Figures = dict[str, str]


def cosine_figures(run: Run, partner: Partner, examples: np.ndarray) -> Figures:
    """Return how well each attack reconstructs other members' updates, as formatted cosine similarities by row label.

    The attacker, `partner`, is an honest-but-curious member. It estimates how each other member's updates differ from
    the mean update, and each figure is the mean cosine similarity of these estimates with the true differences.
    """
    at_hand, best = partner.examples_at_hand(), partner.rebuild(examples)
    lasting = run.updates.sum(axis=0)[partner.others] - run.means.sum(axis=0)
    last = run.updates[-1, partner.others] - run.means[-1]
    rebuilt = {
        "masked: the opposite of its own difference": cosines(-partner.own.sum(axis=0), lasting),
        "masked: with the members' sizes too": cosines(partner.guess_from_sizes(), lasting),
        "sketched: the sums only": cosines(partner.rebuild(), lasting),
        "sketched: with examples at hand": cosines(partner.rebuild(at_hand), lasting),
        "sketched: with trial training too": cosines(best, lasting),
        "the same, compared with a wrong member": cosines(best[:, np.newaxis], lasting)[~np.eye(len(best), dtype=bool)],
        "the same, round 20 from its sketch only": cosines(partner.rebuild(examples, slice(-1, None)), last),
    }
    return {f"cosine, {method}": f"{values.mean():.2f}" for method, values in rebuilt.items()}


def honest_figures(scenario: Scenario, seed: int, only_cosines: bool = False) -> Figures:
    """Simulate a task with honest members, and measure what random projections (sketches) of their updates reveal.

    Return formatted figures for a table, keyed by row label. They say how well a curious member reconstructs the
    others' updates. Unless `only_cosines` is set, they also say how often it identifies which member owns a record, and
    give the lowest payment if validators see the full updates, only their sum, or the sketches.
    """
    network = Network(scenario.network, seed)
    run = train(scenario, network, seed)
    rounds = sketch(run, seed)
    partner = Partner(run, rounds)
    examples = np.vstack([partner.examples_at_hand(), partner.trial_examples(network, np.random.default_rng(seed))])
    figures = cosine_figures(run, partner, examples)
    if only_cosines:
        return figures
    best = partner.rebuild(examples)

    supposed: Mapping[str, Callable[[int], np.ndarray]] = {
        "plain": lambda number: run.updates[number, partner.others],
        "sketched": lambda number: run.means[number] + partner.differences(best, number),
    }
    for name, parts in (("training", run.training), ("held-out", run.held_out)):
        records = known_records([parts[member] for member in partner.others])
        for kind, updates in supposed.items():
            losses = [
                [network.losses(weights - update, records) for update in updates(number)]
                for number, weights in enumerate(run.models)
            ]
            figures[f"owner of a {name} record, {kind}"] = f"{owners_found(np.sum(losses, axis=0)):.0%}"

    payments = {
        "plain": pay.plain(run, network),
        "masked": pay.masked(run),
        "sketched": pay.sketched(run, network, rounds),
    }
    return figures | {f"least payment, {kind}": f"{paid.min():.2f}" for kind, paid in payments.items()}


def cheating_figures(scenario: Scenario, seed: int) -> Figures:
    """Simulate a task in which four members cheat, and return formatted payments for a table, keyed by row label.

    The rows give the payment of each cheat and of the least paid honest member in four cases: validators see the full
    updates; see only their sum; or see random projections (sketches), and score these with or without a gradient.
    """
    network = Network(scenario.network, seed)
    run = train(scenario._replace(cheats=len(CHEATS)), network, seed)
    rounds = sketch(run, seed)
    payments = {
        "plain": pay.plain(run, network),
        "masked": pay.masked(run),
        "sketched": pay.sketched(run, network, rounds),
        "sketched, no gradient": pay.sketched_without_gradient(run, network, rounds),
    }
    members = {cheat: [index] for index, cheat in enumerate(CHEATS)}
    members["least paid honest member"] = list(range(len(CHEATS), scenario.members))
    return {
        f"{name}, {kind}": f"{paid[indices].min():.2f}"
        for name, indices in members.items()
        for kind, paid in payments.items()
    }


PARTS: Mapping[str, Callable[[Scenario, int], Figures]] = {"honest": honest_figures, "cheats": cheating_figures}


def table(measure: Callable[[Scenario, int], Figures], columns: Columns = COLUMNS) -> Iterator[str]:
    """Yield the lines of a Markdown table of simulation results, with one column per scenario in `columns`.

    `measure(scenario, seed)` returns the formatted figures by row label. Each cell lists the figures of all seeds.
    """
    measured = [[measure(scenario, seed) for seed in range(seeds)] for scenario, seeds in columns.values()]
    yield f"| | {' | '.join(columns)} |"
    yield f"|---|{'--:|' * len(columns)}"
    for row in measured[0][0]:
        yield f"| {row} | {' | '.join(', '.join(figures[row] for figures in column) for column in measured)} |"


def main() -> None:
    """Measure what sketches of updates reveal and how they affect payments, and print the tables."""
    parser = argparse.ArgumentParser(prog="python -m bench.sketches", description=__doc__)
    choice = parser.add_mutually_exclusive_group()
    choice.add_argument("part", nargs="?", choices=PARTS, help="the only table to measure")
    choice.add_argument("--quick", action="store_true", help="only the cosines of the first column's first seed")
    options = parser.parse_args()
    with threadpool_limits(1):
        if options.quick:
            heading, (scenario, _) = next(iter(COLUMNS.items()))
            print(*table(partial(honest_figures, only_cosines=True), {heading: (scenario, 1)}), sep="\n")
            return
        for name in [options.part] if options.part else PARTS:
            print(*table(PARTS[name]), "", sep="\n")


if __name__ == "__main__":
    main()
