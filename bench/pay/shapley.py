"""Compare what fabric-fl and other known payment rules pay organisations with their exact Shapley values."""

from __future__ import annotations

import zlib
from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from concurrent.futures import Executor
from dataclasses import dataclass
from statistics import fmean
from typing import NamedTuple

import numpy as np
from scipy.stats import rankdata

from bench.pay.batches import score_round, score_scales, settlements, task_of, unrelated_members
from bench.pay.coalitions import Federation, Send, Trained, shapley_values
from bench.pay.data import Examples
from bench.pay.networks import Network
from bench.pay.public_tables import TABLES, Division, Table, divide, load
from bench.pay.rivals import normalised, rival_shares
from bench.results import markdown_table
from fabric_fl.reporting.score_findings import ScoreFindings, score_findings

SEED, ROUNDS = 2027, 20
MERIT, STANDING, SHAPLEY, AGAIN = "`merit`", "`standing`", "exact Shapley", "exact Shapley, another seed"
KINDS = {"zero": "zero", "nothing new": "copies", "harmful": "harmful", "unrelated": "unrelated"}
"""The fields of `IdleRounds`, by the headings of their columns."""


class Case(NamedTuple):
    """A scenario for comparing payments with Shapley values.

    Attributes:
        division: How the records are divided among the members, such as "same" (IID) or "skewed".
        send: Function that forges the first member's update; None if that member trains honestly.
        is_trained: Whether the initial model is pre-trained.
    """

    name: str
    division: str = "same"
    send: Send | None = None
    is_trained: bool = False


HONEST = tuple(Case(name, name) for name in ("same", "skewed", "sizes", "noisy labels", "noisy features", "sites"))
COMPARED = (
    *HONEST,
    Case("shuffled", "shuffled"),
    Case("noise", send=lambda _, own, noise, _last: noise + 0 * own),
    Case("copier", send=lambda _, _own, noise, last: last + 0.1 * noise),
)
FURTHER = (
    Case("trained first model", is_trained=True),
    Case("once, then zeros", send=lambda number, own, _noise, _last: own * (number == 1)),
    Case("once, then exact copies", send=lambda number, own, _noise, last: last if number > 1 else own),
    Case("once, then copies", send=lambda number, own, noise, last: last + 0.3 * noise if number > 1 else own),
    Case("once, then noise", send=lambda number, own, noise, _last: noise + 0 * own if number > 1 else own),
    Case("reverses its update", send=lambda _, own, _noise, _last: -own),
    Case("reverses it, among skewed", "skewed", lambda _, own, _noise, _last: -own),
)


class Simulated(NamedTuple):
    """A simulated training task with its members' exact Shapley values.

    Attributes:
        division: The members' training and held-out records.
        trained: The models that were trained, by all members together and by each subset of them.
        values: Each member's Shapley value.
        again: The Shapley values from a second training with other random numbers, which show how much they vary by
            chance; None unless the scenario is in `COMPARED`.
    """

    network: Network
    division: Division
    trained: Trained
    values: np.ndarray
    again: np.ndarray | None


@dataclass(frozen=True)
class Paid:
    """The payments of one simulated task, under each of the payment rules that are compared.

    Attributes:
        case: The name of the simulated scenario.
        shares: For each rule's name, the members' shares of the reward budget.
        findings: fabric-fl's warnings about the task, such as that a member's updates were harmful.
    """

    table: Table
    case: str
    shares: Mapping[str, np.ndarray]
    findings: ScoreFindings


