"""Approvals: an organisation takes part only in exactly what an approver has approved."""

import hashlib
import json
import threading
from dataclasses import replace
from types import SimpleNamespace

import pytest
from approvals import ask as approvals_ask
from specifications import specification

from fabric_fl.data import ReadingOptions
from fabric_fl.jobs.approval_policy import ApprovalPolicy
from fabric_fl.ledger.memory import MemoryLedger
from fabric_fl.ledger.waiting import declined
from fabric_fl.reporting.withdrawal_text import REFUSED
from fabric_fl.workspace.actions import declare_approved
from fabric_fl.workspace.approval_requests import ApprovalCheck, RunInputs, decline, request_approval
from fabric_fl.workspace.approvals import (
    BY_CERTIFICATE,
    BY_PASSKEY,
    ON_PAPER,
    ApprovalError,
    ApprovalMissing,
    Approvals,
)
from fabric_fl.workspace.folder import Workspace
from fabric_fl.workspace.users import Actor, Passkey, UserStore
from hlf.profile import ParticipantFile

ORGANISATIONS = ("Org1MSP", "Org2MSP", "Org3MSP")
SCHEMA = {
    "columns": [
        {"name": "age", "kind": "number", "low": "0", "high": "120"},
        {"name": "ward", "kind": "category", "levels": [{"name": "north"}, {"name": "south"}]},
        {"name": "smokes", "kind": "yes-no"},
        {"name": "sick", "kind": "yes-no"},
    ],
    "target": "sick",
}
WORDS = ("yes", "no")
ROWS = [
    f"{20 + row},{'north' if row % 3 else 'south'},{WORDS[row % 2 == 0]},{WORDS[row % 4 > 0]},A{row}"
    for row in range(60)
]


@pytest.fixture
def ledger():
    ledger = MemoryLedger(ORGANISATIONS)
    clients = {msp_id: ledger.client(msp_id) for msp_id in ORGANISATIONS}
    clients["Org1MSP"].init_consortium()
    for msp_id, name in zip(ORGANISATIONS, ("St Mary", "Uniklinik", "Clinique Est"), strict=True):
        clients[msp_id].register(name)
    whose = {"trainers": list(ORGANISATIONS), "validators": list(ORGANISATIONS), "min_updates": 3}
    masked = {"masking": {"groups": 1}, "scoring": {"rule": "none"}}
    spec = specification(id="lungs", model__kind="numpy-mlp", data=json.dumps(SCHEMA), **whose, **masked)
    clients["Org1MSP"].create_task(spec)
    clients["Org3MSP"].chain = ledger
    return clients["Org3MSP"]


@pytest.fixture
def desk(tmp_path):
    return Workspace(tmp_path)


@pytest.fixture
def part(tmp_path):
    table = tmp_path / "export.csv"
    table.write_text("\n".join(["age,ward,smokes,sick,name", *ROWS]))
    private = tmp_path / "private"
    private.mkdir()
    settings = ParticipantFile("Org3MSP", "fl", "fl", private, "store", {}, approval=True)
    return RunInputs(settings, table)


def asked(desk, ledger, part, by="Max"):
    return request_approval(desk, ledger, "lungs", part, by)


def test_the_page_says_what_stays_what_leaves_and_who_could_learn_more(desk, ledger, part):
    page = asked(desk, ledger, part).statement

    assert page.title == "May Clinique Est take part in “lungs”?"
    assert page.about == "Asked by St Mary. Also invited: Uniklinik. 60 records of export.csv are prepared."
    assert "Columns that this question does not use: name." in page.stays
    assert page.leaves[-1].startswith("All of these are masked")
    told = dict(page.learn)
    assert "only the sum of those of St Mary, Uniklinik, Clinique Est" in told["Any other member, acting alone"]
    together = told["Several members, if they collude"]
    assert together.startswith("St Mary and Uniklinik together can read what you send.")
    # the rows 0, 12, 24, 36 and 48 are those that 2, 3 and 4 divide
    assert "5 with ward: south, smokes: no and sick: yes" in together
    assert [each.partition(" on ")[0] for each in page.earlier] == ["Your organisation has joined no earlier question"]


