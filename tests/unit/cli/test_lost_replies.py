"""The reply to a payment is lost after its commit, and the user does what the error says: the tokens move once."""

import html
import re
import shlex
from types import SimpleNamespace
from typing import NamedTuple
from urllib.parse import urlencode

import numpy as np
import pytest
from mirrored import RecordedLedger
from network_in_memory import network_in_memory
from served_pages import ATTRIBUTES, Client, ServedPages
from visitors import Visitor

from fabric_fl import aggregation
from fabric_fl.cli import main
from fabric_fl.learning import describe_mlp
from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.memory import MemoryContract
from fabric_fl.web.views.trading import TRADES
from fl_chaincode.caller import Caller
from hlf.devnet.identity import Organization
from hlf.gateway import CommitStatusError, SubmitError

ORGANISATIONS = ("Org1MSP", "Org2MSP", "Org3MSP")
TASK = """\
id: t
trainers: [Org1MSP, Org2MSP, Org3MSP]
rounds: 1
budget: {budget}
start: joined
model: {{kind: numpy-mlp, architecture: model.json, loss: binary_crossentropy, initial: initial.safetensors}}
"""


class Payment(NamedTuple):
    """Commands begin with their organisation's number. All have 100 tokens before the first."""

    before: tuple[str, ...]
    command: str
    form: str
    balances: tuple[int, int, int]
    writes: int = 1


PRICED = ("2 prices publish gpu=3",)
ORDERED = (*PRICED, "1 orders place Org2MSP gpu 4 job --request-id o")
OFFERED = ("1 market offer 40 1000 EUR --request-id s",)
TAKEN = (*OFFERED, "2 market take Org1MSP s invoice")
CREATED = ("1 task create 30.yaml",)
ALL = "&".join(f"{role}={each}" for role in ("trainers", "validators") for each in ORGANISATIONS)
PAYMENTS = [
    Payment((), "1 tokens transfer 'Hospital 2' 7", "transfer?to=Org2MSP&amount=7&request_id=r", (93, 107, 100)),
    Payment((), "1 tokens transfer Org2MSP 100", "transfer?to=Org2MSP&amount=100&request_id=r", (0, 200, 100)),
    Payment(
        ("2 tokens issue Org3MSP 5 --request-id i",),
        "1 tokens issue Org3MSP 5 --request-id i",
        "issue?to=Org3MSP&amount=5&request_id=i",
        (100, 100, 105),
    ),
    Payment((), "1 tokens approve Org2MSP 50 --expected 0", "", (100, 100, 100)),
    Payment(
        ("1 tokens approve Org2MSP 50 --expected 0",), "2 tokens transfer-from Org1MSP Org3MSP 9", "", (91, 100, 109)
    ),
    Payment(
        PRICED,
        "1 orders place -- Org2MSP gpu 4 '-a `fabric-fl todo` \"TASK\"'",
        'place_order?provider=Org2MSP&service=gpu&quantity=4&job="><b>&version=1&request_id=r',
        (88, 100, 100),
    ),
    Payment(ORDERED, "1 orders confirm o", "confirm_order?order=o", (88, 112, 100)),
    Payment(ORDERED, "2 orders refund Org1MSP o", "refund_order?buyer=Org1MSP&order=o", (100, 100, 100)),
    Payment(
        (*ORDERED, "2 orders vote Org1MSP o settle"),
        "3 orders vote Org1MSP o settle",
        "vote_on_order?buyer=Org1MSP&order=o&outcome=settle",
        (88, 112, 100),
        writes=2,
    ),
    Payment(
        (), "1 market offer 40 1000 EUR", "make_offer?amount=40&price=10&currency=EUR&request_id=r", (60, 100, 100)
    ),
    Payment(OFFERED, "2 market take Org1MSP s x", "take_offer?seller=Org1MSP&offer=s&reference=x", (60, 100, 100)),
    Payment(OFFERED, "1 market withdraw s", "withdraw_offer?offer=s", (100, 100, 100)),
    Payment(TAKEN, "1 market confirm s invoice", "confirm_offer?offer=s&reference=invoice", (60, 140, 100)),
    Payment(
        (*TAKEN, "2 market cancel Org1MSP s"),
        "1 market cancel Org1MSP s",
        "cancel_offer?seller=Org1MSP&offer=s",
        (100, 100, 100),
    ),
    Payment(
        (*TAKEN, "2 market vote Org1MSP s settle"),
        "3 market vote Org1MSP s settle",
        "vote_on_offer?seller=Org1MSP&offer=s&outcome=settle",
        (60, 140, 100),
        writes=2,
    ),
    Payment((), CREATED[0], f"/tasks?id=t&inputs=2&budget=30&{ALL}", (70, 100, 100)),
    Payment(CREATED, "1 task next t u", "go_on?task=t&name=u", (70, 100, 100), writes=3),
    Payment(CREATED, "1 task replace 20.yaml", "", (80, 100, 100), writes=3),
    Payment(CREATED, "1 task cancel t", "cancel?task=t", (100, 100, 100), writes=2),
    Payment(CREATED, "1 task withdraw t --reason x", "withdraw_question?task=t&reason=x", (100, 100, 100), writes=3),
]


def each_write(payments):
    cases = [(payment, number) for payment in payments for number in range(1, payment.writes + 1)]
    return pytest.mark.parametrize(("payment", "number"), cases, ids=lambda each: getattr(each, "command", each))


@pytest.fixture
def chain():
    """One ledger for commands and pages."""
    ledger = RecordedLedger(ORGANISATIONS)
    return SimpleNamespace(
        ledger=ledger, client=lambda who: FLLedger(Client(ledger.contract(Caller(who, "user", "client", ATTRIBUTES))))
    )


