"""The reference model's scores, payments and early stopping."""

from __future__ import annotations

from collections import Counter
from fractions import Fraction
from math import floor, isqrt
from typing import TYPE_CHECKING, Any

from member_model import require

if TYPE_CHECKING:
    from ledger_model import Model


def median(values: list[int]) -> int:
    """The lower one of an even number; 0 of none."""
    return sorted(values)[(len(values) - 1) // 2] if values else 0


def verdict(rule: dict[str, Any], metrics: list[int | None]) -> tuple[int | None, str | None]:
    """Which model is the best, and why to stop, by the metrics of all models so far; the reason is the last one's."""
    best, since, reason = None, 0, None
    for j, metric in enumerate(metrics, start=1):
        value = None if metric is None else metric if rule["direction"] == "max" else -metric
        if value is not None and (best is None or (value > best[0] and value - best[0] >= rule["min_delta"])):
            best, since = (value, j), 0
        else:
            since += 1
        target = rule["target"] if rule["direction"] == "max" or rule["target"] is None else -rule["target"]
        reached = value is not None and target is not None and value >= target
        reason = (
            "target" if reached else "patience" if rule["patience"] is not None and since >= rule["patience"] else None
        )
    return best and best[1], reason


def divided(share: int, scores: dict[str, int], cap: int) -> dict[str, int]:
    """Divide a share by positive scores: to the last unit, by fractions, the largest remainder first."""
    good = {payee: score for payee, score in scores.items() if score > 0}
    exact = {payee: Fraction(share * score, sum(good.values())) for payee, score in good.items()}
    paid = {payee: int(part) for payee, part in exact.items()}
    left = share - sum(paid.values()) if good else 0
    by_remainder = sorted(good, key=lambda payee: (paid[payee] - exact[payee], payee))
    for payee in by_remainder[:left]:
        paid[payee] += 1
    most = int(Fraction(share * cap, 100 * len(scores))) if scores else 0
    return {payee: min(amount, most) for payee, amount in paid.items() if min(amount, most)}


class Pay:
    """What becomes of committed rounds."""

    def scores_open(self: Model, who: str, name: str, number: int, opening: dict[str, Any]) -> None:
        require(self.active(who))
        self.open_scores(who, name, number, opening, dry=False)

    def open_scores(self: Model, who: str, name: str, number: int, opening: dict[str, Any], *, dry: bool) -> None:
        """Open what an attestation committed to, or only see whether that may be."""
        _, round_ = self.find(name, number)
        if round_["opened"].get(who) == opening:
            return
        claim = round_["attested"].get(who)
        require(who in round_["validators"] and round_["status"] == "committed")
        require(claim is not None and claim["scored"] == opening and opening is not None)
        require(set(opening["scores"]) <= set(round_["included"]))
        if not dry:
            round_["opened"][who] = opening
            self.wrote = True

    def agreeing(self, round_: dict[str, Any]) -> list[str]:
        claims = [(validator, round_["attested"].get(validator)) for validator in round_["validators"]]
        return [
            validator
            for validator, claim in claims
            if claim is not None and claim["attempt"] == round_["attempt"] and result_of(claim) == round_["committed"]
        ]

    def closed(self, round_: dict[str, Any]) -> list[str]:
        """Who has committed to scores that are not open."""
        attested, opened = round_["attested"], round_["opened"]
        return [
            validator
            for validator in self.agreeing(round_)
            if attested[validator]["scored"] is not None and validator not in opened
        ]

    def rounds_settle(self: Model, _who: str, name: str, number: int) -> None:
        task, round_ = self.find(name, number)
        if round_["paid"] is not None:
            return
        require(round_["status"] == "committed")
        require(not self.closed(round_) or self.voted(task, round_, "settle"))
        require(task["spec"]["scoring"]["rule"] != "standing" or number == min(task["unsettled"]))
        self.settle(task, round_)
        self.judge(task)
        self.return_rest(task)

    def settle(self: Model, task: dict[str, Any], round_: dict[str, Any]) -> None:
        """Pay a round's share."""
        spec, scores = task["spec"], {}
        openings = {
            validator: round_["opened"][validator]
            for validator in self.agreeing(round_)
            if validator in round_["opened"]
        }
        losses = [opening["metrics"]["loss"] for opening in openings.values() if "loss" in opening["metrics"]]
        round_["loss"] = median(losses) if losses else None
        share = spec["budget"] * round_["j"] // spec["rounds"] - spec["budget"] * (round_["j"] - 1) // spec["rounds"]
        most = spec["scoring"].get("cap_percent", 200)
        if spec["scoring"]["rule"] == "standing":
            round_["paid"] = self.by_standing(task, round_, openings, share)
        else:
            for participant in round_["included"]:
                foreign = [opening["scores"] for scorer, opening in openings.items() if scorer != participant]
                scores[participant] = median([given[participant] for given in foreign if participant in given])
            round_["paid"] = divided(share, scores, most)
        for participant, amount in round_["paid"].items():
            self.give(participant, amount)
        task["escrow"] -= sum(round_["paid"].values())
        task["unsettled"].remove(round_["number"])
        self.wrote = True

    def by_standing(
        self, task: dict[str, Any], round_: dict[str, Any], openings: dict[str, Any], share: int
    ) -> dict[str, int]:
        """Add a round to everybody's standing, and pay by it; who checked it in time has a part of the share."""
        scoring, included, held = task["spec"]["scoring"], round_["included"], task["standings"]
        included = included if round_["groups"] is None else []  # one group alone has nothing to be compared with
        marks = {
            scorer: opening["scores"] for scorer, opening in openings.items() if set(opening["scores"]) >= set(included)
        }
        gain = median([sum(given[participant] for participant in included) for given in marks.values()])
        counted, grades = dict.fromkeys(included, 0), {}
        for participant in included:
            credit, mean, doubt = held.get(participant, (0, 0, 0))
            votes = sorted(given[participant] for who, given in marks.items() if who != participant)
            if len(votes) >= 2:
                upper = votes[len(votes) // 2]
                apart = (
                    upper - votes[(len(votes) - 1) // 2]
                    if len(votes) % 2 == 0
                    else (votes[len(votes) // 2 + 1] - votes[len(votes) // 2 - 1])
                )
                if gain > 0:
                    counted[participant] = min(gain, upper) if upper > 0 else max(-gain, upper)
                    credit, mean = credit + counted[participant], mean + gain // len(included)
                else:
                    apart += abs(upper)
                held[participant] = credit, mean, isqrt(doubt**2 + apart**2)
            credit, mean, doubt = held.get(participant, (0, 0, 0))
            exact = Fraction(2 * doubt + credit, 2 * doubt + mean) if doubt or mean else Fraction(1)
            grades[participant] = floor(10**6 * min(Fraction(2), max(Fraction(0), exact)))
        round_["marked"] = gain, counted, grades
        checking = share * scoring["checking_percent"] // 100
        paid = Counter(
            divided(share - checking, grades or dict.fromkeys(round_["included"], 10**6), scoring["cap_percent"])
        )
        paid.update(
            {validator: checking // len(round_["validators"]) for validator in round_["checked"] if validator in marks}
        )
        return {participant: amount for participant, amount in paid.items() if amount}

    def judge(self, task: dict[str, Any]) -> None:
        """Judge the models in the order of their numbers, up to the first that is not settled."""
        rule, metrics = task["spec"].get("stop"), []
        for round_ in task["rounds"]:
            if rule is None or (round_["status"] == "committed" and round_["paid"] is None):
                break
            if round_["status"] != "committed":
                continue
            metrics.append(round_["loss"])
            if len(metrics) > task["judged"]:
                task["best_j"], reason = verdict(rule, metrics)
                if task["status"] == "running":
                    task["stopped"] = task["stopped"] or reason
        task["judged"] = len(metrics)

    def return_rest(self: Model, task: dict[str, Any]) -> None:
        if task["status"] != "running" and not task["unsettled"] and task["escrow"]:
            self.give(task["sponsor"], task["escrow"])
            task["escrow"] = 0
        self.wrote = True


def result_of(claim: dict[str, Any]) -> tuple[Any, ...]:
    return claim["included"], tuple(sorted(claim["refused"].items())), claim["wrong"]
