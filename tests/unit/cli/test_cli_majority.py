"""Members withdraw, leave, are suspended and are dismissed: the others can still decide, or have been warned."""

import random
import shlex
from collections.abc import Iterator
from contextlib import suppress

import pytest
from soaking import times

from fabric_fl.ledger import LedgerRefused
from fabric_fl.ledger.memory import MemoryLedger
from fabric_fl.ledger.waiting import available_participants
from fabric_fl.network import Consortium
from fabric_fl.network.directory import Home
from fabric_fl.network.plan import NetworkPlan, resolve_ports, save
from fabric_fl.reporting.majority import Voters
from fabric_fl.reporting.nextstep import next_steps

WARNING = "warning: After this, no vote can pass"
EXITS = ("withdraw", "leave")
STEPS = (*EXITS, "pause", "suspend", "dismiss", "remove")


def ids(count: int) -> tuple[str, ...]:
    return tuple(f"Org{number}MSP" for number in range(1, count + 1))


def of(*counts: int):
    return pytest.mark.parametrize("organisations", [ids(count) for count in counts], ids=map(str, counts))


@pytest.fixture
def run(call, clients, tmp_path):
    """Run a command as the organisation with an MSP ID, in a folder that has a network's plan."""
    home, plan = Home.at(tmp_path), NetworkPlan("devnet", Consortium.default(len(clients)).on_free_ports())
    save(home, plan, resolve_ports(home, plan))
    return lambda who, *words: call(*words, organisation=[*clients].index(who) + 1)


def voting(ledger) -> list[str]:
    return [each for each in ledger.consortium().organisations if ledger.participant(each).status == "active"]


def standing(ledger) -> tuple:
    return ledger.consortium(), ledger.participants()


def can_issue_tokens(chain: MemoryLedger) -> bool:
    """Try on a copy of the ledger: the active members remove those that have withdrawn, and then issue tokens."""
    trial = MemoryLedger(())
    trial._chain._committed = dict(chain._chain._committed)
    reader = trial.client("Org1MSP")
    voters = [trial.client(each) for each in voting(reader)]
    for gone in (each.msp_id for each in reader.participants() if each.status == "withdrawn"):
        for voter in voters:
            with suppress(LedgerRefused):
                voter.vote_on_motion(voter.request_for("remove", gone), "remove", gone)
    return any(voter.issue("trial", "Org1MSP", 1).issued for voter in voters)


def take(run, ledger, step: str, subject: str) -> list[str]:
    """Take a step with the commands that people use, and return what each command has printed to stderr."""
    own = {
        "withdraw": ("participant", "withdraw", "--yes"),
        "leave": ("consortium", "leave", "--yes"),
        "pause": ("participant", "suspend"),
    }
    if step in own:
        return [run(subject, *own[step]).stderr]
    words = ("dismiss", subject, "--no-wait") if step == "dismiss" else ("vote", step, subject)
    printed, before = [], standing(ledger)
    for voter in sorted(voting(ledger), key=subject.__eq__):
        printed.append(run(voter, "consortium", *words).stderr)
        if standing(ledger) != before:
            break
    return printed


def orders(chain, draw_count: int, record_property) -> Iterator[random.Random]:
    """Yield a seeded source for each order of steps, and start each from the ledger as it is now."""
    start = dict(chain._chain._committed)
    for seed in range(draw_count):
        chain._chain._committed = dict(start)
        yield random.Random(seed)
    record_property("count", draw_count)


@pytest.mark.soak
@of(3, 4, 5, 6, 7)
def test_in_any_order_the_others_can_pass_a_vote_or_the_step_that_ended_this_has_warned(
    run, chain, clients, record_property
):
    draws = orders(chain, times(6, 100), record_property)
    assert sum(ends_votes(run, chain, clients, draw) for draw in draws) > 0


def ends_votes(run, chain, clients, draw: random.Random) -> bool:
    """Take drawn steps, and check that a step warns if and only if it ends all votes. Return whether one did."""
    ledger = clients["Org1MSP"]
    for _ in range(2 * len(clients)):
        step, subject = draw.choice(STEPS), draw.choice([*clients])
        before = standing(ledger)
        printed = take(run, ledger, step, subject)
        if standing(ledger) == before:  # The step was rejected, or still lacks votes.
            continue
        can_decide = can_issue_tokens(chain)
        assert Voters.of(ledger).can_decide == can_decide
        assert all((WARNING in each) != can_decide for each in printed), (step, subject, printed)
        if not can_decide:
            assert Voters.of(ledger).problem()[0].startswith("no vote can pass: ")
            return True
    return False


