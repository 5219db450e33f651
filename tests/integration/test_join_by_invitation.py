"""A fourth organisation joins a network of three with one invitation file, and trains while an older task runs."""

from __future__ import annotations

import json
import subprocess
import sys
from pathlib import Path

from task_processes import finish, running_network
from waiting import wait_for

from fabric_fl.network.consortium import Consortium
from fabric_fl.network.membership.invitation import Request

LONG = {"rounds": 5000, "horizon_rounds": 5000}
"""The older task ends when its sponsor ends it."""


def test_a_fourth_hospital_joins_a_pilot_by_one_file_and_trains(tmp_path: Path) -> None:
    pilot, guest = tmp_path / "pilot", tmp_path / "guest"
    pilot.mkdir()
    guest.mkdir()

    def run(folder: Path, *words: str) -> str:
        command = [Path(sys.executable).with_name("fabric-fl"), *words]
        done = subprocess.run(command, cwd=folder, capture_output=True, text=True, check=False, timeout=170)
        assert done.returncode == 0, done.stderr
        return done.stdout

    with running_network(pilot / ".network", Consortium.default(3).on_free_ports(), "devnet") as network:
        network.create_task("older", **LONG)
        older = [network.start(index, "older", trains_s=3) for index in range(3)]
        ledger = network.ledgers["Org1MSP"]
        wait_for(lambda: ledger.latest_model("older").j >= 1, 120, 0.5)

        run(pilot, "invite", "St. Lukas", "--profile", ".network/org1")
        run(guest, "join", str(pilot / "invitation.fl"), "--no-wait")
        words = " ".join(Request.from_text((guest / "request.fl").read_bytes()).words)
        agree = ("consortium", "agree", "--words", words, "--profile")
        run(pilot, *agree, ".network/org1", "--no-wait", str(guest / "request.fl"))
        run(pilot, *agree, ".network/org2", "St. Lukas")
        joined = json.loads(run(guest, "join", str(pilot / "invitation.fl"), "--format", "json").splitlines()[-1])

        assert ledger.consortium().organisations == ("Org1MSP", "Org2MSP", "Org3MSP", "StLukasMSP")
        before = ledger.latest_model("older").j
        network.folders.append(Path(joined["profile"]))
        everybody = ("Org1MSP", "Org2MSP", "Org3MSP", "StLukasMSP")
        network.create_task("together", trainers=everybody, k=4, min_updates=4, rounds=1)
        assert len(finish([network.start(index, "together") for index in range(4)], 170)) == 1
        assert ledger.model("together", 1).included == everybody
        wait_for(lambda: ledger.latest_model("older").j > before or network.ended(older), 120, 0.5)
        assert not network.ended(older)
        ledger.cancel_task("older")
        assert len(finish(older, 170)) == 1
