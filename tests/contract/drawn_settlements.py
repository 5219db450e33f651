"""Tasks with drawn masks, scores and mishaps, played on the contract, and the records that settle their rounds."""

from __future__ import annotations

import json
from dataclasses import dataclass
from random import Random
from typing import Any

from contract_scenario import ORG1, TASK, Scenario

from fl_chaincode.canonical import H
from fl_chaincode.hashes import score_commitment
from fl_chaincode.memory import MemoryLedger

RULES = ("merit", "standing", "leave-one-out")
MISHAPS = ("late", "wrong result", "wrong proof", "silent", "no scores", "incomplete", "never opens", "opens too late")


@dataclass(frozen=True)
class Written:
    """A record, and the number of the block that wrote it. Each block has one transaction."""

    block: int
    record: dict[str, Any]


@dataclass(frozen=True)
class SettledRound:
    """A committed round's records, once its task has ended. Attestations and openings are by organisation."""

    round: dict[str, Any]
    model: dict[str, Any]
    attestations: dict[str, Written]
    openings: dict[str, Written]
    settlement: Written


class DrawnTask(Scenario):
    """A consortium of three to ten organisations, which has played one task that a seed draws."""

    def __init__(self, seed: int) -> None:
        self.random = random = Random(seed)
        rule = RULES[seed % len(RULES)]
        groups = random.choice((0, 0, 1, 2, 2, 3)) if rule != "leave-one-out" else 0
        self.organisations = tuple(sorted(f"Org{n}MSP" for n in range(1, random.randint(3 * groups or 3, 10) + 1)))
        self.ledger, self.last, self.losses = MemoryLedger(self.organisations), None, {}
        self.call(ORG1, "consortium:Init")
        for organisation in self.organisations:
            self.add_non_member(organisation, organisation)
        self.scale = random.choice((5, 1000, 10**6, 10**6, 2 * 10**12))
        self.quality = {who: random.choice((-1, 0, 1, 2, 2, 2, 3, 9)) for who in self.organisations}
        self.task = self.create(**self._settings(rule, groups))
        for who in self.task["trainers"] if groups else ():
            self.call(who, "masks:Join", TASK, {"public": H("key", who)[:62] + "00", "num_examples": 100})
        while self.head()["status"] == "running":
            self._play_round(self.head()["round"])

    def settled_rounds(self) -> list[SettledRound]:
        rounds = (each for each in self.read("rounds:List", TASK) if each["status"] == "committed")
        return [
            SettledRound(
                round_,
                self.read("records:Read", f"model/{TASK}/{round_['j']:08}"),
                self._written("attestation", round_["number"]),
                self._written("opening", round_["number"]),
                self._written_under(f"settlement/{TASK}/{round_['number']:08}"),
            )
            for round_ in rounds
        ]

    def _written(self, kind: str, number: int) -> dict[str, Written]:
        keys = {who: f"{kind}/{TASK}/{number:08}/{who}" for who in self.organisations}
        return {who: self._written_under(key) for who, key in keys.items() if self._record(key)}

    def _written_under(self, key: str) -> Written:
        state = self.ledger.state()
        record = json.loads(state.get(key))
        return Written(state.reads[key][0], record)

    def _settings(self, rule: str, groups: int) -> dict[str, Any]:
        random, everybody = self.random, list(self.organisations)
        validators = sorted(random.sample(everybody, random.randint(3, min(7, len(everybody)))))
        scoring = {"rule": rule, "cap_percent": random.choice((100, 130, 200, 1000))}
        if rule != "leave-one-out":
            scoring["checking_percent"] = random.choice((0, 10, 25, 25, 33, 100))
        if rule == "merit" and groups and random.random() < 0.7:
            scoring["exchange"] = 1
        if rule == "merit" and random.random() < 0.6:
            scoring["label_test"] = 1
        if len(everybody) % 2:
            scoring["in_turn"] = 1
        settings = {"trainers": everybody, "validators": validators, "q": len(validators) // 2 + 1, "scoring": scoring}
        settings |= {"rounds": random.randint(2, 5), "budget": random.choice((17, 1000, 7919, 10**9 + 7))}
        if groups:
            return settings | {
                "k": len(everybody),
                "min_updates": len(everybody) // groups,
                "masking": {"groups": groups, "v": 2},
            }
        return settings | {"k": random.randint(3, len(everybody)), "min_updates": 2, "sending": "sealed"}

    def _play_round(self, number: int) -> None:
        random, round_ = self.random, self.round(number)
        validators, q = round_["validators"], round_["q"]
        if random.random() < 0.1:
            self.vote("abort", number, 0, *validators)
            self.call(ORG1, "rounds:Abort", TASK, number)
            return
        units = self._send_updates(round_)
        included = [trainer for unit in units for trainer in unit]
        mishaps = {who: random.choice(MISHAPS) for who in validators if random.random() < 0.4}
        for who in [who for who in mishaps if mishaps[who] in MISHAPS[:4]][len(validators) - q :]:
            del mishaps[who]  # A quorum must attest in time.
        units = [[trainer] for trainer in included] if "exchange" in self.task["scoring"] else units
        openings = {who: self._opening(who, number, units, mishaps.get(who)) for who in validators}
        for who in validators:
            if mishaps.get(who) not in ("late", "silent"):
                self._attest(who, number, included, openings[who], mishaps.get(who))
        self.call(ORG1, "rounds:Commit", TASK, number, self.aggregate(number, included))
        for who in sorted(validators, key=lambda who: mishaps.get(who) == "late"):
            if mishaps.get(who) == "late":
                self._attest(who, number, included, openings[who], "late")
            if mishaps.get(who) not in ("silent", "no scores", "never opens", "opens too late"):
                self.call(who, "scores:Open", TASK, number, openings[who])
        self.vote("settle", number, 1, *validators[:q])
        self.call(ORG1, "rounds:Settle", TASK, number)
        for who in validators:
            if mishaps.get(who) == "opens too late":
                self.call(who, "scores:Open", TASK, number, openings[who])

    def _send_updates(self, round_: dict[str, Any]) -> list[list[str]]:
        """Let the selected trainers send, now and then without one; return the groups or trainers that are summed."""
        number, selected = round_["number"], round_["selected"]
        units = round_.get("groups") or [[trainer] for trainer in selected]
        absent = self.random.choice(selected) if len(units) > 1 and self.random.random() < 0.3 else None
        for who in selected:
            if who != absent:
                update = {"digest": self.opening_of(who, number)["digest"], "size": 1000}
                self.call(
                    who, "updates:Publish", TASK, number, update | ({} if "groups" in round_ else {"num_examples": 100})
                )
        if absent:
            self.vote("close", number, 0, *round_["validators"])
            self.call(ORG1, "rounds:Seal", TASK, number)
        return [unit for unit in units if absent not in unit]

    def _opening(self, who: str, number: int, units: list[list[str]], mishap: str | None) -> dict[str, Any]:
        random = self.random
        fields = ("scores", "new") if self.task["scoring"]["rule"] == "merit" else ("scores",)
        trend, noise = random.choice((0, 0, 0, -3 * self.scale)), self.scale // random.choice((1, 5, 5))
        scored = [unit[0] for unit in units] if len(units) > 1 else []
        opening: dict[str, Any] = {
            field: {unit: trend + self.quality[unit] * self.scale + random.randint(-noise, noise) for unit in scored}
            for field in fields
        }
        if mishap == "incomplete" and scored:
            field = random.choice(fields)
            del opening[field][who if who in scored else random.choice(scored)]
            if field == "new" and random.random() < 0.5:
                del opening["new"]
        records = {"num_examples": random.choice((10, 25, 100, 100, 400))} if random.random() < 0.9 else {}
        if self.quality[who] >= 0 or random.random() < 0.8:
            records["unrelated.labels"] = 10**6 * (self.quality[who] > 1 or random.random() < 0.4)
        return opening | {"nonce": self.score_nonce(who, number), "metrics": {"loss": 1, **records}}

    def _attest(self, who: str, number: int, included: list[str], opening: dict[str, Any], mishap: str | None) -> None:
        claim = self.claim(who, number, included=included, wrong="another sum" if mishap == "wrong result" else "")
        if mishap == "wrong result":  # Its proof is right, so that only the result excludes it.
            claim["proof"] = self.claim(who, number, included=included)["proof"]
        if mishap == "wrong proof":
            claim["proof"] = H("a guess")
        if mishap != "no scores":
            parts = (opening["nonce"], opening["scores"], opening["metrics"], opening.get("new"))
            claim["score_commitment"] = score_commitment(TASK, number, who, *parts)
        self.call(who, "attestations:Submit", TASK, number, claim)
