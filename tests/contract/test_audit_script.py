"""examples/audit.sh, which shares no code with the contract, against saved answers of the contract."""

import json
import random
import shutil
import subprocess
from pathlib import Path

import pytest
from contract_scenario import ORG1, ORG2, ORG3, Scenario
from organisations import TASK as TRAINED
from soaking import times
from specifications import ORGANISATIONS, TASK

from fl_chaincode.canonical import MAX_INTEGER, H

SCRIPT = Path(__file__).parents[2] / "examples" / "audit.sh"
pytestmark = pytest.mark.skipif(
    not (shutil.which("jq") and shutil.which("bc")), reason="jq or bc is missing: the auditor's script was not tried"
)


def save(folder, task, read):
    """Save what docs/audit/audit.md saves; `read` returns a query's answer."""
    for name, function in {
        "task": "tasks:Read",
        **{each: f"{each}:List" for each in ("rounds", "models", "scores")},
    }.items():
        (folder / f"{name}.json").write_text(json.dumps(read(function, task)))
    (folder / "consortium.json").write_text(json.dumps(read("consortium:Read")))
    page = json.dumps({"kind": "election", "where": {"task": task}, "size": 1000})
    (folder / "elections.json").write_text(json.dumps(read("records:Page", page)))
    numbers = [str(each["number"]) for each in read("rounds:List", task)]
    for name in ("updates", "attestations"):
        (folder / f"{name}.json").write_text("\n".join(json.dumps(read(f"{name}:List", task, n)) for n in numbers))


def audit(folder):
    done = subprocess.run(["sh", SCRIPT, folder], capture_output=True, text=True, check=False)
    return done.returncode, [line for line in (done.stdout + done.stderr).splitlines() if "MISSING" not in line]


def played(draw, rule, largest, groups=0):
    """Return a ledger with three rounds of random scores, in which some scorers are late, small or silent."""
    scenario = Scenario(draw.choice((3, 4, 5, 5)))
    validators = list(scenario.organisations)
    trainers = [f"Org{number}MSP" for number in range(1, 3 * groups + 1)] or validators
    scoring = {"rule": rule, "cap_percent": draw.choice((110, 200))}
    budget = 0 if rule == "none" else draw.choice((1000, MAX_INTEGER - draw.randrange(100)))
    for trainer in sorted({*trainers} - {*validators}):
        scenario.add_non_member(trainer, trainer)
    scenario.create(
        trainers=trainers,
        validators=validators,
        q=len(validators) // 2 + 1,
        k=len(trainers),
        min_updates=3,
        rounds=3,
        budget=budget,
        scoring=scoring,
        **({"masking": {"groups": groups}} if groups else {}),
    )
    for trainer in trainers if groups else ():
        scenario.call(trainer, "masks:Join", TASK, {"public": H("a key", trainer)[:62] + "00", "num_examples": 100})
    records = {who: draw.choice((5, 100, 100)) for who in ORGANISATIONS}
    scenario.metrics_of = lambda who, _: {"num_examples": records[who]}
    for number in (1, 2, 3):
        play(scenario, draw, number, rule, largest)
    return scenario


