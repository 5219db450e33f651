"""Compare a world state with the reference model, one record type at a time."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Mapping
from typing import Any

from ledger_invariants import DECODED
from ledger_model import Model
from privacy_model import LIMITS, ORDERS

ROUND = ("status", "attempt", "validators", "q", "term", "selected", "set", "included", "moved", "base", "j")
ROUND += ("missed", "refused", "declarations")
HEAD = ("status", "j", "unsettled", "best_j", "stopped")
Records = Mapping[str, list[Any]]


def compare(state: Mapping[str, bytes], model: Model) -> set[tuple[str, str]]:
    """Compare all records; return in which state each of those is that have one."""
    records: defaultdict[str, list[Any]] = defaultdict(list)
    for key, data in state.items():
        parts = key.split("/")
        records["/".join(parts[:2]) if parts[0] in ("token", "market") else parts[0]].append(DECODED(data))
    _money(records, model)
    _organisations(records, model)
    _deals(records, model)
    _tasks(records, model)
    return set(_states(records))


def _money(records: Records, model: Model) -> None:
    assert {entry["id"]: (entry["owner"], entry["amount"]) for entry in records["token/entry"]} == model.coins
    escrows = {escrow["task"]: escrow["amount"] for escrow in records["token/escrow"]}
    assert escrows == {name: task["escrow"] for name, task in model.tasks.items()}
    held = {key: deal["amount"] for key, deal in model.deals.items() if deal["status"] in ("placed", "open", "taken")}
    assert {(lock["kind"], lock["owner"], lock["request_id"]): lock["amount"] for lock in records["token/lock"]} == held
    assert {
        (allowance["owner"], allowance["spender"]): allowance["amount"] for allowance in records["token/allowance"]
    } == model.allowed
    assert sum(supply["supply"] for supply in records["token/supply"]) == model.supply
    assert {issue["request_id"]: set(issue["votes"]) for issue in records["token/issue"]} == {
        request: issue["votes"] for request, issue in model.issues.items()
    }
    assert {(each["request_id"], each["organisation"]) for each in records["token/objection"]} == model.objections


def _organisations(records: Records, model: Model) -> None:
    participants = records["participant"]
    assert {
        participant["msp_id"]: (participant["status"], participant["suspended_by"]) for participant in participants
    } == model.status
    assert {
        participant["msp_id"]: {name: participant.get(name) or "" for name in ("name", "description", "contact")}
        for participant in (*participants, *records["profile"])  # A changed profile takes the place of the stored one.
    } == model.profiles
    assert {tuple(consortium["organisations"]) for consortium in records["consortium"]} == {
        tuple(sorted(model.members))
    }
    assert bool(records["closure"]) == model.has_voted_to_close
    assert {outsider["msp_id"] for outsider in records["outsider"]} == model.outsiders
    assert {store["msp_id"]: [*store["former"], store["url"]] for store in records["store"]} == model.stores
    motions = {
        key: (*motion["what"], sorted(motion["votes"]), motion["carried"], motion["signatures"])
        for key, motion in model.motions.items()
    }
    motion = ("kind", "subject", "votes", "carried")
    assert {
        record["request_id"]: (*(record[name] for name in motion), record.get("signatures", {}))
        for record in records["motion"]
    } == motions
    declared = {
        (who, purpose, number): declaration["claim"] | {"revoked": declaration["revoked"]}
        for (who, purpose), made in model.declared.items()
        for number, declaration in enumerate(made, start=1)
    }
    kept = [
        {name: value for name, value in declaration.items() if name != "schema"}
        for declaration in records["declaration"]
    ]
    assert {
        (declaration.pop("participant"), declaration["purpose"], declaration["number"]): declaration
        for declaration in kept
    } == declared
    budgets = {(privacy["participant"], privacy["purpose"]): privacy for privacy in records["privacy"]}
    assert {key: budget["epsilon"] for key, budget in budgets.items()} == model.epsilons
    for key, budget in budgets.items():
        spent = dict(zip(ORDERS, budget["spent"], strict=True))
        for order, _ in LIMITS.values():
            assert spent[order] == model.spent_at(key, order), key
    paid = {(charge["task"], charge["participant"]): (charge["j"], charge.get("again")) for charge in records["charge"]}
    assert paid == model.paid


def _deals(records: Records, model: Model) -> None:
    for order in records["market/order"]:
        deal = model.deals["order", order["buyer"], order["request_id"]]
        assert (order["status"], order["provider"], order["amount"]) == (deal["status"], deal["other"], deal["amount"])
    for offer in records["market/offer"]:
        deal = model.deals["offer", offer["seller"], offer["request_id"]]
        assert (offer["status"], offer["buyer"], offer["amount"]) == (deal["status"], deal["other"], deal["amount"])
        assert set(offer["cancelled_by"]) == deal["asked"]
    assert len(records["market/order"]) + len(records["market/offer"]) == len(model.deals)


def _tasks(records: Records, model: Model) -> None:
    assert {task["id"] for task in records["task"]} == {head["task"] for head in records["head"]} == model.tasks.keys()
    for head in records["head"]:
        task = model.tasks[head["task"]]
        assert {name: head[name] for name in HEAD} == {name: task[name] for name in HEAD}, head["task"]
        assert (head["round"], head["model"], head["counted"]) == (len(task["rounds"]), task["base"], task["judged"])
    assert len(records["round"]) == sum(len(task["rounds"]) for task in model.tasks.values())
    for record in records["round"]:
        round_ = model.tasks[record["task"]]["rounds"][record["number"] - 1]
        for name in ROUND:
            if name != "included" or record["status"] != "aborted":
                assert record[name] == round_[name], f"{name} of round {record['number']} of {record['task']}"
        assert record.get("groups") == round_["groups"], f"groups of round {record['number']} of {record['task']}"
        assert record.get("turns") == round_["turns"], f"turns of round {record['number']} of {record['task']}"
    rounds = {(name, round_["number"]): round_ for name, task in model.tasks.items() for round_ in task["rounds"]}
    exchanged = {
        (record["task"], record["round"], record["number"], record["organisation"]) for record in records["exchange"]
    }
    assert exchanged == {(*key, *posted) for key, round_ in rounds.items() for posted in round_["exchanged"]}
    checked = {(name, *key): claim for name, task in model.tasks.items() for key, claim in task["checked"].items()}
    signed = [{name: value for name, value in record.items() if name != "schema"} for record in records["validation"]]
    assert {(record.pop("task"), record.pop("participant"), record["number"]): record for record in signed} == checked
    settled = {key: (round_["paid"], round_["loss"]) for key, round_ in rounds.items() if round_["paid"] is not None}
    settlements = {(settlement["task"], settlement["round"]): settlement for settlement in records["settlement"]}
    assert {
        key: (settlement["payments"], settlement["metrics"].get("loss")) for key, settlement in settlements.items()
    } == settled
    marked = {key: round_["marked"] for key, round_ in rounds.items() if "marked" in round_}
    recorded = {
        key: (settlement["gain"], settlement["scores"], settlement["grades"])
        for key, settlement in settlements.items()
        if "gain" in settlement
    }
    assert recorded == marked
    standings = {
        (standing["task"], standing["participant"]): (standing["credit"], standing["mean"], standing["doubt"])
        for standing in records["standing"]
    }
    held = {
        (name, who): standing
        for name, task in model.tasks.items()
        for who, standing in task["standings"].items()
        if any(standing)
    }
    assert standings == held
    joined = {(name, who) for name, task in model.tasks.items() for who in task["joined"] if not task["keys"]}
    keys = {(name, who): claim for name, task in model.tasks.items() for who, claim in task["keys"].items()}
    recorded = [{name: value for name, value in masking.items() if name != "schema"} for masking in records["masking"]]
    assert {(masking.pop("task"), masking.pop("participant")): masking for masking in recorded} == keys
    assert {record["series"]: {name: record[name] for name in ("task", "tables")} for record in records["series"]} == (
        model.series
    )
    told = [
        {name: rehearsal[name] for name in ("masked", "secrets") if name in rehearsal}
        for rehearsal in records["rehearsal"]
    ]
    rehearsed = {(name, *key): part for name, task in model.tasks.items() for key, part in task["rehearsed"].items()}
    parts = [(rehearsal["task"], rehearsal["number"], rehearsal["participant"]) for rehearsal in records["rehearsal"]]
    assert dict(zip(parts, told, strict=True)) == rehearsed
    assert {(join["task"], join["participant"]) for join in records["join"]} == joined
    committed = [record for record in records["model"] if record["j"]]
    outcast = {
        (name, round_["j"]): round_["outcast"]
        for (name, _), round_ in rounds.items()
        if round_["status"] == "committed"
    }
    assert {(record["task"], record["j"]): record["refused"] for record in committed} == outcast


def _states(records: Records) -> Any:
    for series in records["series"]:
        yield series["task"], "study opened again"
    for head in records["head"]:
        yield head["task"], f"task {head['status']}"
        yield head["task"], f"task stopped by {head['stopped']}"
    for round_ in records["round"]:
        yield f"{round_['task']}/{round_['number']}", f"round {round_['status']}"
        if round_.get("groups"):
            yield f"{round_['task']}/{round_['number']}", f"masked round {round_['status']}"
        yield f"{round_['task']}/{round_['number']}", f"round in term {min(round_['term'], 1)}"
    for deal in (*records["market/order"], *records["market/offer"]):
        kind = "offer" if "seller" in deal else "order"
        yield f"{kind}/{deal.get('seller') or deal['buyer']}/{deal['request_id']}", f"{kind} {deal['status']}"
    for participant in records["participant"]:
        yield participant["msp_id"], f"participant {participant['status']}"
    for motion in records["motion"]:
        if motion["carried"]:
            yield motion["request_id"], f"motion to {motion['kind']} carried"
    for declaration in records["declaration"]:
        if declaration["revoked"]:
            yield (
                f"{declaration['participant']}/{declaration['purpose']}/{declaration['number']}",
                "declaration revoked",
            )
    for model in records["model"]:
        for code in model["refused"].values():
            yield f"{model['task']}/{model['j']}", f"model without {code}"
    for settlement in records["settlement"]:
        if settlement["payments"]:
            yield f"{settlement['task']}/{settlement['round']}", "round paid"
        if settlement.get("gain"):
            yield f"{settlement['task']}/{settlement['round']}", "round paid by standing"
