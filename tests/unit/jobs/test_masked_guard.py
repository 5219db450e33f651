"""Whole masked tasks in which a member's update is overlong: the model, the names, repetitions and consent."""

from collections import Counter

import numpy as np
import pytest
from separate_jobs import averaged, change, fit, gone_in, separate_jobs
from waiting import wait_for

import fabric_fl as fl
from fabric_fl.aggregation import decode_masked
from fabric_fl.audit import replay_task
from fabric_fl.reporting.problems import read_problems
from fabric_fl.workspace.actions import continue_task
from fl_chaincode.records import Masking, Reveal

FIRST = np.array([0.3, -0.2, 0.1])
MODEL = fl.weights_of({"w": FIRST})
WEST = "Org4MSP"


@pytest.fixture
def jobs(tmp_path):
    with separate_jobs(tmp_path) as made:
        yield made


def lengthened(factor, rounds=(1,)):
    def odd_fit(model, job):
        return {"w": model["w"] + (factor if job.round in rounds else 1) * change(model["w"], job.data)}

    return {"fit": odd_fit}


def part_of_west(jobs, task, number):
    """Return West's update as it went into a model, from the model and the others' true updates."""
    before = jobs.weights(task, number - 1).astype(float)
    others = sum(change(before, jobs.tables[name]) for name in ("North", "South", "East"))
    return 4 * (jobs.weights(task, number) - before) - others


def assert_shortened(jobs, task, number):
    before = jobs.weights(task, number - 1).astype(float)
    sent, whole = part_of_west(jobs, task, number), change(before, jobs.tables["West"])
    others = [np.linalg.norm(change(before, jobs.tables[name])) for name in ("North", "South", "East")]
    assert sent / np.linalg.norm(sent) == pytest.approx(whole / np.linalg.norm(whole), abs=0.01)
    assert max(others) / 1.5 < np.linalg.norm(sent) < 2 * max(others)


@pytest.mark.parametrize(("number", "fields"), [(1, {}), (2, {}), (2, {"bits": 16})])
def test_an_overlong_update_goes_in_shortened_and_its_member_is_named(jobs, tmp_path, number, fields):
    jobs.create("t", MODEL, rounds=3, **fields)

    assert jobs.run("t", West=lengthened(50, [number])) == {}

    assert_shortened(jobs, "t", number)
    assert jobs.weights("t", 3) == pytest.approx(averaged(jobs.weights("t", 2), jobs.tables), abs=1e-3)
    (problem,) = read_problems(jobs.ledger, "t")
    assert (problem.kind, problem.members, problem.is_current) == ("guard-shortened", (WEST,), False)
    assert {notice.code for notice in jobs.said(f"West was shortened in round {number}")} == {"FL-WARN-GUARD-SHORTENED"}
    assert replay_task(jobs.ledger, jobs.creator._member.reader, "t", tmp_path / "replay").identical


def test_an_honest_task_trains_each_update_once_and_has_the_bits_of_one_without_the_guard(jobs):
    calls = Counter()

    def counted(model, job):
        calls[job.round] += 1
        return fit(model, job)

    for task, guard in (("t", None), ("unguarded", False)):
        jobs.create(task, MODEL, rounds=2, guard=guard)
        assert jobs.run(task, West={"fit": counted}) == {}

    assert calls == {1: 2, 2: 2}
    assert jobs.creator.latest("t").digest == jobs.creator.latest("unguarded").digest
    published = [*jobs.ledger.records(Masking), *jobs.ledger.records(Reveal)]
    assert {(each.task, len(each.magnitudes or ())) for each in published} == {("t", 2), ("unguarded", 0)}


@pytest.mark.parametrize(("factor", "is_shortened"), [(20, False), (10_000, True)])
def test_a_task_from_zeros_shortens_a_diverged_update_and_only_reports_a_long_one(jobs, factor, is_shortened):
    jobs.create("t")

    assert jobs.run("t", West=lengthened(factor)) == {}

    assert [problem.kind for problem in read_problems(jobs.ledger, "t")] == [
        ["overlong", "guard-shortened"][is_shortened]
    ]
    if is_shortened:
        assert_shortened(jobs, "t", 1)
    else:
        assert part_of_west(jobs, "t", 1) == pytest.approx(20 * change(np.zeros(3), jobs.tables["West"]), rel=1e-4)


