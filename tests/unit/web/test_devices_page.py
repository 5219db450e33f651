"""The organisation's page about its own devices."""

import re
import time

import pytest
from contract.contract_scenario import ORG1
from served_pages import ATTRIBUTES, ServedPages

from fabric_fl.devices import registry as module
from fabric_fl.devices.registry import Register
from hlf.devnet.identity import Organization


@pytest.fixture(scope="module")
def organisation():
    return Organization.create("org1", ORG1, client_attributes=ATTRIBUTES)


def text_of(page):
    return " ".join(re.sub(r"<[^>]+>", " ", page).split()).replace("\N{EN DASH}", "-")


def test_devices_page_shows_silent_devices_problems_and_the_last_round(tmp_path, organisation, monkeypatch):
    with Register(tmp_path / "devices") as register:
        for number in range(6):
            register.add(f"press-{number}")
        before = time.time() - 3 * module.DAY_S
        monkeypatch.setattr(module.time, "time", lambda: before)
        register.hear("press-4", 7)
        monkeypatch.undo()
        for number in range(3):
            register.hear(f"press-{number}", 10 * number + 10)
        register.hear("press-3", 0, "FL-DATA-LABELS")
        register.record("round", "wear", 4, {"press-1": 30, "press-2": 90})

    with ServedPages(None, tmp_path, organisation, register=tmp_path / "devices") as served:
        page = served.ask("GET", "/devices").text

    told = text_of(page)
    assert "1 of 6 devices cannot train" in told
    assert "press-3 - FL-DATA-LABELS: Number the classes from 0." in told
    assert "Silent for a day 2" in told
    assert "Last round wear, just now Took part 2 of 4, with 120 examples" in told
    rows = [text_of(row) for row in re.findall(r"<tr><th scope.*?</tr>", page, re.DOTALL)]
    assert rows == [
        "press-3 problem just now - -",
        "press-4 silent 3 days ago 7 -",
        "press-5 silent never - -",
        "press-0 ready just now 10 -",
        "press-1 ready just now 20 25.0 %",
        "press-2 ready just now 30 75.0 %",
    ]
    assert '<a href="/devices" aria-current="page">Devices</a>' in page


def test_an_organisation_without_devices_sees_how_to_begin_and_no_link(tmp_path, organisation):
    with ServedPages(None, tmp_path, organisation) as served:
        assert "fabric-fl device add" in served.ask("GET", "/devices").text
        assert 'href="/devices"' not in served.ask("GET", "/").text
    assert not (tmp_path / "devices").exists()