def test_without_an_approval_nobody_takes_part(desk, ledger, part):
    task, permission = ledger.task("lungs"), ApprovalCheck(desk, part)

    with pytest.raises(ApprovalMissing, match="needs an approval before") as missing:
        permission.require(task)
    assert missing.value.code == "FL-APPROVAL-MISSING"
    assert "fabric-fl approval ask lungs" in missing.value.remedy
    page = asked(desk, ledger, part)
    Approvals(desk).approve("lungs", page.digest, "Anna", ON_PAPER)
    assert permission.require(task).asked.digest == page.digest


def test_no_approval_is_needed_if_the_organisation_does_not_require_one(desk, ledger, part):
    free = replace(part, settings=replace(part.settings, approval=False))
    assert ApprovalCheck(desk, free).require(ledger.task("lungs")) is None


@pytest.mark.parametrize("change", ["table", "match", "holdout", "plan"])
def test_changed_table_match_holdout_or_plan_needs_a_new_approval(desk, ledger, part, change):
    Approvals(desk).approve("lungs", asked(desk, ledger, part).digest, "Anna", ON_PAPER)
    task = ledger.task("lungs")
    if change == "table":
        part.data.write_text(part.data.read_text() + "\n44,north,no,no,B1")
    elif change == "match":
        part = replace(part, reading=ReadingOptions(missing=("no",)))
    elif change == "holdout":
        part = replace(part, holdout=0.2)
    else:
        task = replace(task, rounds=task.rounds + 1)

    with pytest.raises(ApprovalMissing, match="is not what Anna has approved"):
        ApprovalCheck(desk, part).require(task)


def test_newer_exports_can_be_approved_in_advance_and_show_only_their_changes(desk, ledger, part):
    approvals, task = Approvals(desk), ledger.task("lungs")
    first = asked(desk, ledger, part)
    part.data.write_text(part.data.read_text() + "".join(f"\n{40 + row},north,no,no,B{row}" for row in range(12)))
    newer = asked(desk, ledger, part)
    assert newer.statement.changes(first.statement)[0] == "12 more records."

    approvals.approve("lungs", newer.digest, "Anna", ON_PAPER, newer=True)
    part.data.write_text(part.data.read_text() + "\n44,north,no,no,C1")
    assert ApprovalCheck(desk, part).require(task) is not None


@pytest.mark.parametrize(
    "rows",
    [[row.replace(",A", ",Z") for row in ROWS], [*ROWS, *(f"{row}x" for row in ROWS), "44,north,no,no,C1"], ROWS[:25]],
    ids=["other people", "more than twice as long", "most are gone"],
)
def test_newer_exports_do_not_include_another_table(desk, ledger, part, rows):
    Approvals(desk).approve("lungs", asked(desk, ledger, part).digest, "Anna", ON_PAPER, newer=True)
    part.data.write_text("\n".join(["age,ward,smokes,sick,name", *rows]))

    with pytest.raises(ApprovalMissing, match="the table is not what Anna has approved"):
        ApprovalCheck(desk, part).require(ledger.task("lungs"))


def test_a_refusal_counts_although_no_approval_is_needed(desk, ledger, part):
    free = replace(part, settings=replace(part.settings, approval=False))
    Approvals(desk).decline("lungs", asked(desk, ledger, free).digest, "Anna", ON_PAPER, "No consent.")
    asked(desk, ledger, replace(free, holdout=0.3))  # asking about something else does not undo it

    with pytest.raises(ApprovalMissing, match="Anna has refused the approval of lungs: No consent"):
        ApprovalCheck(desk, free).require(ledger.task("lungs"))


@pytest.mark.parametrize("name", ["Uniklinik", "uni\u200bklinik\u202e", "Uniklinik (Org2MSP)"])
def test_a_member_cannot_pass_for_another(desk, ledger, part, name):
    ledger.chain.client("Org1MSP").update_profile(name=name)
    about = asked(desk, ledger, part).statement.about

    assert "(Org1MSP). Also invited" in about
    assert "\u202e" not in about