def unmasked_sum(jobs, tmp_path, number):
    """Return the sum of a round's masked files, as their authors keep them."""
    files = [next(tmp_path.glob(f"Org{at}MSP/private/t/{number:08d}/update.safetensors")) for at in range(1, 5)]
    return np.sum([decode_masked(file.read_bytes()).wide for file in files], axis=0), files


class GoneError(Exception):
    """A job ends after it has submitted its update."""


@pytest.mark.parametrize("is_lost", [False, True])
def test_a_repeated_round_masks_the_same_shortened_values(jobs, tmp_path, is_lost):
    """In the first try, all others raise their rate, and publish larger magnitudes, which must not count."""

    def submit(number, **each):
        jobs.start("t", **each)
        wait_for(lambda: not jobs.is_running())
        assert len(jobs.ledger.updates("t", number)) == 4

    def leave(step, _task, number):
        if step == "submitted" and number > 1:
            raise GoneError

    for me in jobs.members.values():
        me._member.on_step = leave
    jobs.create("t", MODEL, rounds=2)
    submit(2, **dict.fromkeys(jobs.tables, lengthened(2.5, [2])) | {"West": lengthened(50, [2])})
    first, files = unmasked_sum(jobs, tmp_path, 2)
    masked = files[3].read_bytes()
    if is_lost:
        files[3].unlink()
    attempt = jobs.ledger.round("t", 2).attempt
    for me in jobs.members.values():
        me.ledger.vote("t", 2, "abort", attempt)
    jobs.ledger.abort("t", 2)

    submit(3, West=lengthened(50 if is_lost else 1, [2]))

    second, files = unmasked_sum(jobs, tmp_path, 3)
    assert second.tolist() == first.tolist()
    assert decode_masked(files[3].read_bytes()).wide.tolist() != decode_masked(masked).wide.tolist()
    assert len({jobs.ledger.update("t", number, WEST).reveal.magnitudes for number in (2, 3)}) == 1
    assert jobs.run("t") == {}
    assert next(jobs.ledger.stored_models("t", [2])).lengths.shortened.keys() == {WEST}


@pytest.mark.parametrize("number", [1, 2])
@pytest.mark.parametrize(
    ("first_guard", "second_guard", "factor"),
    [(None, False, 50), (None, None, 1), (False, None, 50)],
    ids=["without the guard", "corrected", "with the guard"],
)
def test_a_shortened_member_must_agree_to_another_sum_from_the_same_model(
    jobs, number, first_guard, second_guard, factor
):
    jobs.create("first", MODEL, rounds=number, guard=first_guard)
    assert jobs.run("first", West=lengthened(50, [number])) == {}
    jobs.create("second", MODEL, rounds=number, guard=second_guard)

    ((name, error),) = jobs.run("second", West=lengthened(factor, [number])).items()

    assert (name, error.code) == ("West", "FL-MASK-SHOWN")
    assert f"the guard of {'second' if first_guard is False else 'first'} shortens it" in error.message
    assert not list(jobs.ledger.records(Reveal, {"task": "second", "round": number, "participant": WEST}))
    assert jobs.run("second", West=lengthened(factor, [number]) | {"accept": "revealed-update"}) == {}


def test_nobody_is_asked_about_a_shortened_update_whose_file_has_never_left(jobs):
    jobs.create("t", MODEL, rounds=2)
    jobs.start("t", West=lengthened(50, [2]), East={"fit": gone_in(2)})
    wait_for(lambda: jobs.errors and len(jobs.ledger.status("t").submitted) == 3)
    continue_task(jobs.creator._member, "t", "next")
    jobs.stop()

    assert jobs.run("next") == {}


def test_nobody_is_asked_for_an_exact_repetition_a_continuation_or_another_first_model(jobs):
    others = fl.weights_of({"w": -FIRST})
    for task, model, factor in (("t", MODEL, 50), ("again", MODEL, 50), ("on", {"from": "t"}, 1), ("new", others, 1)):
        jobs.create(task, model, rounds=1)

        assert jobs.run(task, West=lengthened(factor)) == {}
