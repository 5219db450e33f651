"""A linked analysis from task file to result, with honest, killed, absent and dishonest parties."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator
from pathlib import Path

import numpy as np
import pytest
from crossed_task import NAMES, TASK, Four, common, joined
from waiting import wait_for

from fabric_fl import CommittedModel
from fabric_fl.aggregation import AggregationWorker
from fabric_fl.analyses.jobs import linked_role
from fabric_fl.analyses.linked.party import SUMS
from fabric_fl.analyses.report import Report
from fabric_fl.analyses.text.headline import analysis_in, headline
from fabric_fl.audit import replay_task
from fabric_fl.blobs import BlobReader
from fabric_fl.errors import FabricFLError
from fabric_fl.jobs.context import JobContext
from fabric_fl.learning import TrainingTask
from fabric_fl.learning.registry import part_of
from fabric_fl.ledger import FLLedger, LedgerRefused
from fabric_fl.models import CommittedModels
from fabric_fl.web.charts.analysis_charts import pictures
from fabric_fl.web.paper import paper_of


@pytest.fixture(scope="module")
def worker() -> Iterator[AggregationWorker]:
    with AggregationWorker() as started:
        yield started


def table(model: CommittedModel) -> Report:
    report: Report = part_of(model.task.model.kind, "results")(TrainingTask.from_spec(model.task), model.weights)
    return report


def test_linked_regression_matches_the_fit_on_the_joined_records(worker: AggregationWorker, tmp_path: Path) -> None:
    four = Four(tmp_path, worker)
    models = four.run()

    assert len({model.digest for model in models}) == 1
    report = table(models[0])
    known = common(1100)
    title = f"default: {len(known):,} people that 3 organisations know, {four.columns['default'][known].sum()} yes"
    assert report.title == title
    for record, value, error in zip(report.records, *joined(four.columns, 1100), strict=True):
        assert abs(record["coefficient"] - value) < 0.001 * error
        assert record["standard_error"] == pytest.approx(error, rel=0.0005)
    assert [record["from"] for record in report.records[1:]] == ["Bank"] * 2 + ["Insurer"] * 3 + ["Telecom"] * 2
    assert report.lines[0][0] == "income: 1,500 to 3,000 EUR, against below 1,500 EUR"
    analysis = analysis_in(models[0].task)
    drawn = pictures(analysis, report, headline(models[0].task, report))  # as the task's page has them
    assert drawn.main == "forest"
    assert sum(len(rows) for _, rows in drawn.forest.groups) == len(report.records) - 1
    reader, ledger = BlobReader(four.stores["Org4MSP"], four.stores), four.ledgers["Org4MSP"]
    paper = paper_of(ledger, TASK, lambda task: CommittedModels(ledger, reader, task))
    unmatched = "56 of 1,072 at Bank, 56 of 1,072 at Insurer and 56 of 1,072 at Telecom"  # Each table lacks 28 others.
    assert f"Other complete records were excluded: {unmatched}." in " ".join(paper.limits)
    left = [path for store in tmp_path.glob("*/store") for path in store.rglob("*") if path.is_file()]
    assert max(path.stat().st_size for path in left) < 20_000  # messages are gone
    replayed = replay_task(
        four.ledgers["Org4MSP"], BlobReader(four.stores["Org4MSP"], four.stores), TASK, tmp_path / "replay"
    )
    assert replayed.identical
    assert not any(round_.remarks for round_ in replayed.rounds)


class KilledError(BaseException):
    """Simulates a process that is killed."""


def leaving_once_joined(step: str) -> None:
    if step == "joined":
        raise KilledError


def test_party_killed_after_each_exchange_resumes_and_reaches_the_same_result(
    worker: AggregationWorker, tmp_path: Path
) -> None:
    undisturbed = Four(tmp_path / "a", worker).run()[0]
    four = Four(tmp_path / "b", worker)
    ledger, killed = four.ledgers["Org2MSP"], set[int]()
    post = ledger.post_exchange

    def posting(task: str, number: int, exchange: int, digests: object, sizes: object) -> object:
        post(task, number, exchange, digests, sizes)  # type: ignore[arg-type]
        killed.add(exchange)
        raise KilledError  # before anybody can read the messages

    ledger.post_exchange = posting  # type: ignore[method-assign, assignment]
    others = four.start("Org1MSP", "Org3MSP", "Org4MSP")
    while not isinstance(four.ended.get("Org2MSP"), CommittedModel):
        (again,) = four.start("Org2MSP")
        again.join(timeout=100)
        assert isinstance(four.ended["Org2MSP"], CommittedModel | KilledError), four.ended["Org2MSP"]
    four.finish(others)

    assert killed == set(range(1, max(killed) + 1))
    assert len(killed) > 15
    ended = four.ended["Org2MSP"]
    assert isinstance(ended, CommittedModel)
    for record, other in zip(table(ended).records, table(undisturbed).records, strict=True):  # keys round otherwise
        assert abs(record["coefficient"] - other["coefficient"]) < 0.0001 * other["standard_error"]


def lying(four: Four, who: str, rounds: set[int]) -> None:
    """Make one member post a wrong digest for one message in the exchange of the sums."""
    ledger = four.ledgers[who]
    post = ledger.post_exchange

    def posting(task: str, number: int, exchange: int, digests: dict[str, str], sizes: object) -> object:
        if number in rounds and exchange == 6:
            name = min(digests)
            digests = {**digests, name: "0" * 64}
        return post(task, number, exchange, digests, sizes)  # type: ignore[arg-type]

    ledger.post_exchange = posting  # type: ignore[method-assign, assignment]


def test_forged_message_aborts_the_round_names_both_authors_and_the_next_round_commits(
    worker: AggregationWorker, tmp_path: Path
) -> None:
    four = Four(tmp_path, worker)
    lying(four, "Org3MSP", {1})
    models = four.run()

    assert len({model.digest for model in models}) == 1
    for msp_id in NAMES:
        (told,) = [text for text in four.told[msp_id] if "have computed sums." in text]
        assert "Telecom (Org3MSP)" in told
    statuses = [round_.status for round_ in four.ledgers["Org1MSP"].rounds(TASK)]
    assert statuses == ["aborted", "committed"]
    replayed = replay_task(
        four.ledgers["Org1MSP"], BlobReader(four.stores["Org1MSP"], four.stores), TASK, tmp_path / "replay"
    )
    (aborted,) = replayed.uncommitted
    named = {finding.organisation for finding in aborted.dissents}
    assert {finding.what for finding in aborted.dissents} == {"exchange"}
    assert len(named) == 2
    assert "Org3MSP" in named
    assert replayed.identical


def test_task_is_cancelled_after_two_rounds_with_forged_messages(worker: AggregationWorker, tmp_path: Path) -> None:
    four = Four(tmp_path, worker)
    lying(four, "Org1MSP", {1, 2, 3})
    with pytest.raises(FabricFLError, match="messages differed") as caught:
        four.run()

    assert caught.value.code == "FL-EXCHANGE-DIFFERS"
    assert all(isinstance(ended, FabricFLError) for ended in four.ended.values())
    status = four.ledgers["Org1MSP"].status(TASK)
    assert (status.state, status.round.number) == ("cancelled", 2)


def test_absent_party_is_waited_for_and_named(worker: AggregationWorker, tmp_path: Path) -> None:
    four = Four(tmp_path, worker)

    def leaving(step: str) -> None:
        if "people in common" in step:
            raise KilledError

    others = four.start("Org1MSP", "Org2MSP", "Org3MSP")
    (first,) = four.start("Org4MSP", on_step=leaving)
    first.join(timeout=100)
    wait_for(lambda: any("waits for University (Org4MSP) to continue" in text for text in four.told["Org1MSP"]), 60)
    assert [round_.status for round_ in four.ledgers["Org1MSP"].rounds(TASK)] == ["open"]  # patience was over long ago
    (back,) = four.start("Org4MSP")
    four.finish([*others, back])

    assert all(isinstance(ended, CommittedModel) for ended in four.ended.values()), four.ended


def test_too_few_people_in_common_end_the_task_before_any_column_is_sent(
    worker: AggregationWorker, tmp_path: Path
) -> None:
    four = Four(tmp_path, worker, count=1000)
    for ledger in four.ledgers.values():
        end_when(ledger, lambda: have_looked(four, NAMES))
    with pytest.raises(FabricFLError, match="925 people in common") as caught:
        four.run()

    assert caught.value.code == "FL-CROSS-FEW"
    assert {getattr(ended, "code", None) for ended in four.ended.values()} == {"FL-CROSS-FEW"}
    assert four.ledgers["Org1MSP"].exchange(TASK, 1, 4).records == ()


def test_slow_party_still_learns_why_the_others_ended_the_task(
    worker: AggregationWorker, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    four = Four(tmp_path, worker, count=1000)
    slow = four.ledgers["Org4MSP"]
    read, forget = slow.exchange, linked_role.forget_messages

    def read_late(task: str, number: int, exchange: int) -> object:
        answer = read(task, number, exchange)
        if exchange == 3 and not answer.missing and not slow.status(TASK).finished:
            wait_for(lambda: slow.status(TASK).finished, 60)
            raise LedgerRefused("FL-TEST", "it was away for a moment")
        return answer

    def forget_later(part: JobContext, rounds: int) -> None:
        wait_for(lambda: "Org4MSP" in four.ended or part.msp_id == "Org4MSP", 60)
        forget(part, rounds)

    monkeypatch.setattr(slow, "exchange", read_late)
    monkeypatch.setattr(linked_role, "forget_messages", forget_later)
    monkeypatch.setattr(linked_role, "_READ_S", 0)
    with pytest.raises(FabricFLError, match="925 people in common"):
        four.run()

    assert {getattr(ended, "code", None) for ended in four.ended.values()} == {"FL-CROSS-FEW"}


def test_a_column_that_singles_people_out_among_those_in_common_ends_the_task(
    worker: AggregationWorker, tmp_path: Path
) -> None:
    claims = np.isin(np.arange(1100) % 40, (0, 2))  # whom other tables lack
    claims[[3, 4]] = True
    four = Four(tmp_path, worker, claims=claims)
    others = NAMES.keys() - {"Org2MSP"}

    def all_have_looked() -> bool:
        waiting = {record.organisation for record in four.ledgers["Org2MSP"].exchange(TASK, 1, SUMS).records}
        return "Org2MSP" in waiting and have_looked(four, others)

    for msp_id in others:
        end_when(four.ledgers[msp_id], all_have_looked)
    with pytest.raises(FabricFLError, match=r"people out|columns"):
        four.run()

    assert {getattr(ended, "code", None) for ended in four.ended.values()} == {"FL-CROSS-GROUPS"}
    assert "Org2MSP" in str(four.ended["Org1MSP"])
    assert "your organisation's yes-no columns" in str(four.ended["Org2MSP"])


def have_looked(four: Four, members: Iterable[str]) -> bool:
    """Return whether these have all said why they cannot go on."""
    return all("cannot continue" in "".join(four.told[msp_id]) for msp_id in members)


def end_when(ledger: FLLedger, ready: Callable[[], bool]) -> None:
    """Let an organisation ask for a task's end only when all are ready: who is slower would not read why it ends."""
    cancel = ledger.cancel_task

    def cancel_then(task: str) -> object:
        wait_for(ready, 60)
        return cancel(task)

    ledger.cancel_task = cancel_then  # type: ignore[method-assign, assignment]


