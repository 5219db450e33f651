"""Generate the random walk's calls for tasks and rounds."""

from __future__ import annotations

from itertools import count
from typing import TYPE_CHECKING, Any

from contract_scenario import ORGANISATIONS, specification, validation
from privacy_model import DELTA, ORDERS
from round_model import DISTANT, EXAMPLES, INVALID
from walk_spelling import Call

from fl_chaincode.canonical import H

if TYPE_CHECKING:
    from walk_calls import Calls

WHO = ORGANISATIONS[:4]
ANYBODY = (*ORGANISATIONS[:4], *ORGANISATIONS[:4], ORGANISATIONS[4])
STRANGER = "Org6MSP"  # never registers
PURPOSES = ("sepsis", "stroke")


class RoundCalls:
    """Calls about tasks, rounds, validators and declarations."""

    def create(self: Calls) -> Call:
        """A task; where its trainers have declared no data for its purpose, what they declare comes first."""
        who, scored, k = self.pick(WHO), not self.chance(0.3), self.number(1, 3)
        inputs, held = self.inputs(who)
        able = [organisation for organisation in WHO if self.model.active(organisation)]
        voters = [voter for voter in able if voter in self.model.members]
        if len(voters) < 2 or self.chance(0.1):
            able, voters = list(WHO), list(WHO)
        k, purpose = min(k, len(able)), self.pick([None, None, *PURPOSES])
        least = self.pick([1, k])
        spec = specification(
            id=f"t{len(self.model.tasks) + (not self.chance(0.05))}",
            trainers=sorted(self.some(able, self.number(k, len(able)))),
            validators=sorted(self.some(voters, min(3, len(voters)))),
            q=self.pick([2, 2, 3]),
            k=k,
            min_updates=least,
            rounds=self.number(1, 6),
            aggregation={"rule": "krum", "byzantine": 1} if least == 3 and self.chance(0.7) else {"rule": "none"},
            budget=min(self.amount(held), 400) if scored else 0,
            scoring=self.scoring() if scored else {"rule": "none"},
            start="joined" if self.chance(0.25) else None,
            purpose=purpose,
            stop=self.stop_rule() if scored and not self.chance(0.3) else None,
        )
        again = self.again(able)
        if again:
            spec |= again
            purpose = spec["purpose"]
        elif len(able) > 2 and self.chance(0.25):
            spec |= self.masked(self.some(able, self.number(3, len(able))), spec["scoring"]["rule"] == "leave-one-out")
            if len(spec["trainers"]) == 4 and not purpose and self.chance(0.5):
                spec |= {"crossing": {"v": 1}, "masking": {"groups": 1, "v": 2}, "rounds": 1, "max_examples": 1}
                spec |= {"scoring": {"rule": "none"}, "budget": 0, "stop": None}
            elif self.chance(0.7):
                spec |= {"max_examples": 1}
        if purpose and self.chance(0.5):
            spec["privacy"] = {"batches": 1, "clip": "1", "noise": self.pick(["3.5", "8"])}
        call = (who, "tasks:Create", spec, {"inputs": inputs} if spec["budget"] else {})
        missing = [trainer for trainer in spec["trainers"] if purpose and not self.model.covering(trainer, purpose, 1)]
        poor = [
            trainer
            for trainer in spec["trainers"]
            if "privacy" in spec and (trainer, purpose) not in self.model.epsilons
        ]
        if (missing or poor) and not self.chance(0.1):
            declared = [self.declare(trainer, purpose) for trainer in missing]
            self.campaign = [*declared, *(self.budget(trainer, purpose) for trainer in poor), call]
            return self.campaign.pop(0)
        return call

    def budget(self: Calls, who: str, purpose: str) -> Call:
        epsilon = self.pick(["3", "3", "3", "3", "3", "1", "0"])
        return (who, "privacy:Declare", {"purpose": purpose, "epsilon": epsilon, "delta": DELTA})

    def masked(self: Calls, trainers: list[str], scored: bool) -> dict[str, Any]:
        """What makes a task masked: all its trainers in one group."""
        number = len(trainers)
        changes: dict[str, Any] = {"trainers": sorted(trainers), "k": number, "min_updates": number}
        changes |= {"masking": {"groups": 1}, "aggregation": {"rule": "none"}}
        return changes | (
            {"scoring": {"rule": "standing", "cap_percent": 200, "checking_percent": 25}} if scored else {}
        )

    def again(self: Calls, able: list[str]) -> dict[str, Any]:
        """What makes a study one of a series: mostly of one that has begun, with its trainers or more."""
        studies = [task for task in self.model.tasks.values() if self.model.is_study(task)]
        some = [task for task in studies if task["rounds"][0]["selected"]] or (studies if self.chance(0.1) else [])
        if not some or self.chance(0.3):
            return {}
        first = self.pick(some)["spec"]
        trainers = sorted({*first["trainers"], *self.some(able, self.number(0, 1))} & set(able))
        if len(trainers) < self.pick([3, 3, 3, 1]):
            return {}
        changes = {"scoring": {"rule": "none"}, "budget": 0, "stop": None, "max_examples": 1, "series": first["id"]}
        return self.masked(trainers, scored=False) | changes | {"purpose": self.pick([first["purpose"]] * 9 + [None])}

    def joining(self: Calls, who: str, name: str) -> Call:
        """How somebody joins a masked task; one of a series mostly with a new table."""
        first = self.model.tasks[name]["spec"].get("series")
        highest = self.model.series[first]["tables"].get(who, 1) if first in self.model.series else 1
        table = [highest + (not self.chance(0.15))] if first else []
        return (who, "masks:Join", name, self.key(who, name), *table)

    def key(self: Calls, who: str, name: str) -> dict[str, Any]:
        """What somebody joins a masked task with, now and then something else than before."""
        examples = min(EXAMPLES, self.model.tasks[name]["spec"]["max_examples"])
        return {"public": H("a key", who, name)[:62] + "00", "num_examples": examples + self.chance(0.1)}

    def exchange(self: Calls, task: dict[str, Any], round_: dict[str, Any], able: list[str]) -> Call | None:
        """The next post of three exchanges, after which updates follow; now and then somebody lies."""
        posted, seats = round_["exchanged"], round_["selected"]
        following = next(number for number in count(1) if any((number, seat) not in posted for seat in seats))
        left = [seat for seat in seats if (following, seat) not in posted and seat in able]
        if following > 3 or not left:
            return None
        name, number, what = task["spec"]["id"], round_["number"], "a lie" if self.chance(0.03) else "the same"
        return (self.pick(left), "exchanges:Post", name, number, following + self.chance(0.1), what)

    def scoring(self: Calls) -> dict[str, Any]:
        rule = {"rule": "leave-one-out", "cap_percent": self.pick([100, 150, 200])}
        return rule | {"rule": "standing", "checking_percent": self.pick([25, 0, 90])} if self.chance(0.5) else rule

    def stop_rule(self: Calls) -> dict[str, Any]:
        target, patience = self.pick([(None, 1), (None, 2), (2, None), (2, 2)])
        rule = {"metric": "loss", "direction": self.pick(["min", "max"]), "target": target, "patience": patience}
        return rule | {"min_delta": self.number(0, 2)}

    def declare(self: Calls, who: str, purpose: str) -> Call:
        made = self.model.declared.get((who, purpose), [])
        if made and self.chance(0.1):
            return (who, "declarations:Submit", self.pick(made)["claim"])
        claim = {"purpose": purpose, "number": len(made) + 1 + self.chance(0.03), "digest": "d" * 64}
        claim |= {
            "num_examples": self.pick([1000, 10, 10, 10, 10, 10, 9]),
            "last_round": self.pick([None, None, 1, 2, 3]),
        }
        return (who, "declarations:Submit", claim)

    def declaration_call(self: Calls) -> Call:
        who, purpose = self.pick(ANYBODY), self.pick(PURPOSES)
        made = [key for key, versions in self.model.declared.items() if not versions[-1]["revoked"]]
        if made and self.chance(0.4):
            who, purpose = self.pick(made)
            return (who, "declarations:Revoke", purpose, len(self.model.declared[who, purpose]) + self.chance(0.1))
        return self.budget(who, purpose) if self.chance(0.3) else self.declare(who, purpose)

    def round_campaign(self: Calls) -> list[Call]:
        """Calls that belong together: a phase of a round ended by votes, a task's end, a change in the middle."""
        running = [task for task in self.model.tasks.values() if task["status"] == "running"]
        if not running:
            return []
        task = self.pick(running[-2:])
        round_ = task["rounds"][-1]
        open_ = self.model.seen(round_)["status"] == "open"
        kinds = [self.elect, self.elect, self.cancel if self.chance(0.4) else self.abort]
        if open_ and len(round_["updates"]) >= task["spec"]["min_updates"]:
            kinds += [self.close] * 3
        if open_ and any(declaration not in round_["updates"] for declaration in round_["declarations"]):
            kinds += [self.revoke] * 3
        if len(round_["reveals"]) > 1:
            kinds += [self.differ] * 3
        if task["spec"].get("privacy"):
            kinds += [self.save] * 3
        if task["j"]:
            kinds += [self.check]
        return self.pick(kinds)(task, round_)

    def voters(self: Calls, round_: dict[str, Any]) -> list[str]:
        return self.some(
            round_["validators"], self.number(min(2, len(round_["validators"])), len(round_["validators"]))
        )

    def votes(self: Calls, task: dict[str, Any], round_: dict[str, Any], kind: str, *blamed: str) -> list[Call]:
        name, number, attempt = task["spec"]["id"], round_["number"], self.model.seen(round_)["attempt"]
        return [(voter, "rounds:Vote", name, number, kind, attempt, blamed) for voter in self.voters(round_)]

    def elect(self: Calls, task: dict[str, Any], round_: dict[str, Any]) -> list[Call]:
        """Validators vote for others, of whom one may be suspended before the round ends."""
        able = [
            organisation
            for organisation in WHO
            if self.model.active(organisation) and organisation in self.model.members
        ]
        able = able if len(able) > 1 and not self.chance(0.1) else list(WHO)
        wanted = sorted(self.some(able, self.number(2, len(able))))
        claim = {"term": round_["term"] + self.chance(0.05), "validators": wanted, "q": 2 + self.chance(0.1)}
        votes: list[Call] = [(voter, "validators:Vote", task["spec"]["id"], claim) for voter in self.voters(round_)]
        if not self.chance(0.2):
            return votes
        return [*votes, (wanted[0], "participants:Suspend"), *self.abort(task, round_)]

    def abort(self: Calls, task: dict[str, Any], round_: dict[str, Any]) -> list[Call]:
        votes = self.votes(task, round_, "abort", *self.blamed(round_))
        return [*votes, (self.pick(ANYBODY), "rounds:Abort", task["spec"]["id"], round_["number"])]

    def close(self: Calls, task: dict[str, Any], round_: dict[str, Any]) -> list[Call]:
        """The round is sealed, and those who had not submitted try it afterwards."""
        name, number = task["spec"]["id"], round_["number"]
        late = [trainer for trainer in round_["selected"] if trainer not in round_["updates"]]
        seal: Call = (self.pick(ANYBODY), "rounds:Seal", name, number)
        too_late: list[Call] = [(trainer, "updates:Submit", name, number, True) for trainer in late]
        return [*self.votes(task, round_, "close"), seal, *too_late]

    def cancel(self: Calls, task: dict[str, Any], round_: dict[str, Any]) -> list[Call]:
        name, voters = task["spec"]["id"], self.voters(round_)[self.number(0, 1) :]
        end: Call = (self.pick(ANYBODY), "rounds:Abort", name, round_["number"])
        return [*((voter, "tasks:Cancel", name) for voter in voters), end]

    def differ(self: Calls, task: dict[str, Any], round_: dict[str, Any]) -> list[Call]:
        """Validators who could not all fetch the same."""
        name, number = task["spec"]["id"], round_["number"]
        claims = [
            (validator, self.claim(task, round_, validator) | self.fetched(round_))
            for validator in round_["validators"]
        ]
        calls: list[Call] = [(validator, "attestations:Submit", name, number, claim) for validator, claim in claims]
        return [*calls, (self.pick(ANYBODY), "rounds:Commit", name, number, None)]

    def revoke(self: Calls, task: dict[str, Any], round_: dict[str, Any]) -> list[Call]:
        """One who was selected revokes the declaration in the middle of the round, and goes on."""
        name, number, purpose = task["spec"]["id"], round_["number"], task["spec"]["purpose"]
        who = self.pick([declaration for declaration in round_["declarations"] if declaration not in round_["updates"]])
        revocation = (who, "declarations:Revoke", purpose, round_["declarations"][who])
        return [revocation, (who, "updates:Submit", name, number, True), (who, "updates:Reveal", name, number)]

    def save(self: Calls, task: dict[str, Any], round_: dict[str, Any]) -> list[Call]:
        """Trainers lower their privacy budgets in the middle of a round, which then ends."""
        claim = {"purpose": task["spec"]["purpose"], "epsilon": "1", "delta": DELTA}
        lowered: list[Call] = [(trainer, "privacy:Declare", claim) for trainer in task["spec"]["trainers"]]
        return [*lowered, *self.abort(task, round_)]

    def check(self: Calls, task: dict[str, Any], _round: dict[str, Any]) -> list[Call]:
        """Somebody checks the newest model, then says something better, and then leaves a number out."""
        who, name = self.pick(ANYBODY), task["spec"]["id"]
        number = 1 + sum(checker == who for checker, _ in task["checked"])
        claims = [(number, 80), (number, 90), (number + 1 + self.chance(0.8), 90)]
        return [
            (who, "validations:Submit", name, validation(number=number, j=task["j"], model=task["base"], pairs=pairs))
            for number, pairs in claims
        ]

    def blamed(self: Calls, round_: dict[str, Any]) -> tuple[str, ...]:
        return tuple(update for update in sorted(round_["updates"]) if self.chance(0.3))

    def fetched(self: Calls, round_: dict[str, Any]) -> dict[str, Any]:
        """What a validator attests that could fetch only some of the updates."""
        opened = tuple(reveal for reveal in sorted(round_["reveals"]) if not self.chance(0.3))
        return {"included": opened, "served": opened, "refused": {}}

    def lead_on(self: Calls) -> Call | None:
        """The call that an honest organisation would make next in some task."""
        running = [task for task in self.model.tasks.values() if task["status"] == "running" or task["unsettled"]]
        if not running or self.chance(0.01):
            return None
        task = self.pick(running[-2:])
        name = task["spec"]["id"]
        eager = (
            0.25 if task["spec"]["scoring"]["rule"] == "standing" else 0.6
        )  # several rounds wait for each other there
        if task["unsettled"] and (task["status"] != "running" or self.chance(eager)):
            several = len(task["unsettled"]) > 1
            return self.settle(
                task, task["rounds"][self.pick(task["unsettled"][-2:]) - 1], several and self.chance(0.4)
            )
        round_ = task["rounds"][-1]
        seen, number = self.model.seen(round_), round_["number"]
        voters = [validator for validator in round_["validators"] if self.model.active(validator)]
        if len(voters) < round_["q"] and not self.campaign:
            return self.end_by_force(name)
        if seen["status"] == "waiting":
            return self.gather(task)
        able = [
            organisation
            for organisation in WHO
            if self.model.active(organisation) and self.model.may_train(task, round_, organisation)
        ]
        if seen["status"] == "open":
            left = [trainer for trainer in round_["selected"] if trainer not in round_["updates"] and trainer in able]
            left = [
                trainer for trainer in left if self.model.pays(trainer, task["spec"], round_["j"]) or self.chance(0.2)
            ]
            if left and not (round_["updates"] and self.chance(0.08)):
                if task["spec"].get("crossing") and (call := self.exchange(task, round_, left)):
                    return call
                if round_["groups"] is not None:
                    return (self.pick(left), "updates:Publish", name, number, True)
                return (self.pick(left), "updates:Submit", name, number, not self.chance(0.03))
            return self.give_up(task, round_)
        closed = [
            trainer
            for trainer in seen["set"]
            if trainer not in round_["reveals"] and trainer in able and round_["updates"][trainer]
        ]
        closed = closed or [trainer for trainer in seen["set"] if trainer not in round_["reveals"] and self.chance(0.2)]
        if closed and seen["included"] is None and not self.chance(0.1):
            return (self.pick(closed), "updates:Reveal", name, number)
        if len(round_["reveals"]) < task["spec"]["min_updates"]:
            return self.give_up(task, round_)
        done = [validator for validator, claim in round_["attested"].items() if claim["attempt"] == seen["attempt"]]
        missing = [voter for voter in voters if voter not in done] or voters[: 3 * (seen["status"] == "disputed")]
        if missing and not self.chance(0.15):
            who = self.pick(missing)
            return (who, "attestations:Submit", name, number, self.claim(task, round_, who))
        return self.give_up(task, round_) if self.chance(0.03) else self.commit(task, round_)

    def gather(self: Calls, task: dict[str, Any]) -> Call:
        """Trainers join one after the other; where one cannot, the sponsor starts without it, or gives up."""
        name, spec = task["spec"]["id"], task["spec"]
        missing = [trainer for trainer in spec["trainers"] if trainer not in task["joined"]]
        able = [validator for validator in missing if self.model.active(validator)]
        if self.model.ending(task):
            return (self.pick(ANYBODY), "rounds:Abort", name, 1)
        there = len(task["joined"]) >= spec["min_updates"] and not spec.get("masking")
        if able and not (there and self.chance(0.4)) and not self.chance(0.05):
            who = self.pick(able)
            return self.joining(who, name) if spec.get("masking") else (who, "tasks:Join", name)
        if spec.get("series") and not missing and not self.chance(0.1):
            return self.joining(self.pick(spec["trainers"]), name)
        if there and self.chance(0.3):  # nobody else can hurry it
            self.campaign = [
                *self.votes(task, task["rounds"][0], "abort"),
                (self.pick(ANYBODY), "rounds:Abort", name, 1),
            ]
            return (self.pick(ANYBODY), "tasks:Start", name)
        return (task["sponsor"], "tasks:Start" if there or able else "tasks:Cancel", name)

    def give_up(self: Calls, task: dict[str, Any], round_: dict[str, Any]) -> Call:
        """The first of the votes that seal a round without those who are silent, or abort it."""
        seen, name, number = self.model.seen(round_), task["spec"]["id"], round_["number"]
        voters = [validator for validator in round_["validators"] if self.model.active(validator)]
        sealing = seen["status"] == "open" and len(round_["updates"]) >= task["spec"]["min_updates"]
        kind, end = ("close", "rounds:Seal") if sealing else ("abort", "rounds:Abort")
        blamed = () if sealing else self.blamed(round_)
        votes: list[Call] = [(voter, "rounds:Vote", name, number, kind, seen["attempt"], blamed) for voter in voters]
        self.campaign = [*votes, (self.pick(ANYBODY), end, name, number)]
        return self.campaign.pop(0)

    def settle(self: Calls, task: dict[str, Any], round_: dict[str, Any], hurry: bool) -> Call:
        """What a settlement still lacks; or, in a hurry, the votes to settle without it."""
        closed, name, number = self.model.closed(round_), task["spec"]["id"], round_["number"]
        able = [validator for validator in closed if self.model.active(validator)]
        late = [
            validator
            for validator in round_["validators"]
            if self.model.active(validator) and validator not in round_["attested"]
        ]
        if late and not hurry and self.chance(0.5):
            who = self.pick(late)
            return (who, "attestations:Submit", name, number, self.claim(task, round_, who))
        if able and not hurry and not self.chance(0.2):
            who = self.pick(able)
            return (who, "scores:Open", name, number, round_["attested"][who]["scored"])
        settle: Call = (self.pick(ANYBODY), "rounds:Settle", name, number)
        voters = [validator for validator in round_["validators"] if closed and self.model.active(validator)]
        self.campaign = [(voter, "rounds:Vote", name, number, "settle", round_["attempt"], ()) for voter in voters] + [
            settle
        ]
        return self.campaign.pop(0)

    def end_by_force(self: Calls, name: str) -> Call:
        """The first of the consortium's votes to end a task that has too few validators left."""
        order = {"request_id": self.request("m"), "kind": "cancel", "subject": name}
        self.campaign = [
            (organisation, "consortium:Vote", order) for organisation in WHO if organisation in self.model.members
        ]
        return self.campaign.pop(0)

    def commit(self: Calls, task: dict[str, Any], round_: dict[str, Any]) -> Call:
        results = [(claim["included"], claim["wrong"]) for claim in round_["attested"].values()]
        summed = max(results, key=results.count) if results and not self.chance(0.1) else None
        return (self.pick(ANYBODY), "rounds:Commit", task["spec"]["id"], round_["number"], summed)

    def claim(self: Calls, task: dict[str, Any], round_: dict[str, Any], who: str) -> dict[str, Any]:
        seen, stored = self.model.seen(round_), round_["attested"].get(who)
        revealed = sorted(round_["reveals"])
        fixed = [participant for participant in seen["included"] or () if participant in revealed]
        included = fixed if fixed and seen["status"] != "committed" and not self.chance(0.1) else revealed
        refused: dict[str, str] = {}
        if self.chance(0.1):
            included = [participant for participant in included if not self.chance(0.3)]
        elif task["spec"]["aggregation"]["rule"] == "krum" and not self.chance(0.1):
            refused, included = dict.fromkeys(included[1:], DISTANT), included[:1]
        elif included[1:] and round_["number"] % 3 == 0 and not self.chance(0.2):
            refused, included = {included[0]: INVALID}, included[1:]  # everybody finds this one invalid
        served = [participant for participant in revealed if participant in included or not self.chance(0.1)]
        return {
            "included": tuple(included),
            "refused": refused,
            "wrong": "a bit" if self.chance(0.1) else "",
            "served": tuple(served[1:] if self.chance(0.03) else served),
            "attempt": max(1, seen["attempt"]) + self.chance(0.03),
            "version": 1 if stored is None or self.chance(0.05) else stored["version"] + 1,
            "scored": self.scored(task, included),
            "openings": self.openings(task, round_, who) if self.chance(0.4) else (),
        }

    def scored(self: Calls, task: dict[str, Any], included: list[str]) -> dict[str, Any] | None:
        if task["spec"]["scoring"]["rule"] == "none" or self.chance(0.1):
            return {"scores": {}, "metrics": {}} if self.chance(0.01) else None
        scored = [*included, *(WHO if self.chance(0.03) else ())]
        low, high = (-9, 2) if task["j"] % 3 == 1 else (-3, 9)  # now and then a round gains nothing
        scores = {participant: self.number(low, high) for participant in scored if not self.chance(0.03)}
        return {"scores": scores, "metrics": {} if self.chance(0.1) else {"loss": self.number(0, 4)}}

    def openings(self: Calls, task: dict[str, Any], round_: dict[str, Any], who: str) -> tuple[Any, ...]:
        """What rides along of earlier rounds, rarely of this one."""
        earlier = [task["rounds"][number - 1] for number in task["unsettled"]]
        own = [
            (round_["number"], round_["attested"][who]["scored"])
            for round_ in earlier
            if who in self.model.closed(round_)
        ]
        wrong = [(round_["number"], {"scores": {}, "metrics": {}})] if self.chance(0.03) else []
        return (*own, *wrong)

    def masked_call(self: Calls, task: dict[str, Any], round_: dict[str, Any], who: str) -> Call:
        """A call that masked tasks take, and plain ones refuse."""
        name, number = task["spec"]["id"], round_["number"]
        done, late = (
            list(round_["updates"]),
            [trainer for trainer in round_["selected"] if trainer not in round_["updates"]],
        )
        member = self.pick([who, *task["keys"]])
        part = {"masked": self.pick(["00", "00", "01"]) * 256}
        calls: list[Call] = [
            self.joining(member, name),
            (self.pick([who, *done, *late]), "updates:Publish", name, number, True),
            (member, "masks:Rehearse", name, 1, part),
            (member, "masks:Rehearse", name, 1, part | {"secrets": {who: H("secret")}}),
        ]
        if task["spec"].get("crossing"):
            what, exchange = self.pick(["the same", "a lie"]), self.number(1, 3)
            calls = [(self.pick([who, *done, *late]), "exchanges:Post", name, number, exchange, what), calls[0]]
        return self.pick([*calls, (self.pick(done), "updates:Publish", name, number, False)] if done else calls)

    def task_call(self: Calls) -> Call | None:
        """A call that somebody might make about a task, in or out of turn."""
        if not self.model.tasks or self.chance(0.03):
            return None
        task = self.pick(list(self.model.tasks.values()))
        name, who = task["spec"]["id"], self.pick(ANYBODY)
        number = max(1, len(task["rounds"]) + self.pick([0, 0, 0, 0, -1, -1, 1]))
        round_ = task["rounds"][min(number, len(task["rounds"])) - 1]
        attempt, voter = self.model.seen(round_)["attempt"], self.pick(round_["validators"])
        kind = self.number(0, 16)
        if task["spec"].get("privacy") and self.chance(0.4):
            whose = self.pick([who, *round_["updates"]])
            if self.chance(0.2):
                told = [order * self.pick([0, 10**6, 3 * 10**7]) for order in ORDERS]
                return (whose, "privacy:Recall", {"purpose": task["spec"]["purpose"], "spent": told})
            return (whose, "privacy:PayAgain", name, number)
        late = [trainer for trainer in round_["selected"] if trainer not in round_["updates"]]
        closed = [update for update in round_["updates"] if update not in round_["reveals"]]
        if kind == 0:
            return (self.pick([who, *late]), "updates:Submit", name, number, not self.chance(0.1))
        if kind == 1:
            return (who, "attestations:Submit", name, number, self.claim(task, round_, who))
        if kind == 2:
            stored = round_["attested"].get(who) or {}
            opening = stored.get("scored") or {"scores": {who: 1}, "metrics": {}}
            return (who, "scores:Open", name, number, opening)
        if kind == 3:
            return self.commit(task, round_)
        if kind == 4 and self.chance(0.2):
            return (self.pick([task["sponsor"], voter, who]), "tasks:Cancel", name)
        if kind < 9:
            function = self.pick(["updates:Reveal", "rounds:Seal", "rounds:Abort", "rounds:Settle"])
            when = ["now"] if function == "rounds:Abort" and number % 2 else []
            return (self.pick([who, *closed]), function, name, number, *when)
        if kind > 14:
            return self.masked_call(task, round_, who)
        if kind == 14:
            join: list[Call] = [(who, "tasks:Join", name), (self.pick(task["spec"]["trainers"]), "tasks:Join", name)]
            join.append((self.pick(task["spec"]["trainers"]), "tasks:Decline", name))
            if number % 2 == 0:  # A first round needs its joins.
                join[0] = (who, "tasks:Consent", name, ("task", "leaving")[number % 4 // 2])
                join[2] = (who, "tasks:Columns", name, 1, 1 + number % 4 // 2)
            return self.pick([*join, (self.pick([task["sponsor"], who]), "tasks:Start", name)])
        if kind == 9:
            claim = {"term": round_["term"], "validators": sorted({voter, who}), "q": self.pick([2, 1])}
            return (self.pick([voter, who]), "validators:Vote", name, claim)
        vote = self.pick(["close", "close", "abort", "settle"])
        voter, blamed = self.pick([voter, voter, voter, who]), self.blamed(round_) if self.chance(0.3) else ()
        return (voter, "rounds:Vote", name, number, vote, attempt + self.chance(0.05), blamed)
