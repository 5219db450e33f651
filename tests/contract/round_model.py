"""The reference model's tasks and rounds. ledger_model.py names the other parts of the model.

What stands for an attestation here is what was summed (`included`, and a word for a wrong sum), whose updates are
called invalid, and which can be served; hashes are looked at only to know who is selected.
"""

from __future__ import annotations

from collections import Counter
from typing import TYPE_CHECKING, Any

from member_model import require
from pay_model import result_of

from fl_chaincode.canonical import H

if TYPE_CHECKING:
    from ledger_model import Model

EXAMPLES = 10  # that every update of the walk says it was trained on
INVALID, DISTANT = "FL-BLOB-BOUND", "FL-RULE-DISTANCE"  # why updates are left out: their fault, or the rule's choice


def model_digest(base: str, included: tuple[str, ...], wrong: str) -> str:
    """The digest that organisations of the walk give the model which they get."""
    return H("a model", base, *included, wrong)


def majority(electorate: dict[str, Any]) -> bool:
    return len(electorate["validators"]) < 2 * electorate["q"] <= 2 * len(electorate["validators"])


class Rounds:
    """Tasks, each with its rounds in the order of their numbers."""

    def __init__(self) -> None:
        self.tasks: dict[str, dict[str, Any]] = {}
        self.series: dict[str, dict[str, Any]] = {}  # by the first study: the newest one, and everybody's highest table

    def tasks_create(self: Model, who: str, spec: dict[str, Any], payment: dict[str, list[str]]) -> None:
        require(self.active(who) and majority(spec))
        if spec["id"] in self.tasks:
            task = self.tasks[spec["id"]]
            require(task["spec"] == spec and task["sponsor"] == who)
            return
        inputs = payment.get("inputs", [])
        require(set(spec["validators"]) <= self.members)
        require(all(self.active(organisation) for organisation in (*spec["trainers"], *spec["validators"])))
        if spec["purpose"]:
            require(all(self.covering(trainer, spec["purpose"], 1) for trainer in spec["trainers"]))
        if spec.get("masking"):
            count, scored = len(spec["trainers"]), spec["scoring"]["rule"] == "leave-one-out"
            require(count >= 3 and spec["k"] == spec["min_updates"] == count and not scored)
        if spec.get("crossing"):
            require(len(spec["trainers"]) == 4 and set(spec["validators"]) <= set(spec["trainers"]))
        if spec.get("series"):
            require(spec["max_examples"] == 1 and not spec.get("crossing") and spec["series"] in self.tasks)
            first = self.tasks[spec["series"]]
            require(self.is_study(first) and first["spec"]["purpose"] == spec["purpose"])
            require(first["rounds"][0]["selected"])
            before = self.series.get(spec["series"], {"tables": first["joined"]})["tables"]
            require(len(set(before) & set(spec["trainers"])) >= 3)
        if spec.get("privacy"):
            require(all(self.covers(trainer, spec, spec["rounds"]) for trainer in spec["trainers"]))
        self.check_funds(who, inputs, spec["budget"])
        self.take_out(who, inputs, spec["budget"])
        task = {"spec": spec, "sponsor": who, "escrow": spec["budget"], "status": "running", "cancel": set()}
        task |= {"votes": {}, "elections": {}, "judged": 0, "best_j": None, "stopped": None}
        task |= {"joined": set(), "standings": {}, "keys": {}, "rehearsed": {}, "digests": {}, "checked": {}}
        task["declined"], task["consents"] = set(), set()
        self.tasks[spec["id"]] = task | {"j": 0, "base": spec["model"]["initial"], "unsettled": [], "rounds": []}
        self.open_round(self.tasks[spec["id"]], [])
        if self.waits(self.tasks[spec["id"]]):
            self.tasks[spec["id"]]["rounds"][0].update(
                status="waiting", selected=[], declarations={}, turns=None, groups=None
            )
        self.wrote = True

    def waits(self, task: dict[str, Any]) -> bool:
        """Whether a task waits for its trainers: until all have joined, or its sponsor begins without the others."""
        return self.joined(task) and not task["joined"] >= set(task["spec"]["trainers"])

    def is_study(self, task: dict[str, Any]) -> bool:
        """Whether it is one that can be the first of a series."""
        spec = task["spec"]
        return bool(spec.get("masking")) and spec["max_examples"] == 1 and not {"series", "crossing"} & spec.keys()

    def renews(self, task: dict[str, Any]) -> bool:
        """Whether a study of a series may open: three who took part before have a table that is new."""
        first = task["spec"].get("series")
        if not first:
            return True
        before = self.series.get(first) or {"tables": dict.fromkeys(self.tasks[first]["joined"], 1)}
        tables = {who: claim.get("table", 1) for who, claim in task["keys"].items()}
        if sum(table > before["tables"].get(who, 10**9) for who, table in tables.items()) < 3:
            return False
        highest = {who: max(tables.get(who, 0), before["tables"].get(who, 0)) for who in {*tables, *before["tables"]}}
        self.series[first] = {"task": task["spec"]["id"], "tables": highest}
        return True

    def joined(self, task: dict[str, Any]) -> bool:
        return bool(task["spec"].get("start") or task["spec"].get("masking"))

    def masks_join(self: Model, who: str, name: str, key: dict[str, Any], table: int = 1) -> None:
        require(self.active(who) and name in self.tasks)
        task, claim = self.tasks[name], key | ({"table": table} if table > 1 else {})
        spec = task["spec"]
        require(spec.get("masking"))
        if who in task["keys"]:
            before = task["keys"][who]
            if before == claim:
                return
            require({**before, "table": 1} == {**claim, "table": 1} and spec.get("series"))
            require(task["rounds"][0]["status"] == "waiting")
        require(
            task["status"] == "running" and who in spec["trainers"] and claim["num_examples"] <= spec["max_examples"]
        )
        if spec["purpose"]:
            number = self.covering(who, spec["purpose"], 1)
            require(number)
            require(self.declared[who, spec["purpose"]][number - 1]["claim"]["num_examples"] >= claim["num_examples"])
        task["keys"][who] = claim
        self.arrive(task, who)

    def masks_rehearse(self: Model, who: str, name: str, number: int, part: dict[str, Any]) -> None:
        require(self.active(who) and name in self.tasks)
        task = self.tasks[name]
        require(who in task["keys"])
        stored = task["rehearsed"].get((number, who), part)
        require(stored["masked"] == part["masked"])
        if (number, who) not in task["rehearsed"] or ("secrets" in part and "secrets" not in stored):
            task["rehearsed"][number, who] = part
            self.wrote = True
        else:
            require("secrets" not in part or stored == part)

    def validations_submit(self: Model, who: str, name: str, claim: dict[str, Any]) -> None:
        require(self.active(who) and name in self.tasks)
        digests, checked = self.tasks[name]["digests"], self.tasks[name]["checked"]
        if (who, claim["number"]) in checked:
            require(checked[who, claim["number"]] == claim)
            return
        require(digests.get(claim["j"]) == claim["model"])
        require(claim["number"] == 1 or (who, claim["number"] - 1) in checked)
        checked[who, claim["number"]] = claim
        self.wrote = True

    def tasks_join(self: Model, who: str, name: str) -> None:
        require(self.active(who) and name in self.tasks)
        task = self.tasks[name]
        require(task["spec"].get("start") and not task["spec"].get("masking") and who in task["spec"]["trainers"])
        if who in task["joined"]:
            return
        require(task["status"] == "running")
        self.arrive(task, who)

    def tasks_decline(self: Model, who: str, name: str) -> None:
        require(self.active(who) and name in self.tasks)
        task = self.tasks[name]
        if who not in task["declined"]:
            require(who in task["spec"]["trainers"] and task["status"] == "running" and who not in task["joined"])
            task["declined"].add(who)
            self.wrote = True

    def tasks_consent(self: Model, who: str, name: str, scope: str) -> None:
        require(self.active(who) and name in self.tasks)
        task = self.tasks[name]
        require(scope == "task" or who in task["spec"]["trainers"])
        if (who, scope) not in task["consents"]:
            task["consents"].add((who, scope))
            self.wrote = True

    def tasks_columns(self: Model, who: str, name: str, names: int, order: int) -> None:
        require(self.active(who) and name in self.tasks)
        task = self.tasks[name]
        require(who in (*task["spec"]["trainers"], *task["spec"]["validators"]))
        if task.setdefault("columns", {}).get(who) != (names, order):
            task["columns"][who] = names, order
            self.wrote = True

    def arrive(self: Model, task: dict[str, Any], who: str) -> None:
        task["joined"].add(who)
        self.wrote = True
        if task["rounds"][0]["status"] == "waiting" and not self.waits(task) and self.renews(task):
            self.begin(task)

    def begin(self: Model, task: dict[str, Any]) -> None:
        task["rounds"].clear()
        self.open_round(task, [])
        self.wrote = True

    def tasks_start(self: Model, who: str, name: str) -> None:
        require(self.active(who) and name in self.tasks)
        task = self.tasks[name]
        require(who == task["sponsor"])
        if task["rounds"][0]["status"] == "waiting":
            require(not task["spec"].get("masking"))
            able = [trainer for trainer in task["joined"] if self.able(task, trainer, 1)]
            require(len(able) >= task["spec"]["min_updates"])
            self.begin(task)

    def open_round(self: Model, task: dict[str, Any], moved: list[str]) -> None:
        spec, j, base = task["spec"], task["j"] + 1, task["base"]
        number = len(task["rounds"]) + 1
        present = [trainer for trainer in spec["trainers"] if self.able(task, trainer, number)]
        whole = len(present) == len(spec["trainers"])  # the walk's masked tasks have one group
        groups = ([sorted(spec["trainers"])] if whole else []) if spec.get("masking") else None
        present = [] if groups == [] else present
        turns = self.turns(task["rounds"][-1] if task["rounds"] else None)
        often = turns if spec["scoring"]["rule"] == "standing" else {}
        ranked = sorted(present, key=lambda trainer: H("fl/select/v1", spec["id"], j, base, trainer))
        ranked.sort(key=lambda trainer: often.get(trainer, 0))
        order = [trainer for trainer in ranked if trainer not in moved] + [
            trainer for trainer in moved if trainer in present
        ]
        round_: dict[str, Any] = {"number": number, "j": j, "base": base, "selected": order[: spec["k"]]}
        round_["groups"] = groups
        round_["turns"] = turns if spec["scoring"]["rule"] == "standing" else None
        declared = {
            trainer: self.covering(trainer, spec["purpose"], number)
            for trainer in round_["selected"]
            if spec["purpose"]
        }
        validators, q, term = self.elected(task) if task["rounds"] else (spec["validators"], spec["q"], 0)
        round_ |= {
            "validators": validators,
            "q": q,
            "term": term,
            "declarations": declared,
            "missed": [],
            "refused": {},
        }
        round_ |= {"moved": moved, "status": "open", "attempt": 0, "set": None, "included": None}
        round_ |= {"updates": {}, "reveals": set(), "attested": {}, "opened": {}, "committed": None, "paid": None}
        round_["exchanged"] = {}  # by number and organisation: what it has posted
        task["rounds"].append(round_)

    def able(self: Model, task: dict[str, Any], who: str, number: int) -> bool:
        """Whether a trainer can be selected for a round."""
        spec = task["spec"]
        declared = not spec["purpose"] or bool(self.covering(who, spec["purpose"], number))
        joined = not self.joined(task) or who in task["joined"]
        return self.active(who) and declared and joined and self.pays(who, spec, task["j"] + 1)

    def turns(self, before: dict[str, Any] | None) -> dict[str, int]:
        """How often each was selected before; of an aborted round only those who failed in it have had a turn."""
        if before is None:
            return {}
        done = before["status"] == "committed"
        counted = before["selected"] if done else [*before["missed"], *before["refused"]]
        turns = Counter(before["turns"] or {}) + Counter(counted)
        return dict(turns)

    def tasks_cancel(self: Model, who: str, name: str) -> None:
        require(self.active(who) and name in self.tasks)
        task = self.tasks[name]
        if who not in task["cancel"]:
            require(task["status"] == "running" and who in (task["sponsor"], *task["rounds"][-1]["validators"]))
            task["cancel"].add(who)
            self.wrote = True

    def find(self, name: str, number: int) -> tuple[dict[str, Any], dict[str, Any]]:
        require(name in self.tasks and number <= len(self.tasks[name]["rounds"]))
        return self.tasks[name], self.tasks[name]["rounds"][number - 1]

    def seen(self, round_: dict[str, Any]) -> dict[str, Any]:
        """The round as the protocol sees it: sealed when all selected have submitted."""
        if round_["status"] == "open" and set(round_["updates"]) >= set(round_["selected"]):
            return round_ | {"status": "sealed", "attempt": 1, "set": sorted(round_["updates"])}
        return round_

    def voters(self, task: dict[str, Any], round_: dict[str, Any], kind: str) -> list[tuple[str, ...]]:
        """Whom each of the votes blames."""
        number, attempt = round_["number"], self.seen(round_)["attempt"]
        votes = [task["votes"].get((number, kind, attempt, validator)) for validator in round_["validators"]]
        return [vote for vote in votes if vote is not None]

    def voted(self, task: dict[str, Any], round_: dict[str, Any], kind: str) -> bool:
        return len(self.voters(task, round_, kind)) >= round_["q"]

    # What participants do

    def may_train(self: Model, task: dict[str, Any], round_: dict[str, Any], who: str) -> bool:
        number, purpose = round_["declarations"].get(who), task["spec"]["purpose"]
        return number is None or self.usable(who, purpose, number, round_["number"])

    def updates_submit(self: Model, who: str, name: str, number: int, honest: bool) -> None:
        require(self.active(who))
        task, round_ = self.find(name, number)
        require(round_["updates"].get(who, honest) == honest and round_["groups"] is None)
        if who not in round_["updates"]:
            require(who in round_["selected"] and round_["status"] == "open" and self.may_train(task, round_, who))
            self.charge(who, task["spec"], round_["j"])
            round_["updates"][who] = honest
            self.wrote = True

    def updates_reveal(self: Model, who: str, name: str, number: int) -> None:
        require(self.active(who))
        task, round_ = self.find(name, number)
        require(round_["groups"] is None)
        if who not in round_["reveals"]:
            seen = self.seen(round_)
            require(seen["status"] in ("sealed", "disputed") and seen["included"] is None and who in seen["set"])
            require(round_["updates"][who] and self.may_train(task, round_, who))
            if who in round_["declarations"]:
                made = self.declared[who, task["spec"]["purpose"]]
                require(made[round_["declarations"][who] - 1]["claim"]["num_examples"] >= EXAMPLES)
            round_["reveals"].add(who)
            self.wrote = True

    def updates_publish(self: Model, who: str, name: str, number: int, honest: bool) -> None:
        require(self.active(who))
        task, round_ = self.find(name, number)
        require(round_["groups"] is not None and round_["updates"].get(who, honest) == honest)
        if who not in round_["updates"]:
            require(who in round_["selected"] and round_["status"] == "open" and self.may_train(task, round_, who))
            if who in round_["declarations"]:
                made, weight = self.declared[who, task["spec"]["purpose"]], task["keys"][who]["num_examples"]
                require(made[round_["declarations"][who] - 1]["claim"]["num_examples"] >= weight)
            self.charge(who, task["spec"], round_["j"])
            round_["updates"][who] = honest
            round_["reveals"].add(who)
            self.wrote = True

    def exchanges_post(self: Model, who: str, name: str, number: int, exchange: int, what: str) -> None:
        require(self.active(who))
        task, round_ = self.find(name, number)
        posted = round_["exchanged"]
        require(task["spec"].get("crossing") and round_["status"] != "waiting")
        require(posted.get((exchange, who), what) == what)
        if (exchange, who) not in posted:
            require(round_["status"] == "open" and who in round_["selected"] and who not in round_["updates"])
            before = [posted.get((exchange - 1, seat)) for seat in round_["selected"]]
            require(exchange == 1 or before == ["the same"] * 4)
            posted[exchange, who] = what
            self.wrote = True

    def rounds_vote(
        self: Model, who: str, name: str, number: int, kind: str, attempt: int, blamed: tuple[str, ...]
    ) -> None:
        require(self.active(who) and name in self.tasks and (not blamed or kind == "abort"))
        task = self.tasks[name]
        there = task["rounds"][number - 1]["validators"] if number <= len(task["rounds"]) else ()
        require(who in task["spec"]["validators"] or who in there)
        self.wrote = task["votes"].get((number, kind, attempt, who)) != blamed
        task["votes"][number, kind, attempt, who] = blamed  # a validator may vote ahead

    def rounds_seal(self: Model, _who: str, name: str, number: int) -> None:
        task, round_ = self.find(name, number)
        require(round_["status"] not in ("aborted", "waiting"))
        if self.seen(round_)["status"] == "open":
            require(self.voted(task, round_, "close") and len(round_["updates"]) >= task["spec"]["min_updates"])
            round_.update(status="sealed", attempt=1, set=sorted(round_["updates"]))
            self.wrote = True

    def attestations_submit(self: Model, who: str, name: str, number: int, claim: dict[str, Any]) -> None:
        require(self.active(who))
        task, round_ = self.find(name, number)
        require(who in round_["validators"])
        stored, seen, says = round_["attested"].get(who), self.seen(round_), claim | {"openings": ()}
        if stored != says:
            included, refused = set(claim["included"]), set(claim["refused"])
            require(seen["status"] in ("sealed", "disputed", "committed") and claim["attempt"] == seen["attempt"])
            require(not (seen["status"] == "committed" and stored and stored["attempt"] == seen["attempt"]))
            require(claim["version"] == (stored["version"] + 1 if stored else 1))
            require(included | refused <= round_["reveals"] and not included & refused)
            outvoted = {trainer for trainer, code in claim["refused"].items() if code == DISTANT}
            require(included | outvoted <= set(claim["served"]))
            weighed = len(included) + len(outvoted) * (task["spec"]["aggregation"]["rule"] == "krum")
            require(included and weighed >= task["spec"]["min_updates"])
            require(claim["scored"] is None or task["spec"]["scoring"]["rule"] != "none")
        for earlier, opening in claim["openings"]:
            require(earlier < number)
            self.open_scores(who, name, earlier, opening, dry=True)
        for earlier, opening in claim["openings"]:
            self.open_scores(who, name, earlier, opening, dry=False)
        self.wrote |= stored != says
        round_["attested"][who] = says

    # What ends a round

    def current(self, round_: dict[str, Any]) -> list[dict[str, Any]]:
        attempt = self.seen(round_)["attempt"]
        claims = [round_["attested"].get(validator) for validator in round_["validators"]]
        return [claim for claim in claims if claim is not None and claim["attempt"] == attempt]

    def rounds_commit(self: Model, _who: str, name: str, number: int, summed: tuple[Any, str] | None) -> None:
        task, round_ = self.find(name, number)
        if round_["status"] == "committed":
            return
        seen, q = self.seen(round_), round_["q"]
        require(seen["status"] in ("sealed", "disputed"))
        claims, fixed = self.current(round_), seen["included"]
        covered = [
            claim for claim in claims if fixed is None or sorted([*claim["included"], *claim["refused"]]) == fixed
        ]
        able = [result_of(claim) for claim in covered]
        for result in able:
            if (result[0], result[2]) == summed and able.count(result) >= q:
                self.commit(task, round_, seen, result)
                return
        silent = 0 if self.voted(task, round_, "close") else len(round_["validators"]) - len(claims)
        require(max((able.count(result) for result in able), default=0) + silent < q)
        if fixed is None and len({claim["served"] for claim in claims}) > 1:
            require(not silent)
            served = [
                trainer
                for trainer in seen["set"]
                if trainer in round_["reveals"] and self.servers(claims, trainer) >= q
            ]
            if len(served) < task["spec"]["min_updates"]:
                self.rerun(task, round_, self.missing(round_))
            else:
                round_.update(status="sealed", attempt=seen["attempt"] + 1, set=seen["set"], included=served)
                self.wrote = True
        elif round_["status"] != "disputed":
            round_.update(status="disputed", attempt=seen["attempt"], set=seen["set"])
            self.wrote = True

    def servers(self, claims: list[dict[str, Any]], participant: str) -> int:
        return sum(participant in claim["served"] for claim in claims)

    def commit(self: Model, task: dict[str, Any], round_: dict[str, Any], seen: dict[str, Any], result: Any) -> None:
        included, refused, wrong = result
        round_.update(status="committed", attempt=seen["attempt"], set=seen["set"], included=list(included))
        invalid = [trainer for trainer, code in refused if code != DISTANT]
        round_["committed"], round_["outcast"] = result, dict(refused)
        round_["missed"] = [
            trainer for trainer in round_["selected"] if trainer not in included and trainer not in round_["outcast"]
        ]
        round_["checked"] = self.agreeing(round_)  # so far
        task.update(j=round_["j"], base=model_digest(round_["base"], included, wrong))
        task["digests"][task["j"]] = task["base"]
        for number in task["unsettled"][:]:
            earlier = task["rounds"][number - 1]
            if len(self.current(earlier)) == len(earlier["validators"]) and not self.closed(earlier):
                self.settle(task, earlier)
            elif task["spec"]["scoring"]["rule"] == "standing":
                break
        task["unsettled"].append(round_["number"])
        if task["spec"]["scoring"]["rule"] == "none":
            self.settle(task, round_)
        self.judge(task)
        self.follow(task, invalid)

    def missing(self, round_: dict[str, Any]) -> list[str]:
        seen, claims, q = self.seen(round_), self.current(round_), round_["q"]
        if seen["status"] == "open":
            arrived = set(round_["updates"])
        else:
            arrived = round_["reveals"] if seen["included"] is None else set(seen["included"])
            if len(claims) >= q:
                arrived = {
                    trainer
                    for trainer in arrived
                    if trainer in round_["reveals"] and self.servers(claims, trainer) >= q
                }
        return [trainer for trainer in round_["selected"] if trainer not in arrived]

    def rerun(self: Model, task: dict[str, Any], round_: dict[str, Any], missed: list[str], invalid: Any = ()) -> None:
        seen, invalid = self.seen(round_), [trainer for trainer in sorted(invalid) if trainer not in missed]
        round_.update(status="aborted", attempt=seen["attempt"], set=seen["set"], missed=missed)
        round_["refused"] = dict.fromkeys(invalid, INVALID)
        failed = [*missed, *invalid]
        self.follow(task, [trainer for trainer in round_["moved"] if trainer not in failed] + failed)

    def rounds_abort(self: Model, who: str, name: str, number: int, when: str = "") -> None:
        task, round_ = self.find(name, number)
        if round_["status"] == "aborted":
            return
        require(round_["status"] != "committed")
        votes = self.voters(task, round_, "abort")
        if len(votes) >= round_["q"] and round_["status"] != "waiting":
            said = [trainer for blamed in votes for trainer in blamed if trainer in (self.seen(round_)["set"] or ())]
            self.rerun(
                task, round_, self.missing(round_), {trainer for trainer in said if said.count(trainer) >= round_["q"]}
            )
        elif when and who == task["sponsor"] and who in task["cancel"] and self.seen(round_)["status"] == "open":
            self.rerun(task, round_, [])
        else:
            require(not round_["updates"] and (self.ending(task) or task["stopped"] is not None))
            self.rerun(task, round_, [])

    # What ends a task, and who validates the next round

    def ending(self, task: dict[str, Any]) -> bool:
        wanted, round_ = task["cancel"], task["rounds"][-1]
        return task["sponsor"] in wanted or len(wanted & set(round_["validators"])) >= round_["q"]

    def follow(self: Model, task: dict[str, Any], moved: list[str]) -> None:
        self.wrote = True
        if task["j"] == task["spec"]["rounds"] or task["stopped"] is not None:
            task["status"] = "finished"
        elif self.ending(task):
            task["status"] = "cancelled"
        elif not self.payable(task):
            task.update(status="finished", stopped="privacy")
        else:
            self.open_round(task, moved)
        self.return_rest(task)

    def payable(self: Model, task: dict[str, Any]) -> bool:
        """Whether enough budgets pay for the next model; a masked group trains whole or not at all."""
        spec = task["spec"]
        if not spec.get("privacy"):
            return True
        payers = sum(self.pays(trainer, spec, task["j"] + 1) for trainer in spec["trainers"])
        return payers >= (len(spec["trainers"]) if spec.get("masking") else spec["min_updates"])

    def end_by_force(self: Model, name: str) -> None:
        require(name in self.tasks)
        task = self.tasks[name]
        require(task["status"] == "running" or bool(task["unsettled"]))
        newest = task["rounds"][-1]
        if newest["status"] not in ("committed", "aborted"):
            seen = self.seen(newest)
            newest.update(status="aborted", attempt=seen["attempt"], set=seen["set"])
        for number in task["unsettled"][:]:
            self.settle(task, task["rounds"][number - 1])
        task["status"] = "cancelled" if task["status"] == "running" else task["status"]
        self.judge(task)
        self.return_rest(task)

    def validators_vote(self: Model, who: str, name: str, claim: dict[str, Any]) -> None:
        require(self.active(who) and name in self.tasks)
        task = self.tasks[name]
        round_, wanted = task["rounds"][-1], (claim["validators"], claim["q"])
        require(task["status"] == "running" and who in round_["validators"] and claim["term"] == round_["term"])
        require(majority(claim))
        require(all(validator in self.members and self.active(validator) for validator in claim["validators"]))
        self.wrote = task["elections"].get((claim["term"], who)) != wanted
        task["elections"][claim["term"], who] = wanted

    def elected(self: Model, task: dict[str, Any]) -> tuple[list[str], int, int]:
        """Who validates the next round: those whom q of the present ones want, if all of them can."""
        ended = task["rounds"][-1]
        present = (ended["validators"], ended["q"])
        votes = [task["elections"].get((ended["term"], validator)) for validator in ended["validators"]]
        for wanted in votes:
            if wanted is None or wanted == present or votes.count(wanted) < ended["q"]:
                continue
            if all(validator in self.members and self.active(validator) for validator in wanted[0]):
                return (*wanted, ended["term"] + 1)
        return (*present, ended["term"])

    # What readers of models are told

    def marks(self: Model, name: str, j: int) -> list[tuple[str, int, int]]:
        """The revoked declarations, each with the model, that went into models up to the j-th."""
        task, marks = self.tasks[name], []
        for round_ in task["rounds"]:
            if round_["status"] == "committed" and round_["j"] <= j:
                used = {
                    trainer: number
                    for trainer, number in round_["declarations"].items()
                    if trainer in round_["included"]
                }
                revoked = {
                    trainer: self.declared[trainer, task["spec"]["purpose"]][number - 1]
                    for trainer, number in used.items()
                }
                marks += [
                    (trainer, used[trainer], round_["j"]) for trainer in sorted(used) if revoked[trainer]["revoked"]
                ]
        return marks
