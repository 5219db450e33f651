"""The parts of `make chaos` that need neither Fabric nor root: its schedules, its firewall's rules and its oracle."""

import sys
from pathlib import Path

import numpy as np

sys.path.append(str(Path(__file__).parents[1]))

from chaos import firewall, job, oracle
from chaos.schedule import Fault, Schedule, draw_schedule


def faults_of(schedule):
    return [fault for burst in schedule.bursts for fault in burst.faults]


def test_a_seed_always_draws_the_same_schedule():
    assert draw_schedule(7) == draw_schedule(7) != draw_schedule(8)


def test_thirty_seeds_draw_every_fault():
    faults = [fault for seed in range(1, 31) for fault in faults_of(draw_schedule(seed))]

    assert {fault.kind for fault in faults} == {"kill", "freeze", "power cut", "full disk", "partition"}
    assert {fault.what for fault in faults if fault.kind == "partition"} == {"in", "out", "both"}
    assert any(fault.company is None for fault in faults)
    assert any(fault.lasts_s is None for fault in faults)


def test_thirty_seeds_twice_restart_the_peer_of_an_awaited_company_while_another_is_off():
    for seed in (15, 30):
        off, frozen, restarted = faults_of(draw_schedule(seed))

        assert (off.kind, off.lasts_s, frozen.what, restarted.what) == ("power cut", None, "job", "peer")
        assert off.company != frozen.company == restarted.company
        assert restarted.after_s + restarted.lasts_s < frozen.lasts_s


def test_only_one_company_keeps_its_fault_and_none_in_a_masked_task():
    for schedule in map(draw_schedule, range(500)):
        lasting = [fault for fault in faults_of(schedule) if fault.lasts_s is None]

        assert len(lasting) <= (schedule.settings.get("masking") is False)
        assert all(fault.company for fault in lasting)


def test_a_one_way_partition_drops_only_one_companys_connections_to_the_others():
    ports = (7150, 7151, 7153, 7350, 7351, 7353)

    assert firewall.rules_of(2, "out") == [f"meta skgid 5002 tcp dport {port} drop" for port in ports]


def test_the_oracle_weights_updates_by_examples_and_keeps_momentum():
    first, second = (job.records_of(company).mean(axis=0) for company in (1, 2))
    schedule = Schedule("seed-1", {"server": {"momentum": 0.5}}, ())
    start = job.initial_model(schedule.task)["w"].astype(float)
    step = (60 * (first - start) + 100 * (second - start)) / 160 / 2

    models = oracle.expected_models([["Org1MSP", "Org2MSP"], ["Org1MSP"]], schedule)

    np.testing.assert_allclose(list(models), [start + step, (start + step + first) / 2 + step / 2])


def test_a_job_may_fail_only_with_an_explained_error_and_only_at_a_faulty_company():
    logs = {1: "error: full\nresult: 12", 2: "error: other\nresult: 12", 3: "bare error: OSError()\nresult: 12"}

    assert list(oracle.check_jobs(logs, [Fault("full disk", 1), Fault("full disk", 3)])) == [
        "the job of org2 ended with this error: other",
        "the job of org3 ended with this bare error: OSError()",
    ]
