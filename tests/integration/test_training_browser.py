"""Four organisations train on devnet. By keyboard only, a person reads why one was paid less, and buys compute."""

import re

import numpy as np
import pytest
from browser import browser, needs_chromium, tab_to, unnamed_fields
from coordinator_command import serving
from sklearn.datasets import load_digits

import fabric_fl as fl
from fabric_fl.learning import describe_mlp
from fabric_fl.web.auth.login_client import log_in
from hlf.profile import ConnectionProfile

pytestmark = needs_chromium
NAMES = ("North", "South", "East", "West")


@pytest.fixture
def network(tmp_path):
    """West's labels are shuffled. A round has 400 tokens, of which each organisation gets 25 for checking."""
    images, labels = load_digits(return_X_y=True)
    data = {name: (images[index::4] / 16, labels[index::4]) for index, name in enumerate(NAMES)}
    data["West"] = (data["West"][0], np.random.default_rng(0).permutation(data["West"][1]))
    model = describe_mlp([64, 10], loss="sparse_categorical_crossentropy")
    with fl.local_network(NAMES, tokens=2000, directory=tmp_path / "network") as started:
        started["North"].create_task("digits", model, rounds=5, budget=2000, training={"learning_rate": 0.3})
        started.train("digits", data, holdout=0.25)
        yield started


def press(page, role, name):
    """Reach a link or a button with the Tab key, press Enter, and wait for the next page."""
    tab_to(page, page.get_by_role(role, name=name).first)
    with page.expect_navigation():
        page.keyboard.press("Enter")


def test_a_person_finds_the_reason_for_a_payment_and_buys_compute_by_keyboard(network, tmp_path):
    profile, ledger = tmp_path / "network" / "org1", network["North"].ledger
    before = {name: ledger.balance(network[name].msp_id) for name in NAMES}
    network["South"].ledger.publish_prices("prices", {"gpu-hour": 30})
    with serving(profile, "--sign") as (_, url), browser(tmp_path / "browser") as window:
        page = window.new_page()
        page.goto(log_in(url, ConnectionProfile.load(profile).identity).link)
        press(page, "button", "Continue")
        page.get_by_role("link", name=f"{before['North']} for digits").wait_for()  # Home follows the ledger.

        press(page, "link", "digits")
        page.get_by_text(re.compile("The updates of West were harmful in [345] of 5 scored rounds")).wait_for()
        press(page, "link", "The payment of West")
        reason = " ".join(page.locator("#reason").inner_text().split())
        assert reason.startswith(
            f"West was paid {before['West']} tokens: 125 for checking and {before['West'] - 125} for training. "
            "The updates of West were harmful in"
        )
        assert page.locator("table.payment tbody tr").count() == 5
        assert not page.get_by_text("Tokens are whole").is_visible()
        tab_to(page, page.get_by_text("The calculation, line by line"))
        page.keyboard.press("Enter")
        assert page.get_by_text("Tokens are whole").is_visible()
        assert unnamed_fields(page) == []

        press(page, "link", "Tokens")
        press(page, "link", "Order gpu-hour")
        for label, text in (("Quantity", "4"), ("Job", "Tune the learning rate")):
            tab_to(page, page.get_by_label(label))
            page.keyboard.type(text)
        press(page, "button", "Review")
        press(page, "button", "Place the order")
        press(page, "link", "Confirm and pay")
        press(page, "button", "Pay 120 tokens")
        press(page, "link", "Home")
        page.get_by_text(f"Your organisation has {before['North'] - 120} tokens.").wait_for()

    after = {name: ledger.balance(network[name].msp_id) for name in NAMES}
    assert after == before | {"North": before["North"] - 120, "South": before["South"] + 120}
