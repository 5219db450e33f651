"""Tokens are used in the web interface: a form, a review, and a button that acts once."""

import html
import re
from urllib.parse import urlencode, urljoin

import pytest
from contract_scenario import ORG1, ORG2, ORG3
from market_scenario import Market
from mirrored import RecordedLedger
from served_pages import ATTRIBUTES, ServedPages
from visitors import Visitor

from fabric_fl.errors import FabricFLError
from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.money import money, to_minor_units
from fabric_fl.ledger.wallet import Wallet
from hlf.devnet.identity import Organization

ORGANISATIONS = {who: Organization.create(who.lower(), who, client_attributes=ATTRIBUTES) for who in (ORG1, ORG2)}


class RecordedMarket(Market):
    LEDGER = RecordedLedger


class Administrator(Visitor):
    def __init__(self, pages):
        super().__init__(pages, pages.log_in().token)
        self.ledger = pages.acting.connected.ledger

    def open(self, path, **fields):
        """Return the address and the text of the page on which a form or a link ends."""
        self.pages.follow()
        address = path + (f"{'&' if '?' in path else '?'}{urlencode(fields)}" if fields else "")
        answer = self.get(address)
        return (
            self.open(urljoin(address, answer.headers["Location"])) if answer.status == 303 else (address, answer.text)
        )

    def link(self, text):
        return html.unescape(re.search(rf'href="([^"]+)">{text}<', self.open("/tokens")[1])[1])

    def confirm(self, review):
        address, form = re.search(r'action="(/decide/\w+)">(.*?)</form>', review, re.S).groups()
        fields = re.findall(r'name="(\w+)" value="([^"]*)"', form)
        return self.send(address, **{name: html.unescape(value) for name, value in fields})

    def do(self, link, **fields):
        review = self.open(self.link(link), **fields)[1]
        assert [self.confirm(review).status for _ in range(2)] == [303, 303]
        return review


@pytest.fixture
def both(tmp_path):
    market = RecordedMarket(3)
    for who in ORGANISATIONS:
        (tmp_path / who).mkdir()
    with (
        ServedPages(market.ledger, tmp_path / ORG1, ORGANISATIONS[ORG1], signs=True) as first,
        ServedPages(market.ledger, tmp_path / ORG2, ORGANISATIONS[ORG2], signs=True) as second,
    ):
        people = Administrator(first), Administrator(second)
        before = {who: people[0].ledger.balance(who) for who in (ORG1, ORG2, ORG3)}
        yield *people, lambda: [people[0].ledger.balance(who) - held for who, held in before.items()]


def test_a_transfer_is_paid_once_after_two_presses_and_after_going_back(both):
    one, _, changes = both
    address, review = one.open(one.link("Transfer tokens"), to=ORG3, amount=7)
    assert changes() == [0, 0, 0]

    assert [one.confirm(review).status for _ in range(2)] == [303, 303]
    assert "has already done this" in one.open(address)[1]
    assert changes() == [-7, 0, 7]

    one.do("Transfer tokens", to=ORG3, amount=7)
    assert changes() == [-14, 0, 14]


def test_compute_is_ordered_at_the_reviewed_price_and_then_paid_or_refunded(both):
    buyer, provider, changes = both
    provider.ledger.publish_prices("tpu", {"tpu-hour": 2})
    outdated = buyer.open(buyer.link("Order tpu-hour"), quantity=4, job="train")[1]
    provider.confirm(provider.open("/tokens/publish_prices", services="tpu-hour=5 disk=1")[1])
    assert "FL-PRICE-CHANGED" in buyer.confirm(outdated).text

    review = buyer.do("Order tpu-hour", quantity=4, job="<b>train</b>")
    assert "for 20 tokens?" in review
    assert "<b>train" not in review
    assert changes() == [-20, 0, 0]
    buyer.do("Confirm and pay")
    assert changes() == [-20, 20, 0]

    buyer.do("Order disk", quantity=3, job="store")
    provider.do("Refund")
    assert changes() == [-20, 20, 0]


def test_an_offer_is_sold_withdrawn_or_cancelled(both):
    seller, buyer, changes = both
    seller.do("Offer tokens for money", amount=40, price="10.5", currency="eur")
    assert "for 10.50 EUR?" in buyer.do("Accept", reference="invoice 7")
    seller.do("Confirm the payment")
    assert changes() == [-40, 40, 0]
    assert seller.ledger.volumes()["offers"]["EUR"]["money"] == "1050"

    seller.do("Offer tokens for money", amount=5, price="300", currency="JPY")
    assert "300 JPY" in seller.do("Withdraw")
    seller.do("Offer tokens for money", amount=6, price="1", currency="EUR")
    buyer.do("Accept", reference="invoice 8")
    buyer.do("Ask to cancel")
    assert changes() == [-46, 40, 0]
    seller.do("Ask to cancel")
    assert changes() == [-40, 40, 0]


def test_a_mistake_is_explained_in_the_form_and_only_administrators_are_offered_it(both):
    one, *_ = both
    for decision, fields, problem in [
        ("transfer", {"to": ORG2, "amount": 10**9}, "and your organisation has"),
        ("transfer", {"to": ORG2, "amount": 0}, "The amount is 0"),
        ("make_offer", {"amount": 1, "price": "1,000", "currency": "EUR"}, "1,000 is not a price in EUR"),
        ("make_offer", {"amount": 1, "price": "1", "currency": "€"}, "not the code of a currency"),
        ("publish_prices", {"services": "gpu 3"}, "not of the form gpu-hour=3"),
    ]:
        page = one.open(f"/tokens/{decision}", **fields)[1]
        assert problem in page
        assert "/decide/" not in page
    assert "/tokens/transfer" not in Visitor(one.pages).come_in("Ann", "asker").get("/tokens").text


def test_wallet_answers_a_repetition_that_overtakes_the_first_request(both, monkeypatch):
    one, _, changes = both
    wallet, entries = Wallet(one.ledger, ORG1), FLLedger.entries

    def overtaken(ledger, owner):
        monkeypatch.undo()
        wallet.transfer(ORG2, 3, "twice")
        return entries(ledger, owner)

    monkeypatch.setattr(FLLedger, "entries", overtaken)
    assert wallet.transfer(ORG2, 3, "twice").amount == 3
    assert changes() == [-3, 3, 0]


@pytest.mark.parametrize(
    ("stored", "shown"), [(1000, "10.00 EUR"), (5, "0.05 USD"), (1000, "1000 JPY"), (1000, "1.000 KWD")]
)
def test_money_is_shown_and_parsed_with_its_currencys_decimals(stored, shown):
    amount, currency = shown.split()
    assert money(stored, currency) == shown
    assert to_minor_units(amount, currency) == stored


@pytest.mark.parametrize("typed", ["0.00 EUR", "1.001 EUR", "1.5 JPY", "-1 EUR", "1e3 EUR", "1,5 EUR"])
def test_a_price_is_never_rounded_or_guessed(typed):
    with pytest.raises(FabricFLError, match="is not a price"):
        to_minor_units(*typed.split())