def test_a_page_that_has_changed_meanwhile_is_not_approved(desk, ledger, part):
    read = asked(desk, ledger, part)
    part.data.write_text(part.data.read_text() + "\n44,north,no,no,B1")
    asked(desk, ledger, part)

    with pytest.raises(ApprovalError, match="changed since you read it"):
        Approvals(desk).approve("lungs", read.digest, "Anna", ON_PAPER)


def test_declining_or_withdrawing_cancels_every_earlier_approval(desk, ledger, part):
    approvals, permission, task = Approvals(desk), ApprovalCheck(desk, part), ledger.task("lungs")
    digest = asked(desk, ledger, part).digest
    approvals.approve("lungs", digest, "Anna", ON_PAPER)
    approvals.withdraw("lungs", "Anna", ON_PAPER, "A patient has objected.")

    with pytest.raises(ApprovalMissing, match="Anna has taken back the approval of lungs: A patient has objected"):
        permission.require(task)
    approvals.approve("lungs", digest, "Anna", ON_PAPER)
    assert permission.require(task) is not None
    approvals.decline("lungs", digest, "Berta", ON_PAPER, "The ethics vote is missing.")
    with pytest.raises(ApprovalMissing, match="Berta has refused"):
        permission.require(task)
    decided = [decision.what for decision in approvals.decisions("lungs")]
    assert decided == ["refused", "approved", "taken back", "approved"]


def test_approving_another_table_does_not_revive_a_withdrawn_approval(desk, ledger, part):
    approvals, first_table = Approvals(desk), part.data.read_text()
    approvals.approve("lungs", asked(desk, ledger, part).digest, "Anna", ON_PAPER)
    approvals.withdraw("lungs", "Anna", ON_PAPER, "A patient has objected.")
    part.data.write_text(first_table.removesuffix(ROWS[-1]))
    approvals.approve("lungs", asked(desk, ledger, replace(part)).digest, "Anna", ON_PAPER)
    assert ApprovalCheck(desk, replace(part)).require(ledger.task("lungs")) is not None

    part.data.write_text(first_table)

    with pytest.raises(ApprovalMissing, match="the table is not what Anna has approved"):
        ApprovalCheck(desk, replace(part)).require(ledger.task("lungs"))


def test_withdrawn_approval_ends_a_running_job(desk, consortium):
    """This holds for an SDK program too, and before it sends an update that it has just trained."""
    consortium.create_task(k=3)  # so that this organisation is selected
    approvals, ledger = Approvals(desk), consortium.ledgers["Org1MSP"]
    approvals.approve(consortium.task, approvals_ask(desk, consortium.task).digest, "Anna", ON_PAPER)

    def withdraw(step, *_):
        if step == "trained":
            approvals.withdraw(consortium.task, "Anna", ON_PAPER, "A patient has objected.")

    with consortium.participant("Org1MSP", on_step=withdraw) as me:
        me.profile = desk.profile
        for _ in range(2):  # starting again does not help
            with pytest.raises(ApprovalMissing, match="Anna has taken back the approval"):
                me.run(consortium.task)
    assert not ledger.status(consortium.task).submitted


def test_withdrawn_approval_ends_a_job_that_is_waiting(desk, consortium):
    consortium.create_task(k=3, start="joined", patience_s=300)
    approvals, ledger = Approvals(desk), consortium.chain.client("Org1MSP")
    approvals.approve(consortium.task, approvals_ask(desk, consortium.task).digest, "Anna", ON_PAPER)

    def withdraw_after_joining(task):
        if consortium.steps and approvals.current_approval(task):
            approvals.withdraw(task, "Anna", ON_PAPER, "A patient has objected.")
        return consortium.ledgers["Org1MSP"].status(task)

    ledger.status = withdraw_after_joining
    me = consortium.participant("Org1MSP", ledger=ledger)
    me.profile = desk.profile
    with pytest.raises(ApprovalMissing, match="A patient has objected"):
        consortium.run([me], seconds=60)
    assert [step for _, step, _ in consortium.steps] == ["joined"]


def test_approved_counts_do_not_cover_a_model(ledger, part):
    data = json.dumps(SCHEMA | {"plan": {"question": "Who is sick?"}})
    training = replace(ledger.task("lungs"), data=data)
    counting = replace(training, id="lungs-data", model=replace(training.model, kind="counts"))

    assert part.basis(counting) != part.basis(training)