def test_a_party_with_more_records_than_the_task_allows_does_not_join(
    worker: AggregationWorker, tmp_path: Path
) -> None:
    four = Four(tmp_path, worker)
    with (tmp_path / "Insurer.csv").open("a") as file:  # It has 1,072 records.
        file.writelines(f"{9000 + row},New{row},01.01.1990,30,yes\n" for row in range(29))
    four.finish(four.start("Org2MSP", on_step=lambda _: four.stop.set()))

    assert "the table has 1,101 records, but the task allows Org2MSP at most 1,100" in str(four.ended["Org2MSP"])
    assert four.steps["Org2MSP"] == []


def adding_a_message(four: Four, who: str, *, is_killed: bool) -> None:
    """Make one member post a message that the protocol does not have."""
    ledger = four.ledgers[who]
    post = ledger.post_exchange

    def posting(task: str, number: int, exchange: int, digests: dict[str, str], sizes: dict[str, int]) -> object:
        name = f"stray.{linked_role.party_order(ledger.status(task).round).index(who)}"
        posted = post(task, number, exchange, digests | {name: "0" * 64}, sizes | {name: 8})
        if is_killed:
            raise KilledError
        return posted

    ledger.post_exchange = posting  # type: ignore[method-assign, assignment]


def test_no_party_continues_after_a_message_that_the_protocol_does_not_have(
    worker: AggregationWorker, tmp_path: Path
) -> None:
    four = Four(tmp_path, worker)
    adding_a_message(four, "Org2MSP", is_killed=False)
    with pytest.raises(FabricFLError, match="messages differed"):
        four.run()

    notices = "".join(text for texts in four.told.values() for text in texts)
    assert "does not belong in exchange 1: the fault is with Insurer" in notices
    assert four.ledgers["Org1MSP"].exchange(TASK, 1, 2).records == ()


