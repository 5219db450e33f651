"""A balance in more entries than one call takes can be spent at once."""

from functools import partial

import pytest
from contract.contract_scenario import ORG1, ORG2, Scenario, caller
from mirrored import RecordedLedger, copy
from specifications import specification

from fabric_fl.ledger import FLLedger, LedgerRefused
from fabric_fl.ledger.coin_selection import pay_from
from fabric_fl.ledger.wallet import Wallet
from fabric_fl.web.task_form import dry_run
from fl_chaincode.economy.tokens import entry

ROUNDS = 2100  # so that one merge is not enough
BALANCE = 2 * ROUNDS


def pay_rounds(chain) -> None:
    """Give Org1 two tokens for each of many rounds, in the entries that settlements leave."""
    transaction = chain.endorse(caller(ORG1), "consortium:Read")
    for number in range(ROUNDS):
        earned = entry(ORG1, 2, f"settlement/t0/{number:08}", "payment")
        transaction.state.put(earned.key, earned.encode())
    chain.commit(transaction)


@pytest.fixture
def owner(chain, clients) -> FLLedger:
    pay_rounds(chain._chain)
    return clients[ORG1]


def create_task(ledger: FLLedger, budget: int):
    return pay_from(ledger, ORG1, budget, lambda inputs: ledger.create_task(specification(budget=budget), inputs))


def test_a_whole_balance_is_transferred_once(owner):
    for _ in range(2):
        Wallet(owner, ORG1).transfer(ORG2, BALANCE, "all")
    assert (owner.balance(ORG1), owner.balance(ORG2)) == (0, BALANCE)


def test_a_whole_balance_pays_for_a_task(owner):
    assert (create_task(owner, BALANCE).budget, owner.balance(ORG1)) == (BALANCE, 0)


def test_nothing_is_merged_if_one_call_suffices_or_the_balance_does_not(chain, owner):
    height = chain.height
    with pytest.raises(LedgerRefused, match=f"has {BALANCE} tokens, and {BALANCE + 1} are needed"):
        Wallet(owner, ORG1).offer(BALANCE + 1, 100, "EUR")
    Wallet(owner, ORG1).offer(2 * 1024, 100, "EUR")
    assert chain.height == height + 1


def test_those_who_cannot_merge_get_a_command_for_the_owner_that_helps(chain, clients, owner):
    owner.approve("allow", ORG2, BALANCE, expected=0)
    spend = partial(Wallet(clients[ORG2], ORG2).transfer_from, ORG1, ORG2, BALANCE)
    for pay in (spend, partial(create_task, chain.client(ORG1, roles=["coordinator"]), BALANCE)):
        with pytest.raises(LedgerRefused, match=f"`fabric-fl tokens transfer {ORG1} {BALANCE}`"):
            pay()

    Wallet(owner, ORG1).transfer(ORG1, BALANCE)
    assert spend().amount == BALANCE


def test_too_many_inputs_are_not_blamed_on_an_older_contract(owner):
    with pytest.raises(LedgerRefused, match="at most 1024") as refusal:
        owner.create_task(specification(budget=BALANCE), [each.id for each in owner.entries(ORG1)[:1025]])
    assert "older" not in str(refusal.value)


def test_the_web_form_accepts_a_whole_balance_and_no_more(tmp_path):
    class Recorded(Scenario):
        LEDGER = RecordedLedger

    chain = Recorded().ledger
    pay_rounds(chain)
    with copy(chain, tmp_path / "copy").reading() as snapshot:
        verdicts = [dry_run(snapshot, caller(ORG1), specification(budget=each)) for each in (BALANCE, BALANCE + 1)]
    assert [each.accepted for each in verdicts] == [True, False]