@pytest.mark.parametrize("has_hands", [False, True])
def test_approval_is_checked_with_the_digest_formula_of_its_version(desk, ledger, part, has_hands):
    """The first approvals hashed only the plan of a training task, and had no `hands`. Later ones must not do so."""
    terms = SCHEMA | {"plan": {"question": "Who is sick?"}}
    training = replace(ledger.task("lungs"), data=json.dumps(terms))
    Approvals(desk).approve("lungs", asked(desk, ledger, part).digest, "Anna", ON_PAPER)
    (file,) = (desk.approvals / "lungs").glob("[0-9]*.json")
    stored = json.loads(file.read_text())
    plan = json.dumps({"data": terms, "masked": True, "trainers": ORGANISATIONS}, sort_keys=True)
    stored["asked"]["basis"]["plan"] = hashlib.sha256(plan.encode()).hexdigest()
    if not has_hands:
        del stored["asked"]["hands"]
    file.write_text(json.dumps(stored))

    if not has_hands:
        assert ApprovalCheck(desk, part).require(training).who == "Anna"
        training = replace(training, trainers=ORGANISATIONS[1:])
    with pytest.raises(ApprovalMissing, match="the plan is not what Anna has approved"):
        ApprovalCheck(desk, part).require(training)


def test_a_table_that_is_replaced_while_it_is_read_is_not_the_approved_one(desk, ledger, part):
    Approvals(desk).approve("lungs", asked(desk, ledger, part).digest, "Anna", ON_PAPER)
    approved, export = part.data.read_text(), part.data.with_suffix(".new")
    export.write_text(approved)
    part.data.write_text(approved + "\n44,north,no,no,B1")  # this one is read, and the approved one is hashed

    with pytest.raises(ApprovalMissing, match="changed while it was read"):
        ApprovalCheck(desk, part).require(ledger.task("lungs"), lambda: export.replace(part.data))


def test_self_approval_is_rejected_once_there_is_a_second_approver(desk, ledger, part):
    approvals, house = Approvals(desk), UserStore(desk)
    digest = asked(desk, ledger, part, by="Max").digest
    approvals.approve("lungs", digest, "Max", BY_CERTIFICATE)  # there is no other approver

    anna, word = house.invite("Anna", ["approver"], "Max")
    house.accept(word, Passkey("a2V5", "MFkw", 0, "2026-01-01"))
    with pytest.raises(ApprovalError, match="has added this table") as refused:
        approvals.approve("lungs", digest, "Max", BY_CERTIFICATE)
    assert refused.value.remedy == "Another person must approve it: Anna."
    approvals.approve("lungs", digest, anna.name, BY_PASSKEY)
    with pytest.raises(ApprovalError, match="has added this table"):
        approvals.approve("lungs", digest, "max", ON_PAPER)
    hers = asked(desk, ledger, replace(part, holdout=0.3), by="Anna").digest
    with pytest.raises(ApprovalError, match="has added this table"):
        approvals.approve("lungs", hers, "Anna", BY_PASSKEY)


def test_request_digest_depends_on_a_secret_and_is_stable_for_the_same_request(desk, ledger, part):
    first = asked(desk, ledger, part)
    again = replace(first, secret="00" * 32)

    assert first.digest != again.digest
    assert asked(desk, ledger, part) == first  # who asks for the same page again gets the same one


def test_declining_a_task_is_visible_on_the_ledger(ledger):
    assert declined(ledger, ledger.status("lungs")) == ()
    assert decline(ledger, "lungs") == REFUSED
    assert declined(ledger, ledger.status("lungs")) == ("Org3MSP",)


@pytest.mark.parametrize("name", ["../people", "", "a/b", "A"])
def test_approvals_reject_a_task_id_that_is_a_path(desk, name):
    with pytest.raises(ApprovalError, match="not a question"):
        Approvals(desk).latest_request(name)


