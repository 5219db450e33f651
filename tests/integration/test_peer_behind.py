"""A running job says that its peer is behind the orderer, and continues when the peer has caught up."""

import threading
from concurrent.futures import ThreadPoolExecutor

from devnet_tasks import three_organisations
from waiting import wait_for

from fabric_fl.jobs.watchers.own_problems import peer_lag


def test_a_job_says_that_its_peer_is_behind_and_then_continues(monkeypatch):
    monkeypatch.setattr(peer_lag, "_LOOK_S", 0.5)
    notices = []
    stop = threading.Event()

    def warnings():
        return [notice for notice in notices if notice.code == "FL-WARN-PEER-BEHIND"]

    with (
        three_organisations() as tasks,
        tasks.participant("Org2MSP", on_wait=notices.append) as me,
        ThreadPoolExecutor(1) as pool,
    ):
        task = tasks.create("behind")
        tasks.network.fault("lag", msp_id="Org2MSP")
        tasks.ledgers["Org1MSP"].update_profile(description="A block that one peer lacks")
        job = pool.submit(me.run, task, stop=stop)
        try:
            wait_for(warnings, 60)
            tasks.network.fault("clear")
            with tasks.running(task, "Org1MSP", "Org3MSP"):
                model = job.result(120)
        finally:
            stop.set()

    assert warnings()[0].startswith("your peer is behind: it has ")
    assert model.number == 1