def play(scenario, draw, number, rule, largest, *, is_late=True):
    round_ = scenario.round(number)
    units = [group[0] for group in round_.get("groups", ())] or round_["selected"]
    if "groups" in round_:
        for who in round_["selected"]:
            digest = scenario.opening_of(who, number)["digest"]
            scenario.call(who, "updates:Publish", TASK, number, {"digest": digest, "size": 1000})
    else:
        scenario.submit_and_reveal(number)

    def scores(usual):
        scored = [unit for unit in units if draw.random() > 0.02]
        return {unit: usual[unit] - draw.randint(0, largest // draw.choice((2, 50))) for unit in scored}

    helped, new = ({unit: draw.randint(-largest // 2, largest) for unit in units} for _ in range(2))
    given = {
        who: {"scores": scores(helped)} | ({"new": scores(new)} if rule == "merit" else {})
        for who in round_["validators"]
    }
    *early, late = draw.sample(round_["validators"], len(given))
    for who in early if is_late else given:
        scenario.attest(who, number, **({} if rule == "none" else given[who]))
    scenario.call(ORG1, "rounds:Commit", TASK, number, scenario.aggregate(number))
    if rule == "none":
        return
    scenario.attest(late, number, **given[late])
    for who, opened in given.items():
        scenario.call(who, "scores:Open", TASK, number, scenario.score_opening(who, number, {}) | opened)
    scenario.call(ORG1, "rounds:Settle", TASK, number)


@pytest.mark.soak
@pytest.mark.parametrize("largest", [9, 10**6, 10**12, MAX_INTEGER - 1])
@pytest.mark.parametrize(
    ("rule", "groups"),
    [("merit", 0), ("merit", 3), ("standing", 0), ("standing", 1), ("leave-one-out", 0), ("none", 0)],
)
def test_audit_script_recomputes_the_contracts_payments_exactly(tmp_path, rule, groups, largest):
    for seed in range(times(1, 12)):
        save(tmp_path, TASK, played(random.Random(f"{rule} {largest} {seed}"), rule, largest, groups).read)

        status, lines = audit(tmp_path)

        assert status == 3, (seed, lines)  # These updates have no files.
        assert lines[0].startswith("Quorums hold; 0 files")


def edit(file, alter):
    records = json.loads(file.read_text())
    alter(records)
    file.write_text(json.dumps(records))


def test_a_committed_round_that_is_not_paid_fails(tmp_path):
    scenario = Scenario(3)
    scenario.create(budget=900)
    scenario.submit_and_reveal(1)
    for validator in (ORG1, ORG2):
        scenario.attest(validator, 1)
    scenario.call(ORG1, "rounds:Commit", TASK, 1, scenario.aggregate(1))
    save(tmp_path, TASK, scenario.read)

    assert audit(tmp_path) == (1, ["DIFFERS round 1: it is committed, but has not been scored and paid"])


@pytest.fixture
def elected(tmp_path):
    """The records of a task whose three validators, with a quorum of three, elected a quorum of two for round 2."""
    scenario = Scenario(3)
    scenario.create(q=3, budget=0, scoring={"rule": "none", "cap_percent": 200})
    for who in (ORG1, ORG2, ORG3):
        scenario.call(who, "validators:Vote", TASK, {"term": 0, "validators": [ORG1, ORG2, ORG3], "q": 2})
    for number in (1, 2):
        play(scenario, random.Random(0), number, "none", 9, is_late=False)
    save(tmp_path, TASK, scenario.read)
    return tmp_path


@pytest.mark.parametrize(
    "change",
    [{"included": [ORG1]}, {"refused": {ORG3: "FL-BLOB-SIZE"}}, {"state": "0" * 64}, {"lengths": {"usual": "1"}}],
)
def test_a_model_fails_whose_record_differs_from_what_was_attested(elected, change):
    edit(elected / "models.json", lambda models: models[1].update(change))

    status, lines = audit(elected)

    assert (status, "DIFFERS round 1: only [] attested the committed result" in lines) == (1, True)


def test_a_quorum_below_the_tasks_fails_unless_a_quorum_has_elected_it(elected):
    assert audit(elected)[0] == 3

    edit(elected / "elections.json", lambda page: page["records"].pop())

    validators = '["Org1MSP","Org2MSP","Org3MSP"]'
    assert audit(elected) == (
        1,
        [f"DIFFERS round 2: the quorum of 2 among {validators} is not that of the task, and was not elected"],
    )


@pytest.mark.parametrize(
    ("changes", "complaint"),
    [
        ({"q": 2}, "is not that of the task"),
        ({"q": 1}, "is no majority"),
        ({"validators": [ORG1, ORG2, ORG3, "Org4MSP"]}, "is not that of the task"),
        ({"status": "aborted"}, "it has a model, but is not committed"),
    ],
)
def test_a_round_with_another_quorum_fails(elected, changes, complaint):
    edit(elected / "rounds.json", lambda rounds: rounds[0].update(changes))

    status, lines = audit(elected)

    assert (status, any(line.startswith("DIFFERS round 1") and complaint in line for line in lines)) == (1, True), lines


def test_a_model_that_no_majority_of_the_members_attested_gets_a_warning(elected):
    edit(elected / "consortium.json", lambda record: record["organisations"].extend(["A", "B", "C"]))

    assert audit(elected)[1][0] == "WARNING round 1: only 3 of the 6 present members attested it"


def change(file, old, new):
    text = file.read_text()
    assert old in text
    file.write_text(text.replace(old, new, 1))


def test_audit_script_detects_altered_records_and_files(consortium, tmp_path):
    consortium.create_task(rounds=1, k=3, min_updates=3, budget=900, scoring={"rule": "merit"})
    consortium.run()
    ledger, sound = consortium.ledgers[ORG1], tmp_path / "sound"
    for store in consortium.folder.glob("*/store"):
        shutil.copytree(store, sound / "files", dirs_exist_ok=True)
    save(sound, TRAINED, lambda *query: json.loads(ledger._evaluate(*query)))
    update = f"files/{ledger.updates(TRAINED, 1)[1].reveal.digest}"
    paid = ledger.scores(TRAINED).rounds[0].settlement.payments[ORG1]

    def altered(name, alter):
        copy = tmp_path / "altered"
        shutil.rmtree(copy, ignore_errors=True)
        alter(shutil.copytree(sound, copy) / name)
        return audit(copy)

    assert audit(sound) == (
        0,
        [
            "Quorums hold; 4 files match their digests; "
            "13 shares, scores, contributions and payments follow from the opened scores.",
            "Not checked: signatures, that each model is the sum of its updates, "
            "that scores were measured honestly, and balances.",
        ],
    )
    assert altered(update, lambda file: (file.unlink(), file.write_bytes((sound / update).read_bytes() + b" "))) == (
        1,
        ["DIFFERS round 1: the update of Org2MSP has another digest than the ledger records"],
    )
    payment = '"payments": {"Org1MSP": '
    assert altered("scores.json", lambda file: change(file, f"{payment}{paid}", f"{payment}{paid + 1}")) == (
        1,
        [
            f"DIFFERS the ledger has  round 1: payment to Org1MSP {paid + 1}",
            f"DIFFERS the scores give round 1: payment to Org1MSP {paid}",
        ],
    )
    status, lines = altered("attestations.json", lambda file: change(file, '"result": "', '"result": "0'))
    assert (status, lines[0]) == (1, 'DIFFERS round 1: only ["Org2MSP","Org3MSP"] attested the committed result')
    assert altered(update, Path.unlink)[0] == 3
    assert altered("updates.json", lambda file: file.write_text("[]"))[0] == 4
    assert altered("task.json", lambda file: change(file, '"budget": 900', '"budget": "quit"'))[0] == 4
    assert altered("scores.json", Path.unlink)[0] == 4