@pytest.fixture
def run(call, clients, tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    weights = aggregation.Tensors.in_order([("kernel", np.ones((2, 3), np.float32))])
    (tmp_path / "initial.safetensors").write_bytes(aggregation.encode(aggregation.ModelBlob(weights)))
    (tmp_path / "model.json").write_text('{"layers":[2,3]}\n')
    for budget in (20, 30):
        (tmp_path / f"{budget}.yaml").write_text(TASK.format(budget=budget))
    for owner in ORGANISATIONS:
        for voter in ORGANISATIONS[:2]:
            clients[voter].issue(owner.lower(), owner, 100)

    def run(*commands, status=0):
        errors = ""
        for number, *words in map(shlex.split, commands):
            done = call(*words, organisation=int(number))
            errors += done.stderr
            assert done.exit_code == status, done.output
        return errors

    return run


def lose_reply(monkeypatch, error, number=1, contract=Client):
    submit, committed = contract.submit, []

    def submit_and_lose(self, *arguments):
        committed.append(submit(self, *arguments))
        if len(committed) == number:
            raise error
        return committed[-1]

    monkeypatch.setattr(contract, "submit", submit_and_lose)


def advised(errors):
    return re.search(r"pays nothing twice\..*\n  fabric-fl (.*)", errors)[1]


def balances(clients):
    return tuple(map(clients["Org1MSP"].balance, ORGANISATIONS))


def test_the_table_has_every_command_and_form_of_the_market():
    groups = {name: main.get_command(None, name).commands for name in ("tokens", "orders", "market")}
    commands = {(group, name) for group, names in groups.items() for name in names}
    untried = commands - {tuple(each.command.split()[1:3]) for each in PAYMENTS}

    assert {name for _, name in untried} == {"allowance", "balance", "list", "volumes"}
    assert TRADES.keys() - {each.form.partition("?")[0] for each in PAYMENTS} == {"publish_prices"}


@each_write(PAYMENTS)
def test_the_command_in_the_error_pays_once(run, clients, monkeypatch, payment, number):
    run(*payment.before)
    lose_reply(monkeypatch, SubmitError("no answer"), number)

    run(f"{payment.command[0]} {advised(run(payment.command, status=1))}")

    assert balances(clients) == payment.balances


@each_write([payment for payment in PAYMENTS if payment.form])
def test_the_form_on_the_error_page_pays_once(run, chain, clients, tmp_path, monkeypatch, payment, number):
    run(*payment.before)
    name, folder = f"Org{payment.command[0]}MSP", tmp_path / f"org{payment.command[0]}"
    (folder / "blobs").mkdir(exist_ok=True)
    (folder / "store").symlink_to("blobs")
    path, _, fields = payment.form.partition("?")
    organisation = Organization.create(name.lower(), name, client_attributes=ATTRIBUTES)
    with ServedPages(chain.ledger, folder, organisation, signs=True) as pages:
        visitor = Visitor(pages, pages.log_in().token)
        fields += f"&form_token={pages.people.form_token(visitor.session)}"
        lose_reply(monkeypatch, CommitStatusError("no answer"), number)
        page = pages.post(path if path.startswith("/") else f"/decide/{path}", fields, **visitor.headers()).text
        assert "<h1>The outcome is unknown" in page
        address, form = re.search(r'action="([^"]+)">(.*)<button>Send again', page).groups()
        again = [(field, html.unescape(value)) for field, value in re.findall(r'name="(\w+)" value="([^"]*)"', form)]
        pages.follow()

        assert pages.post(address, urlencode(again), **visitor.headers()).status == 303

    assert balances(clients) == payment.balances


@pytest.mark.parametrize(
    ("error", "hint"),
    [(KeyboardInterrupt(), "may have been sent"), (CommitStatusError("due to incorrect timestamp"), "NTP")],
)
def test_an_interrupt_or_a_known_cause_also_gives_the_command(run, clients, monkeypatch, error, hint):
    lose_reply(monkeypatch, error)
    errors = run("1 tokens transfer Org2MSP 7", status=1)

    run(f"1 {advised(errors)}")

    assert hint in errors
    assert balances(clients) == (93, 107, 100)


@pytest.mark.parametrize(
    "first",
    [
        "transfer('South', np.int64(12))",
        "order('South', 'gpu', 4)",
        'offer(12, 1000, terms="Ann\'s: account")',
        "create_task('t', describe_mlp([2, 1]), rounds=1, budget=12)",
    ],
)
def test_the_call_in_the_traceback_pays_once(tmp_path, monkeypatch, first):
    with network_in_memory(tmp_path, []) as network:
        network["South"].ledger.publish_prices("p", {"gpu": 3})
        names = {"me": network["North"], "np": np, "describe_mlp": describe_mlp}
        lose_reply(monkeypatch, SubmitError("no answer"), contract=MemoryContract)
        with pytest.raises(SubmitError) as lost:
            eval(f"me.{first}", names)

        (advice,) = lost.value.__notes__
        eval("me." + (first if "with the same arguments" in advice else advice.partition("twice: ")[2]), names)

        assert network["North"].balance() == 100_000 - 12


def test_a_replacement_that_has_ended_meanwhile_is_not_replaced(run, clients, monkeypatch):
    run(*CREATED)
    lose_reply(monkeypatch, SubmitError("no answer"), 3)
    errors = run("1 task replace 20.yaml", status=1)

    run("1 task cancel t-2", f"1 {advised(errors)}")

    assert balances(clients) == (100, 100, 100)
