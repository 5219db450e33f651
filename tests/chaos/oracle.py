"""Check a history's outcome. The models are computed from the records, with none of the product's arithmetic."""

from __future__ import annotations

from collections.abc import Iterator, Mapping, Sequence

import numpy as np

from chaos import job
from chaos.companies import Companies, msp_id_of
from chaos.schedule import COMPANIES, Fault, Schedule
from fabric_fl.audit import verify

_TOLERANCE = 1e-4  # Updates are rounded, and more so with masks.


def balances(companies: Companies) -> dict[str, int]:
    return companies.call(1, lambda ledger: {each: ledger.balance(each) for each in map(msp_id_of, COMPANIES)})


def expected_models(included: Sequence[Sequence[str]], schedule: Schedule) -> Iterator[np.ndarray]:
    """Yield each model of a task, given the MSP IDs of the companies whose updates it includes."""
    records = {msp_id_of(company): job.records_of(company) for company in COMPANIES}
    momentum = schedule.settings.get("server", {}).get("momentum", 0)
    weights = job.initial_model(schedule.task)["w"].astype(float)
    step = np.zeros_like(weights)
    for members in included:
        # The mean of the companies' means, weighted by their examples, is that of their pooled records.
        pooled = np.concatenate([records[member] for member in members])
        step = momentum * step + (pooled.mean(axis=0) - weights) / 2
        weights = weights + step
        yield weights


def check_jobs(logs: Mapping[int, str], faults: Sequence[Fault]) -> Iterator[str]:
    """Yield each bare exception in the jobs' logs, and each error of a company that had no fault."""
    for company, log in logs.items():
        was_healthy = all(fault.company not in (company, None) for fault in faults)
        words = (job.BARE_ERROR, job.ERROR) if was_healthy else (job.BARE_ERROR,)
        for line in dict.fromkeys(line for line in log.splitlines() if line.startswith(words)):
            yield f"the job of org{company} ended with this {line}"


def check_task(
    companies: Companies, schedule: Schedule, logs: Mapping[int, str], before: Mapping[str, int]
) -> Iterator[str]:
    """Yield what is wrong with a task whose jobs have returned, given their logs and the earlier balances."""
    task = schedule.task
    with companies.member(2) as me:
        head = me.ledger.head(task)
        if (head.status, head.j) != ("finished", schedule.settings["rounds"]):
            yield f"the task is {head.status}, with {head.j} models"
        for company, log in logs.items():
            if {line for line in log.splitlines() if line.startswith(job.RESULT)} != {f"{job.RESULT} {head.model}"}:
                yield f"the job of org{company} has not returned the last model's digest"

        models = [me.ledger.model(task, number) for number in range(1, head.j + 1)]
        expected = expected_models([model.included for model in models], schedule)
        for model, weights in zip(models, expected, strict=True):
            (committed,) = me.model(task, model.j).tensors.values()
            if not np.allclose(committed, weights, rtol=0, atol=_TOLERANCE):
                yield f"model {model.j} is {committed}, but the mean by hand is {weights}"

        due = dict(before)
        for model in models:
            if (settlement := me.ledger.find_settlement(task, model.round)) is None:
                yield f"round {model.round} is not settled"
                continue
            if schedule.settings["budget"] and not any(settlement.payments.values()):
                yield f"round {model.round} has paid nobody"
            for member, tokens in settlement.payments.items():
                due[member] += tokens
                due[msp_id_of(1)] -= tokens
        if (after := balances(companies)) != due:  # The sum is the earlier one only if no token is locked.
            yield f"the balances are {after}, but the payments give {due}"

        export = companies.home.root / "audit.tar"
        export.unlink(missing_ok=True)
        me.export_audit(task, export)
    if not (verdict := verify(export)).holds:
        yield f"the audit fails: {verdict}"