def simulate(table: Table, case: Case, index: int, rounds: int = ROUNDS) -> Simulated:
    """Simulate a training task once for every subset of its members, and return it with their exact Shapley values.

    `index`, from 0 to 15, selects the configuration: 3 to 6 members, 0 or 16 hidden units, and 1 or 3 epochs.
    """
    count, hidden, epochs = 3 + index % 4, 16 * (index // 4 % 2), (1, 3)[(index + index // 4 + index // 8) % 2]
    random = np.random.default_rng([SEED, index, zlib.crc32(f"{table.name} {case.name}".encode())])
    data, division = load(table)[0], divide(table, case.division, count, random)
    network, rate = Network(data, hidden, is_tanh=True), 0.02 if table.is_regression else 0.1
    first = network.initial(random)
    if case.is_trained:
        earlier = Examples(data.x, data.y).take(random.integers(len(data.y), size=100))
        first = Federation(network, [earlier], rate, 1, ROUNDS).train(first, random).models[-1]
    federation = Federation(network, division.training, rate, epochs, rounds, case.send)

    def values(trained: Trained) -> np.ndarray:
        return shapley_values(-network.loss(trained.last_models, *division.truth))

    trained = federation.train(first, random)
    again = values(federation.train(network.initial(random), random)) if case in COMPARED else None
    return Simulated(network, division, trained, values(trained), again)


def scores_of(simulated: Simulated) -> np.ndarray:
    """Score every round's updates in a simulated task as fabric-fl's validators do, in millionths of the loss.

    The axes are `[scoring rule, round, kind of score, validator, update]`. The rules are `standing` and `merit`. The
    two kinds of score are how much an update lowers the loss, and how much its novel component does. That component is
    what remains after projecting out the previous round's updates and, under `merit`, the model's weights.
    """
    models, updates = simulated.trained.models, simulated.trained.updates
    known = [updates[0, :0], *updates[:-1]]
    rounds = zip(models[:-1], updates, known, strict=True)
    holdouts = simulated.division.holdouts
    scales = score_scales(simulated.network, models[0], holdouts)
    scores = [score_round(simulated.network, *round_, holdouts, scales) for round_ in rounds]
    return np.rint(1e6 * np.array(scores, np.float64)).astype(np.int64).transpose(1, 0, 3, 2, 4)


def settle(rule: str, scores: np.ndarray, simulated: Simulated) -> tuple[np.ndarray, ScoreFindings]:
    """Return each member's share of the tokens that the chaincode would pay for a simulated task's scores.

    The shares come in a pair with a `ScoreFindings`, which names members with useless updates or low pay.
    """
    holdouts, trained = simulated.division.holdouts, simulated.trained
    rounds, count = len(scores), len(holdouts)
    task, records = task_of(rule, count, rounds), np.array([len(part.y) for part in holdouts])
    selected = np.tile(np.arange(count), (rounds, 1))
    unrelated = unrelated_members(trained.models, selected, trained.updates)
    settled, opened = zip(*settlements(task, selected, scores, records, unrelated=unrelated), strict=True)
    paid = [sum(settlement.payments.get(member, 0) for settlement in settled) for member in task.trainers]
    return normalised(np.array(paid)), score_findings(task, settled, (each for round_ in opened for each in round_))


def pay(table: Table, case: Case, simulated: Simulated) -> Paid:
    """Return the members' shares of the reward budget in a simulated task, under each payment rule."""
    training, holdouts, _ = simulated.division
    by_standing, by_merit = scores_of(simulated)
    merit, findings = settle("merit", by_merit, simulated)
    shares = {MERIT: merit, STANDING: settle("standing", by_standing, simulated)[0]}
    if simulated.again is not None:
        shares |= rival_shares(simulated.network, simulated.trained, training, holdouts)
        shares[AGAIN] = normalised(simulated.again)
    return Paid(table, case.name, shares | {SHAPLEY: normalised(simulated.values)}, findings)


def measure(place: int) -> list[Paid]:
    """Simulate training tasks on the data set `TABLES[place]`; return what each payment rule pays the members in each.

    There are eight tasks per scenario. A scenario says how the records are divided among the members, and whether one
    of them cheats.
    """
    table = TABLES[place]
    return [
        pay(table, case, simulate(table, case, index + 8 * ((place + number) % 2)))
        for number, case in enumerate((*COMPARED, *FURTHER))
        for index in range(8)
    ]


def comparison(processes: Executor) -> Iterator[str]:
    """Simulate all tasks in parallel, and return the Markdown tables that compare payments with Shapley values."""
    return tables([paid for tasks in processes.map(measure, range(len(TABLES))) for paid in tasks])


def tables(tasks: Sequence[Paid]) -> Iterator[str]:
    """Yield Markdown tables that compare simulated tasks' payments with Shapley values, each after a caption."""
    by_case = {case.name: [paid for paid in tasks if paid.case == case.name] for case in (*COMPARED, *FURTHER)}
    compared = {case.name: by_case[case.name] for case in COMPARED}
    compared["all"] = [paid for paid in tasks if paid.case in compared]
    honest = {case.name: by_case[case.name] for case in (*COMPARED, *FURTHER) if not _has_faulty_member(case)}
    faulty = {name: some for name, some in by_case.items() if name not in honest}
    faulty |= {
        f"shuffled: {table.name}": [paid for paid in faulty["shuffled"] if paid.table == table] for table in TABLES
    }
    yield from markdown_table_lines(
        f"Percent of the reward budget that must change hands to reach the Shapley shares, in {len(compared['all'])} "
        "tasks, and Spearman's rank correlation with them:",
        ("rule", *compared, "rank"),
        (_shapley_distance_row(rule, compared) for rule in compared["all"][0].shares if rule != SHAPLEY),
    )
    yield from markdown_table_lines(
        "If all members are honest: what the least paid one gets in nine of ten tasks, and in what share of the tasks "
        "the product reports something about any member:",
        ("case", *_RULES, *_REPORTS),
        (
            (name, *_payment_summary_cells(some, np.min, _tenth_percentile), *_finding_rate_cells(some, members=None))
            for name, some in honest.items()
        ),
    )
    yield from markdown_table_lines(
        "If one member is careless or cheats: its mean payment, and in what share of the tasks the product reports it:",
        ("case", *_RULES, *_REPORTS),
        (
            (name, *_payment_summary_cells(some, _first_members_share, fmean), *_finding_rate_cells(some, members=1))
            for name, some in faulty.items()
        ),
    )


def misplaced(shares: np.ndarray, target: np.ndarray) -> float:
    """Return the total variation distance, in percent, between two divisions of the reward budget among members."""
    return float(50 * abs(shares - target).sum())


_RULES = (MERIT, STANDING, SHAPLEY)
_REPORTS = (*KINDS, "named at all", "members not told apart")


def _has_faulty_member(case: Case) -> bool:
    """Return whether a scenario's first member forges its updates or has shuffled labels."""
    return case.send is not None or case.division == "shuffled"


def markdown_table_lines(caption: str, headings: Sequence[str], rows: Iterable[Sequence[str]]) -> Iterator[str]:
    """Yield the lines of a caption and a Markdown table, with all columns but the first aligned on the right."""
    yield from (caption, "", *markdown_table(headings, rows).split("\n"), "")


def _shapley_distance_row(rule: str, by_case: Mapping[str, Sequence[Paid]]) -> tuple[str, ...]:
    """Return the table row that shows how closely one payment rule matches the members' Shapley values.

    It has the rule's name; for each scenario, the mean percentage of the reward budget that goes to other members than
    Shapley values would pay; and the mean Spearman correlation between payments and Shapley values.
    """
    means = (fmean(misplaced(paid.shares[rule], paid.shares[SHAPLEY]) for paid in some) for some in by_case.values())
    rank = fmean(_rank_correlation(paid.shares[rule], paid.shares[SHAPLEY]) for paid in by_case["all"])
    return rule, *(f"{mean:.1f}" for mean in means), f"{rank:.2f}"


def _rank_correlation(first: np.ndarray, second: np.ndarray) -> float:
    """Return Spearman's rank correlation of two arrays; 0 if all values in either array are equal."""
    ranks = [rankdata(shares.round(9)) for shares in (first, second)]
    return float(np.corrcoef(ranks)[0, 1]) if all(np.ptp(each) for each in ranks) else 0.0


def _payment_summary_cells(
    tasks: Sequence[Paid], member: Callable[[np.ndarray], float], summary: Callable[[list[float]], float]
) -> Iterator[str]:
    """Yield one table cell per payment rule, with a statistic of what one member is paid in the simulated tasks.

    `member` picks that member's share from all shares of a task, and `summary` computes the statistic, such as the
    mean. Payments are scaled so that 1 is an equal share.
    """
    for rule in _RULES:
        yield f"{summary([member(paid.shares[rule]) * len(paid.shares[rule]) for paid in tasks]):.2f}"


def _first_members_share(shares: np.ndarray) -> float:
    """Return the first member's share of the reward budget."""
    return float(shares[0])


def _tenth_percentile(values: list[float]) -> float:
    """Return the 10th percentile of the values."""
    return float(np.quantile(values, 0.1))


def _finding_rate_cells(tasks: Sequence[Paid], members: int | None) -> Iterator[str]:
    """Yield a table cell for each of `_REPORTS`, with the percentage of simulated tasks in which it is given.

    For reports about a member, only the first `members` members count, or all if that is None.
    """
    names = task_of("merit", 6, 1).trainers[:members]
    idle = [[rounds for name, rounds in paid.findings.idle.items() if name in names] for paid in tasks]
    for kind in KINDS.values():
        yield f"{fmean(any(getattr(rounds, kind) for rounds in some) for some in idle):.0%}"
    yield f"{fmean(any(name in paid.findings.reasons for name in names) for paid in tasks):.0%}"
    yield f"{fmean(paid.findings.indistinct is not None for paid in tasks):.0%}"