def test_party_that_computes_other_messages_after_a_restart_does_not_send_them(
    worker: AggregationWorker, tmp_path: Path
) -> None:
    four = Four(tmp_path, worker)
    adding_a_message(four, "Org2MSP", is_killed=True)
    for msp_id in NAMES:
        (party,) = four.start(msp_id, on_step=leaving_once_joined)
        party.join(timeout=100)
    (party,) = four.start("Org2MSP")
    party.join(timeout=100)
    four.finish(four.start("Org2MSP"))

    assert "Org2MSP has already sent different messages in exchange 1" in str(four.ended["Org2MSP"])


@pytest.mark.parametrize("change", [("yes", "no"), ("ller5,", "llner5,")], ids=["a value", "a name"])
def test_another_table_after_a_restart_is_refused(
    worker: AggregationWorker, tmp_path: Path, change: tuple[str, str]
) -> None:
    four = Four(tmp_path, worker)
    (first,) = four.start("Org2MSP", on_step=leaving_once_joined)
    first.join(timeout=100)
    file = tmp_path / "Insurer.csv"
    file.write_text(file.read_text().replace(*change, 1))
    others = four.start("Org1MSP", "Org3MSP", "Org4MSP")
    (again,) = four.start("Org2MSP")
    again.join(timeout=100)
    four.ledgers["Org1MSP"].cancel_task(TASK)
    four.finish(others)

    assert getattr(four.ended["Org2MSP"], "code", None) == "FL-DATA-CHANGED"
