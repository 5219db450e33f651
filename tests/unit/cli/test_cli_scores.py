"""`fabric-fl scores` under each rule, on the contract's real rules in memory."""

import json

import numpy as np
import pytest
from shown_names import ONE, THREE, TWO, cells

from fabric_fl import aggregation
from fl_chaincode.hashes import aggregate_digest, proof, result_digest, score_commitment, update_commitment

ORGANISATIONS = ("Org1MSP", "Org2MSP", "Org3MSP")
TASK = """\
schema: 1
id: task-1
trainers: [Org1MSP, Org2MSP, Org3MSP]
validators: [Org1MSP, Org2MSP, Org3MSP]
q: 2
k: 3
min_updates: 2
rounds: 3
start: at once
patience_s: 30
model: {kind: numpy-mlp, architecture: model.json, loss: binary_crossentropy, initial: initial.safetensors}
training: {optimizer: sgd, learning_rate: "0.05", epochs: 1, batch_size: 16}
server: {step: fedavg, learning_rate: "1"}
quantisation: {f: 24, bound: 134217728}
max_examples: 1000
scoring: {rule: standing}
sending: in two steps
budget: 900
masking: false
horizon_rounds: 10
"""
AGGREGATE, NONCE = aggregate_digest(b"\0" * 8), "1" * 64
METRICS = {"loss": 250_000, "num_examples": 38_000_000}
MARKS = {  # what each gives the updates of all three
    "Org1MSP": (170_000, 150_000, 120_000),
    "Org2MSP": (160_000, 155_000, 110_000),
    "Org3MSP": (150_000, 140_000, 150_000),
}


def send(clients, number):
    """Have everybody train."""
    base = clients["Org1MSP"].status("task-1").round.base
    for place, (msp_id, client) in enumerate(clients.items(), start=1):
        commitment = update_commitment("task-1", number, msp_id, base, 10, f"{place:064x}", "0" * 64)
        client.submit_update("task-1", number, commitment)
    for place, client in enumerate(clients.values(), start=1):
        client.reveal_update("task-1", number, digest=f"{place:064x}", size=200, num_examples=10, nonce="0" * 64)


def play(clients, number, marks, rule):
    """Take a round through from the updates to its settlement."""
    send(clients, number)
    base = clients["Org1MSP"].status("task-1").round.base
    model, state = f"{number:064x}", "b" * 64
    opened, scorers = {}, {msp_id: clients[msp_id] for msp_id in marks}
    for msp_id, client in scorers.items():
        scores = dict(zip(ORGANISATIONS, marks[msp_id], strict=True))
        metrics = METRICS if number == 2 else METRICS | {"loss": 400_000}
        opened[msp_id] = {
            "nonce": NONCE,
            "scores": scores,
            "metrics": metrics,
            "new": scores if rule == "merit" else None,
        }
        attestation = {
            "attempt": 1,
            "version": 1,
            "result": result_digest("task-1", number, 1, base, ORGANISATIONS, {}, model, state),
            "included": list(ORGANISATIONS),
            "refused": {},
            "model": model,
            "state": state,
            "fetched": [f"{number:064x}" for number in (1, 2, 3)],
            "proof": proof("task-1", number, 1, msp_id, AGGREGATE),
            "score_commitment": score_commitment("task-1", number, msp_id, **opened[msp_id]),
            "openings": [],
        }
        client.attest("task-1", number, attestation)
    clients["Org1MSP"].commit("task-1", number, AGGREGATE)
    for msp_id, client in scorers.items():
        client.open_scores("task-1", number, **opened[msp_id])
    clients["Org1MSP"].settle("task-1", number)


@pytest.fixture
def rule():
    return "standing"


@pytest.fixture
def paid(call, clients, tmp_path, rule):
    weights = aggregation.Tensors.in_order([("kernel", np.arange(6, dtype=np.float32).reshape(2, 3))])
    (tmp_path / "initial.safetensors").write_bytes(aggregation.encode(aggregation.ModelBlob(weights)))
    (tmp_path / "model.json").write_text('{"layers":[2,3]}\n')
    (tmp_path / "task.yaml").write_text(TASK.replace("standing", rule))
    for client in clients.values():
        client.issue("first", "Org1MSP", 900)
    created = call("task", "create", tmp_path / "task.yaml")
    assert created.exit_code == 0, created.stderr
    play(clients, 1, MARKS, rule)
    play(clients, 2, {"Org1MSP": (0, 0, 0), "Org2MSP": (-20_000, 0, 0), "Org3MSP": (-30_000, 5_000, 0)}, rule)
    return clients


