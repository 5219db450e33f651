"""A pilot of three on devnet as its files describe it: nothing runs, and the ledger is in memory."""

from __future__ import annotations

import dataclasses
import json
from pathlib import Path

import pytest

from fabric_fl.ledger import FLLedger
from fabric_fl.network import Consortium, lifecycle
from fabric_fl.network.directory import Home
from fabric_fl.network.membership.members import Members
from fabric_fl.network.plan import NetworkPlan, save
from hlf.devnet.identity import Organization


class Pilot:
    """The folders of a network.

    Args:
        folder: Where they lie.
        monkeypatch: Has `network up` write down what it is asked for, and start nothing.
    """

    def __init__(self, folder: Path, monkeypatch: pytest.MonkeyPatch) -> None:
        self.home = Home.at(folder / ".network")
        self.home.root.mkdir(parents=True)
        self.plan = NetworkPlan("devnet", Consortium.default(3))
        save(self.home, self.plan, self.plan)
        monkeypatch.setattr(lifecycle, "up", self._up)

    def _up(self, consortium: Consortium, **_: object) -> None:
        self.plan = dataclasses.replace(self.plan, consortium=consortium)
        save(self.home, self.plan, self.plan)

    def members(self, organization: Organization, ledger: FLLedger) -> Members:
        """Return what an organisation does about who belongs to the network."""
        folder = self.home.organisation(organization.name)
        organization.write_msp(folder / "admin" / "msp", organization.admin)
        named = {organization.msp_id: {"mspid": organization.msp_id, "peers": []}}
        profile = {"client": {"organization": organization.msp_id}, "organizations": named}
        (folder / "connection.json").write_text(json.dumps(profile))
        return Members(folder, ledger)
