"""Tasks whose organisations are separate processes, with stores behind lines that are slow and break."""

from bench.line_task import TASK, running
from bench.lines import Line

WEIGHTS = 750_000  # 3 MB


def test_packed_rounds_survive_breaking_lines_and_a_job_that_is_killed_during_a_download():
    lines = [Line(up=2e6, down=2e6, breaks_after=1_000_000) for _ in range(3)]  # No blob passes without a break.
    lines[2].down.rate = 2e5  # until the kill, which therefore comes long before the end
    with running(lines, WEIGHTS, "own stores", rounds=1) as task:
        store = task.folder / "org3" / "blobs"
        task.wait_until(lambda: any(path.stat().st_size for path in store.glob(".*.partial")))
        task.kill(3)
        lines[2].down.rate = 2e6
        task.start(3)
        task.wait_for_jobs()
        assert [(round_.status, len(round_.included)) for round_ in task.ledger.rounds(TASK)] == [("committed", 3)]
    assert all(line.down.breaks for line in lines)
    assert lines[0].down.carried < 0.75 * 2 * 4 * WEIGHTS  # The two updates were packed.


def test_with_buckets_every_blob_reaches_each_validators_bucket_once():
    lines = [Line(up=4e6) for _ in range(3)]
    with running(lines, WEIGHTS, "buckets", rounds=2) as task:
        task.wait_for_jobs()
        expected = []
        for number in (1, 2):
            model = task.ledger.model(TASK, number)
            expected += [model.digest, model.state, *(reveal.digest for _, reveal in task.ledger.updates(TASK, number))]
        for number in (1, 2, 3):
            names = [path.rpartition("/")[2] for path in task.server.written if path.startswith(f"org{number}/")]
            assert sorted(name for name in names if name in expected) == sorted(expected)


def test_a_validator_that_the_others_overtake_computes_the_model_instead_of_downloading_it():
    lines = [Line(), Line(), Line(down=2e5)]
    with running(lines, WEIGHTS, "web servers", rounds=1) as task:
        task.wait_for_model(1)
        lines[2].down.rate = None
        task.wait_for_jobs()
        assert (task.folder / "org3" / "blobs" / task.ledger.model(TASK, 1).state).exists()
    assert lines[2].down.carried < 2.1 * 4 * WEIGHTS  # two updates