def test_scores_table_shows_contributions_that_average_one_and_their_sparklines(call, paid):
    people, units, curves, rounds, why, metrics = call("scores", "task-1").stdout.strip().split("\n\n")

    assert [cells(line) for line in people.splitlines()] == [  # the ledger's grades are 1.064, 1.019 and 0.840
        ["ORGANISATION", "SELECTED", "ACCEPTED", "REFUSED", "MISSED", "CONTRIBUTION", "SCORES", "PAID"],
        ["Hospital 1", "3", "2", "0", "0", "1.09", "160", "215"],
        ["Hospital 2", "3", "2", "0", "0", "1.05", "150", "206"],
        ["Hospital 3", "3", "2", "0", "0", "0.86", "120", "179"],
    ]
    assert units.startswith("A contribution of 1 is average. Scores are in points: thousandths of the loss")
    assert curves.splitlines() == [
        "Contribution from round 1 to 2 (▁ is 0, ▅ is 1, █ is 2):",
        "Hospital 1  ▅▅  1.09",
        "Hospital 2  ▅▅  1.05",
        "Hospital 3  ▄▄  0.86",
    ]
    assert cells(rounds.splitlines()[1]) == ["ROUND", "LOSS", "SHARE", "Hospital 1", "Hospital 2", "Hospital 3"]
    assert " ".join(rounds.splitlines()[2].split()) == "1 0.400 300 160 / 108 150 / 103 120 / 89"
    assert why.endswith("fabric-fl scores task-1 --explain Org1MSP")
    assert metrics.splitlines()[1:3] == ["VALIDATOR   LOSS    EXAMPLES", "Hospital 1  0.2500  38"]


@pytest.mark.parametrize("rule", ["merit"])
def test_the_table_names_a_member_that_sent_zeros(call, paid):
    play(paid, 3, dict.fromkeys(ORGANISATIONS, (9_000, 8_000, 0)), "merit")  # as in round 2

    assert f"The updates of {THREE} were zero in 2 of 3 scored rounds." in call("scores", "task-1").stdout
    answer = json.loads(call("scores", "task-1", "--format", "json").stdout)
    assert answer["idle"]["Org3MSP"] == {"scored": 3, "zero": 2, "copies": 0, "harmful": 0, "unrelated": 0}


def test_the_table_separates_training_from_checking_if_a_member_did_not_check(call, paid):
    play(paid, 3, dict.fromkeys(ORGANISATIONS[:2], (0, 0, 0)), "standing")

    headings, *rows = (line.split()[-3:] for line in call("scores", "task-1").stdout.splitlines()[:4])
    assert headings == ["TRAINING", "CHECKING", "PAID"]
    assert [int(checking) for _, checking, _ in rows] == [75, 75, 50]
    assert all(int(training) + int(checking) == int(total) for training, checking, total in rows)
    assert json.loads(call("scores", "task-1", "--format", "json").stdout)["payments"]["Org3MSP"]["checking"] == 50


def test_scores_and_round_list_say_why_an_update_was_rejected(call, paid):
    send(paid, 3)
    for voter in ("Org1MSP", "Org3MSP"):
        paid[voter].vote("task-1", 3, "abort", 1, {"Org1MSP": "FL-BLOB-BOUND"})
    paid["Org1MSP"].abort("task-1", 3)

    why = f"the update of {ONE} is refused, because it holds larger values than the task's quantisation.bound allows"
    assert f"\nRefused updates:\n  round 3: {why}\n" in call("scores", "task-1").stdout
    (refusal,) = json.loads(call("scores", "task-1", "--format", "json").stdout)["refusals"]
    assert refusal == {"round": 3, "participants": ["Org1MSP"], "code": "FL-BLOB-BOUND"}
    assert f"Round 3: {why}." in call("round", "list", "task-1").stdout


@pytest.mark.parametrize(
    "command",
    [
        *("balances", "tokens balance", "consortium show", "task list", "task show task-1", "task validators task-1"),
        *("round list task-1", "models list task-1", "models latest task-1", "scores task-1"),
        "scores task-1 --explain Org2MSP",
    ],
)
def test_commands_show_names_and_their_json_has_none(call, paid, command):
    lines = [line for line in call(*command.split()).stdout.splitlines() if "fabric-fl " not in line]
    text = "\n".join(lines).replace(ONE, "Hospital").replace(TWO, "Hospital").replace(THREE, "Hospital")

    assert "Hospital" in text
    assert "MSP" not in text
    assert "Hospital" not in call(*command.split(), "--json").stdout


def test_commands_tell_namesakes_apart_and_show_an_id_only_once(call, paid):
    paid["Org2MSP"].register("Hospital 1")

    assert [cells(line)[0] for line in call("balances").stdout.splitlines()[1:4]] == [
        *(ONE, "Hospital 1 (Org2MSP)", "Hospital 3")
    ]
    assert call("tokens", "balance").stdout.startswith(f"{ONE} has ")


def test_scores_json_has_grades_settlements_and_metrics(call, paid):
    answer = json.loads(call("scores", "task-1", "--format", "json").stdout)

    first = answer["participants"]["Org1MSP"]
    assert (first["grade"], first["score"], first["paid"]) == (1_063_522, 160_000, 215)
    assert answer["rounds"][0]["settlement"]["gain"] == 440_000
    assert answer["metrics"]["Org3MSP"] == METRICS


