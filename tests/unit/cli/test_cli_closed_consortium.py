"""Commands withdraw a mistaken vote for tokens, close the consortium, and say who is an outsider."""

import json
import shlex

import pytest
from specifications import specification

from fl_chaincode.governance import consortium

MISTAKE = ("tokens", "issue", "Org2MSP", 90_000, "--request-id", "grant")
CLOSE = ("consortium", "vote", "close")


@pytest.fixture
def register_while_open(chain, monkeypatch):
    """Register an organisation that is no member under the rules of 0.10.0, and return its client."""

    def register():
        with monkeypatch.context() as earlier:
            earlier.setattr(consortium, "is_closed", consortium.has_voted_to_close)
            (client := chain.client("ShopMSP")).register("Shop")
        return client

    return register


@pytest.fixture
def shop(register_while_open, clients):
    return register_while_open()


def test_a_mistaken_vote_for_tokens_is_withdrawn_with_the_command_that_the_conflict_names(call, clients):
    call(*MISTAKE)
    assert "You may: agree to 90000 new tokens" in call("todo", organisation=2).stdout
    assert "`fabric-fl consortium retract grant` withdraws your vote" in call("todo").stdout
    assert "`fabric-fl consortium retract grant`" in call("tokens", "issue", "Org2MSP", 900, *MISTAKE[-2:]).stderr

    said = call("consortium", "retract", "grant").stdout

    assert said == "Issue 90000 tokens to Hospital 2 (Org2MSP): your vote is withdrawn. Nobody is for it now.\n"
    assert not [number for number in (1, 2, 3) if "90000" in call("todo", organisation=number).stdout]
    assert "not issued yet" in call(*MISTAKE, organisation=2).stdout


def test_members_that_oppose_new_tokens_are_not_waited_for(call, clients):
    call(*MISTAKE)
    assert "you are against it" in call(*MISTAKE, "--no", organisation=2).stdout
    assert "90000" not in call("todo", organisation=2).stdout
    assert "Next, for Hospital 3 (Org3MSP): agree to 90000" in call("todo").stdout

    call(*MISTAKE, "--no", organisation=3)
    assert "You may: withdraw your vote for 90000 new tokens" in call("todo").stdout


def test_a_motion_with_the_same_id_does_not_keep_a_vote_for_tokens_from_being_withdrawn(call, clients):
    call(*MISTAKE)
    for voter in ("Org1MSP", "Org2MSP"):
        clients[voter].vote_on_motion("grant", "suspend", "Org3MSP")
        if voter == "Org1MSP":
            assert call("consortium", "retract", "grant").stdout.startswith("Suspend")

    assert call("consortium", "retract", "grant").stdout.startswith("Issue 90000 tokens")
    assert clients["Org1MSP"].motion("grant").votes == ("Org2MSP",)


def test_closing_names_the_outsiders_to_each_voter_and_ends_their_rights(call, clients, shop):
    assert "and end the rights of Shop (ShopMSP): for it are Hospital 1" in call(*CLOSE).stdout
    what, _, command = call("todo", organisation=2).stdout.splitlines()[:3]
    assert what == "You may: vote to close the consortium, and end the rights of Shop (ShopMSP)."

    assert call(*shlex.split(command)[1:], organisation=2).stdout.endswith("; carried.\n")

    assert shop.participant("ShopMSP").status == "suspended"
    assert call(*CLOSE, organisation=3).stdout.endswith("; carried.\n")
    assert len(shop.motions()) == 1


def test_todo_names_an_active_organisation_that_no_majority_has_admitted(call, chain, clients, shop):
    chain.client("WaitingMSP").register("Waiting")
    chain.client("TrainerMSP").register("Trainer")
    for voter in ("Org1MSP", "Org2MSP"):
        clients[voter].vote_on_motion("train", "reinstate", "TrainerMSP")

    said = call("todo").stdout

    assert "No majority has admitted Shop (ShopMSP), which can still take part." in said
    assert "The vote concerns Shop (ShopMSP) and Trainer (TrainerMSP)." in said
    for number in (1, 2):
        call(*CLOSE, organisation=number)
    assert "No majority has admitted" not in call("todo").stdout


def test_closing_spares_a_guest_even_if_another_members_motion_names_it(call, chain, clients):
    for voter in ("Org1MSP", "Org2MSP"):
        clients[voter].vote_on_motion("in", "admit", "GuestMSP", operator="Org1MSP")
    chain.client("GuestMSP").register("Guest", admission="in")
    clients["Org3MSP"].vote_on_motion("close-consortium", "close", "consortium", attachment="GuestMSP")

    for number in (1, 2):
        call(*CLOSE, organisation=number)

    assert [motion.carried for motion in clients["Org1MSP"].motions() if motion.kind == "close"] == [False, True]
    assert clients["Org1MSP"].participant("GuestMSP").status == "active"


def test_the_last_voter_learns_of_an_organisation_that_registered_during_the_vote(call, register_while_open, clients):
    call(*CLOSE)
    register_while_open()

    said = call(*CLOSE, "--request-id", "close-consortium", organisation=2).stdout

    assert "No member, but still with rights: Shop (ShopMSP)." in said


def test_a_removed_member_of_a_closed_consortium_learns_how_to_get_rights(call, clients):
    for number in (1, 2):
        call("consortium", "vote", "remove", "Org3MSP", organisation=number)

    for words in (("participant", "register", "Hospital 3"), ("todo",)):
        assert (
            "no rights until a majority runs `fabric-fl consortium vote add Org3MSP`"
            in call(*words, organisation=3).stdout
        )


def test_an_outsider_takes_a_members_name_only_in_an_open_consortium(call, clients, shop):
    shop.update_profile(name="Hospital 2")
    assert call("tokens", "balance", "Hospital 2").exit_code

    for number in (1, 2):
        call(*CLOSE, organisation=number)

    assert json.loads(call("tokens", "balance", "Hospital 2", "--json").stdout)["organisation"] == "Org2MSP"


@pytest.mark.parametrize("words", [("close", "heart"), ("suspend",)])
def test_only_a_vote_to_close_has_no_subject(call, clients, words):
    assert call("consortium", "vote", *words).exit_code == 2
    assert not clients["Org1MSP"].motions()


@pytest.mark.parametrize(
    ("creator", "ending"),
    [("Org2MSP", "Hospital 2 (Org2MSP)."), ("ShopMSP", "Shop (ShopMSP), which is no member of the consortium.")],
)
def test_todo_names_the_creator_of_a_task_that_it_asks_you_to_join(call, chain, shop, creator, ending):
    chain.client(creator).create_task(specification(id="digits", start="joined"))

    assert f"  digits waits for Hospital 1 (Org1MSP) to join. Its creator is {ending}" in call("todo").stdout
