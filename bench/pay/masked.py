"""Compare the payments of the score exchange with those of a plain task that has the same updates."""

from __future__ import annotations

import hashlib
from collections.abc import Iterator, Mapping, Sequence
from concurrent.futures import Executor
from dataclasses import replace

import numpy as np

from bench.pay import goals
from bench.pay.batches import Case, Scored, Setting, Trained, score_plainly, score_scales, settle, train
from bench.pay.simulation import F
from fabric_fl.aggregation import Layout
from fabric_fl.scoring.exchange.probes import Probes, gradient_from_update, limited_scores
from fabric_fl.scoring.exchange.sketch import Sketcher

SEED, RUNS = 577_215, 4  # The exchange was designed with other seeds.
SETTINGS = (*(setting for column in goals.COLUMNS.values() for setting in column), Setting("digits", 512, 0.1, 2, 6))
MEMBERS = (3, 5, 8)
CASES: Mapping[str, Case] = {
    "equal data": Case(),
    "sizes up to 1:3": Case(),
    "very different labels": Case(skew="labels"),
    "shuffled labels": Case(is_shuffled=True),
    "noise": Case(send=lambda view: view.noise),
}


def exchanged(trained: Trained, *, has_gradient: bool) -> Scored:
    """Return the scores that the exchange gives in one masking group. Its validators publish no numbers of records."""
    by_run = [list(_rounds_of_run(trained, run, has_gradient=has_gradient)) for run in range(len(trained.holdouts))]
    scores = np.rint(1e6 * np.array(by_run)).astype(np.int64).transpose(0, 1, 3, 2, 4)
    units = np.stack([played.units for played in trained.rounds], 1)
    return Scored(units, {"merit": scores}, np.ones(units.shape[::2], int))


def _rounds_of_run(trained: Trained, run: int, *, has_gradient: bool) -> Iterator[np.ndarray]:
    """Yield each round's scores, `[validator, kind of score, update]`."""
    network, holdouts, rounds = trained.network, trained.holdouts[run], trained.rounds
    scales, earlier = score_scales(network, rounds[0].model[run], holdouts), list[np.ndarray]()
    for played in rounds:
        model, shares = played.model[run], played.shares[run]
        integers = np.rint(-(2.0**F) * shares[:, None] * played.rows[run]).astype(np.int64)
        sketcher = Sketcher(hashlib.sha256(integers).digest(), Layout(("000:all",), (model.shape,)))
        sketches = np.array([sketcher.of_integers([(0, 0, each)]) for each in integers], np.float64)
        known, total = [sketcher.of_floats([each]) for each in (model, *earlier)], sketches.sum(axis=0)
        change, scores = shares @ played.rows[run], []
        for own, (x, y), scale in zip(sketches, holdouts, scales, strict=True):
            if has_gradient:
                slope = network.gradient(model + change / 2, x, y, np.full(len(y), 1 / len(y), np.float32))
                gradient = sketcher.of_floats([slope])
            else:
                fall = float(network.loss(model, x, y) - network.loss(model + change, x, y))
                gradient = gradient_from_update(own, total * 2.0**-F, fall)
            probes = Probes.of(gradient, known, [own, total])
            products = np.array(probes.scales)[:, None] * (probes.integers @ sketches.T)
            scores.append(scale * limited_scores(products * 2.0**-F / shares))
        yield np.array(scores)
        earlier = [integers.sum(axis=0)]


def payments(setting: Setting, name: str, members: int, seed: int = SEED, runs: int = RUNS) -> np.ndarray:
    """Return the pay in a plain task, with gradients and without, `[way, run, member]`, where 1 is an equal share."""
    sizes = tuple(1 + member % 3 if name.startswith("sizes") else 1 for member in range(members))
    case = replace(CASES[name], sizes=sizes)
    trained = train(setting, case, seed, runs)
    ways = (score_plainly(trained), *(exchanged(trained, has_gradient=each) for each in (True, False)))
    return np.array([settle("merit", case, scored).pay for scored in ways])


def comparison(processes: Executor) -> Iterator[str]:
    """Yield a Markdown table of the bad member's pay, and of how far the honest members' pay is from the plain one."""
    jobs = {
        (name, members): [processes.submit(payments, setting, name, members) for setting in SETTINGS]
        for name in CASES
        for members in MEMBERS
    }
    yield "Means in equal shares, and in brackets the worst setting's: by how much an honest member's pay for training"
    yield "differs from that in the plain task, and what the bad member earns."
    yield ""
    yield "| case | members | differs, with gradients | without | bad member, plain | with gradients | without |"
    yield f"|---|{'--:|' * 6}"
    for (name, members), running in jobs.items():
        pay = np.array([job.result() for job in running])
        has_bad_member = CASES[name].is_shuffled or CASES[name].send is not None
        honest = pay[..., has_bad_member:]
        cells = [_cell(np.abs(honest[:, way] - honest[:, 0]).mean(axis=(1, 2))) for way in (1, 2)]
        cells += [_cell(pay[:, way, :, 0].mean(axis=1)) if has_bad_member else "" for way in range(3)]
        yield f"| {name} | {members} | {' | '.join(cells)} |"
    yield ""


def _cell(by_setting: Sequence[float]) -> str:
    return f"{np.mean(by_setting):.2f} ({max(by_setting):.2f})"