def test_scores_explain_shows_every_step_of_a_standing_payment(call, paid):
    told = call("scores", "task-1", "--explain", "Org1MSP").stdout

    assert (
        told
        == """\
Hospital 1 was paid 215 of 600 tokens for 2 rounds of the task task-1.
Scores are in points: thousandths of the loss on the scorer's held-out records.
Tokens are whole, so each payment is rounded.

Round 1: 75 tokens for checking and 225 for training.
  The loss after this round is 0.400. The ledger has no loss of the model before it.
  Checking: 75 / 3 validators = 25 tokens.
  Scores for what was new since the round before: 160 by Hospital 2, 150 by Hospital 3.
  The higher score counts: 160 points.
  All updates together have 440 points, and an average one 146.7.
  The middle scores differ by 10. This is doubled.
  So far it has 160 points, and an average organisation 146.7. Doubt adds 20 to either.
  Result: (20 + 160) / (20 + 146.7) = 1.08.
  Contribution, scaled to average 1: 3 x 1.08 / (1.08 + 1.02 + 0.84) = 1.10.
  Training: 225 x 1.10 / 3 = 83 tokens.

Round 2: 75 tokens for checking and 225 for training.
  The loss fell from 0.400 to 0.250.
  Checking: 75 / 3 validators = 25 tokens.
  Scores for what was new since the round before: -20 by Hospital 2, -30 by Hospital 3.
  All updates together have -20 points for what was new, so no points are earned or lost.
  The scores become doubt: 10 between them + 20 = 30, and with earlier rounds the root of 10² + 30² = 31.6. This is doubled.
  So far it has 160 points, and an average organisation 146.7. Doubt adds 63.2 to either.
  Result: (63.2 + 160) / (63.2 + 146.7) = 1.06.
  Contribution, scaled to average 1: 3 x 1.06 / (1.06 + 1.02 + 0.84) = 1.09.
  Training: 225 x 1.09 / 3 = 82 tokens.
"""  # noqa: E501
    )


@pytest.mark.parametrize("rule", ["merit"])
def test_the_first_round_of_the_example_of_merit_is_explained(call, paid):
    first = call("scores", "task-1", "--explain", "Org3MSP").stdout.split("\n\n")[1]

    assert (
        first
        == """\
Round 1: 75 tokens for checking and 225 for training.
  The loss after this round is 0.400. The ledger has no loss of the model before it.
  Checking: 75 / 3 validators = 25 tokens.
  How much it helped: 120 by Hospital 1, 110 by Hospital 2.
    The higher score counts: 120. The typical update has 150.
    Scorers typically disagree by 40, and 3 times that is added to its doubt.
    So far it has 120 points, and a typical member 150.
    Its doubt so far adds neutral points to both: 120² / (150 + 40 / 4) = 90.
    Ratio: (90 + 120) / (90 + 150) = 0.88.
  How much of that was new: 120 by Hospital 1, 110 by Hospital 2.
    The higher score counts: 120. The typical update has 150.
    Scorers typically disagree by 40. Its own disagree by 40, which is added to its doubt.
    So far it has 120 points, and a typical member 150.
    Its doubt so far adds neutral points to both: 40² / (150 + 40 / 4) = 10.
    Ratio: (10 + 120) / (10 + 150) = 0.81.
  Result: the lower of 0.88 for helping and 2 x 0.81 for new work is 0.88.
  Contribution, scaled to average 1: 3 x 0.88 / (1.04 + 1.00 + 0.88) = 0.90.
  Training: 225 x 0.90 / 3 = 68 tokens."""
    )


@pytest.mark.parametrize("rule", ["leave-one-out"])
def test_leave_one_out_is_explained_and_has_contributions(call, paid):
    told = call("scores", "task-1", "--explain", "Org1MSP").stdout

    assert "The lower score counts: 150 points.\n  Training: 300 x 150 / (150 + 140 + 110) = 113 tokens." in told
    assert "The loss fell from 0.400 to 0.250." in told
    assert told.endswith("Training: nothing, because only a score above 0 is paid.\n")
    assert [cells(line)[5] for line in call("scores", "task-1").stdout.splitlines()[1:4]] == ["1.12", "1.05", "0.82"]


def test_scores_explain_is_available_as_json(call, paid):
    answer = json.loads(call("scores", "task-1", "--explain", "Org3MSP", "--format", "json").stdout)

    assert [round_["paid"] for round_ in answer["rounds"]] == [89, 90]
    assert answer["rounds"][0]["marks"] == {"Org1MSP": 120_000, "Org2MSP": 110_000}
    assert answer["rounds"][0]["standing"]["credit"] == 120_000
    assert "merit" not in answer["rounds"][0]


def test_scores_explain_rejects_an_organisation_outside_the_task(call, paid):
    result = call("scores", "task-1", "--explain", "Org9MSP")

    assert result.exit_code == 2
    assert "Org9MSP does not take part in task-1. Its organisations are Org1MSP, Org2MSP, Org3MSP." in result.stderr


@pytest.mark.parametrize("rule", ["leave-one-out"])
def test_the_creator_of_a_task_is_warned_of_leave_one_out(call, paid, tmp_path):
    assert "note: The rule leave-one-out pays for" in call("task", "create", tmp_path / "task.yaml").stderr