@pytest.fixture
def purposeful(ledger, part):
    """The same task for a purpose: each trainer has declared some data for it, and this one an earlier export."""
    clients = {msp_id: ledger.chain.client(msp_id) for msp_id in ORGANISATIONS}
    for client in clients.values():
        client.declare("cancer", 1, digest="e" * 64, num_examples=59, last_round=8)
    spec = ledger.task("lungs").to_json() | {"id": "purposeful", "purpose": "cancer"}
    clients["Org1MSP"].create_task({name: value for name, value in spec.items() if name not in ("sponsor", "seed")})
    return SimpleNamespace(ledger=ledger, msp_id="Org3MSP")


def approve(desk, own, part, **options):
    page = request_approval(desk, own.ledger, "purposeful", part, "Max")
    return Approvals(desk).approve(
        *("purposeful", page.digest, "Anna", ON_PAPER),
        declare=lambda asked: declare_approved(own, asked, part.settings.private),
        **options,
    )


def test_approval_declares_the_table_for_the_tasks_purpose(desk, purposeful, part):
    decision = approve(desk, purposeful, part)

    assert (
        "That this table may be used for cancer, and how many records it has. This is declared now."
        in decision.asked.statement.known
    )
    earlier, newest = purposeful.ledger.declarations("Org3MSP")
    assert (newest.purpose, newest.number, newest.num_examples) == ("cancer", 2, 60)
    assert newest.last_round == earlier.last_round == 8  # what the organisation has decided stays
    approve(desk, purposeful, part)
    assert len(purposeful.ledger.declarations("Org3MSP")) == 2  # the same table is declared once
    assert Approvals(desk).latest_request("purposeful").declares.reading == part.reading


@pytest.mark.parametrize(
    ("change", "why"),
    [
        (lambda data: data.unlink(), "it is not on this computer any more"),
        (lambda data: data.write_text("age\n5\n"), "it has changed since Max asked"),
    ],
)
def test_approval_fails_if_the_table_cannot_be_declared(desk, purposeful, part, change, why):
    page = request_approval(desk, purposeful.ledger, "purposeful", part, "Max")
    change(part.data)
    with pytest.raises(ApprovalError, match=f"nothing is approved.*for cancer: {why}"):
        Approvals(desk).approve(
            *("purposeful", page.digest, "Anna", ON_PAPER),
            declare=lambda asked: declare_approved(purposeful, asked, part.settings.private),
        )
    assert Approvals(desk).decisions("purposeful") == []


def test_approval_fails_with_a_reason_if_the_organisation_may_not_declare(desk, purposeful, part):
    trainer = SimpleNamespace(ledger=purposeful.ledger.chain.client("Org3MSP", roles=["trainer"]), msp_id="Org3MSP")
    with pytest.raises(ApprovalError, match=r"cannot be declared for cancer: .*admin"):
        approve(desk, trainer, part)
    assert Approvals(desk).decisions("purposeful") == []


def test_requiring_approvals_keeps_the_word_always(desk):
    file = desk.profile / "participant.json"
    file.write_text('{"approval": "always"}')
    Approvals(desk).require_approvals(Actor("Eve"))
    assert json.loads(file.read_text()) == {"approval": "always"}


@pytest.mark.parametrize("setting", ["needed", "always"])
def test_a_program_without_an_approval_is_stopped(desk, consortium, setting):
    fields = {"schema": 1, "msp_id": "Org1MSP", "channel": "fl", "chaincode": "fl", "private": "private"}
    fields |= {"store": "blobs", "stores": {}, "approval": setting}
    (desk.profile / "participant.json").write_text(json.dumps(fields))
    consortium.create_task(k=3)
    ledger, stop = consortium.ledgers["Org1MSP"], threading.Event()

    def run():
        """Return whether an update is sent."""
        stop.clear()
        with consortium.participant("Org1MSP", on_step=lambda *_: stop.set()) as me:
            me._member.approvals = ApprovalPolicy(desk.profile, is_required=True)
            me.run(consortium.task, stop=stop)
        return bool(ledger.status(consortium.task).submitted)

    with pytest.raises(ApprovalMissing, match="fabric-fl approval ask task-1"):
        run()
    assert not ledger.status(consortium.task).submitted
    page = request_approval(
        desk, ledger, consortium.task, RunInputs(ParticipantFile.load(desk.profile / "participant.json")), "Max"
    )
    Approvals(desk).approve(consortium.task, page.digest, "Anna", ON_PAPER)
    assert run()