@pytest.mark.soak
@of(3, 4, 5, 6, 7)
def test_withdrawals_alone_never_end_the_votes_of_two_or_more(run, chain, clients, record_property):
    ledger = clients["Org1MSP"]
    for draw in orders(chain, times(3, 50), record_property):
        *leaving, last_but_one, _ = draw.sample([*clients], len(clients))
        for subject in leaving:
            if draw.random() < 0.3:  # As a program does, or an earlier release.
                clients[subject].withdraw()
            else:
                assert take(run, ledger, draw.choice(EXITS), subject) == [""]
            assert ledger.participant(subject).status == "withdrawn"
            assert can_issue_tokens(chain)
        assert take(run, ledger, "withdraw", last_but_one)[0].startswith(WARNING)


@of(4)
def test_after_two_of_four_have_withdrawn_todo_leads_the_others_back_to_a_majority(run, clients):
    ledger = clients["Org1MSP"]
    assert Voters.of(ledger).problem() is None
    run("Org3MSP", "participant", "withdraw", "--yes")
    assert "consortium vote remove Org3MSP" in run("Org1MSP", "todo").stdout
    assert Voters.of(ledger).problem() == (
        "the majority still counts Org3MSP, which withdrew: a decision needs 3 of 4 members, and 3 can vote",
        "Vote with `fabric-fl consortium vote remove Org3MSP`. That removes all members that withdrew.",
    )
    run("Org4MSP", "participant", "withdraw", "--yes")
    (step,) = (each for each in next_steps(ledger, "Org1MSP") if each.must)
    assert step.why == "Until then, no other vote can pass: a decision needs 3 of 4 members, and 2 can vote."
    assert run("Org1MSP", "todo").stdout.count("consortium vote remove Org3MSP") == 1
    carried = run("Org1MSP", *shlex.split(step.command)[1:]).stdout
    assert carried.endswith("; carried. This has also removed Hospital 4 (Org4MSP), which withdrew.\n")
    assert ledger.consortium().organisations == ("Org1MSP", "Org2MSP")
    assert "remove" not in run("Org2MSP", "todo").stdout
    assert Voters.of(ledger).problem() is None


@of(4)
@pytest.mark.parametrize("earlier", ["withdraw", "suspend"])
@pytest.mark.parametrize(
    ("words", "kind"), [(("participant", "withdraw"), "remove"), (("consortium", "leave"), "dismiss")]
)
def test_a_member_that_could_not_vote_opens_one_motion_for_its_exit(run, clients, earlier, words, kind):
    getattr(clients["Org4MSP"], earlier)()
    for _ in range(2):
        done = run("Org4MSP", *words, "--yes")
        assert done.exit_code == 0, done.stderr
    assert [(each.kind, each.votes) for each in clients["Org1MSP"].motions()] == [(kind, ("Org4MSP",))]


@of(4)
def test_a_suspension_that_leaves_no_vote_to_spare_is_reported_and_the_next_one_asks_at_a_terminal(
    run, clients, monkeypatch
):
    ledger = clients["Org1MSP"]
    take(run, ledger, "suspend", "Org4MSP")
    assert Voters.of(ledger).problem()[0].startswith("no vote can pass if one more member is suspended")
    monkeypatch.setattr("click.testing._NamedTextIOWrapper.isatty", lambda _: True, raising=False)
    asked = run("Org1MSP", "consortium", "vote", "suspend", "Org3MSP")
    assert asked.stderr.splitlines()[0] == (
        f"{WARNING}, such as one to issue tokens: a decision needs 3 of 4 members, and 2 can vote. "
        "First vote to reinstate or remove Hospital 4 (Org4MSP), or add a member."
    )
    assert asked.exit_code == 1
    assert [each.subject for each in ledger.motions()] == ["Org4MSP"]


@of(4)
def test_a_dismissed_member_whose_tokens_were_released_is_a_default_trainer_only_if_it_is_added_again(run, clients):
    ledger = clients["Org1MSP"]
    for step in ("suspend", "dismiss", "reinstate"):
        take(run, ledger, step, "Org4MSP")
    assert ledger.participant("Org4MSP").status == "active"
    assert [each.msp_id for each in available_participants(ledger)] == [*ids(3)]
    take(run, ledger, "add", "Org4MSP")
    assert [each.msp_id for each in available_participants(ledger)] == [*ids(4)]


def test_dismiss_and_leave_name_the_balance_that_stays_behind(run, clients):
    assert "token" not in run("Org1MSP", "consortium", "dismiss", "Org3MSP", "--no-wait").stderr
    for who in ("Org1MSP", "Org2MSP"):
        clients[who].issue("grant", "Org3MSP", 373)
    notice = "warning: Hospital 3 (Org3MSP) holds 373 tokens. On Fabric, it cannot reach them once it is dismissed."
    assert run("Org3MSP", "consortium", "leave").stderr.startswith(notice)
    for words in (("dismiss", "Org3MSP"), ("agree", "Org3MSP")):
        assert run("Org2MSP", "consortium", *words, "--no-wait").stderr.startswith(notice)
