"""A task from the form to the audit file, in a real browser and on a running network."""

import threading

import pytest
from agreeing import Agreeing
from browser import browser, needs_chromium
from coordinator_command import serving
from organisations import FlippedBit, patients, task_specification

from fabric_fl.audit import verify
from fabric_fl.learning import NumpyTrainer
from fabric_fl.testing import Network
from fabric_fl.web.auth.login_client import log_in
from fabric_fl.workspace.folder import Workspace
from fabric_fl.workspace.users import UserStore
from hlf.profile import ConnectionProfile

pytestmark = [needs_chromium, pytest.mark.timeout(900)]


@pytest.fixture(scope="module")
def network():
    with Network(3, command=None) as started:
        yield started


@pytest.fixture(scope="module")
def participants(network):
    """Three hospitals, of which the third always sums wrongly."""
    people = [
        Agreeing.connect(network.organization(name), trainer=NumpyTrainer(patients(index), patients(index + 9)))
        for index, name in enumerate(network.names)
    ]
    people[0].ledger.init_consortium()
    for number, person in enumerate(people, start=1):
        person.register(f"Hospital {number}")
    people[2]._member.worker = FlippedBit(people[2]._member.worker)
    yield people
    for person in people:
        person.close()


@pytest.fixture
def first_task(participants, tmp_path, network):
    """A task that serves as a template; nobody takes part in it."""
    spec = task_specification(
        tmp_path,
        participants[0]._member.store,
        id="first",
        k=3,
        min_updates=2,
        patience_s=5,
        budget=0,
        scoring={"rule": "standing"},
    )
    return participants[0].ledger.create_task(spec).id


@pytest.fixture
def served(network):
    """The command, as a person starts it; its address."""
    with serving(network.organization("org1"), "--sign") as (_, url):
        yield url


def test_a_task_is_created_in_the_browser_and_its_downloaded_audit_file_verifies(
    network, participants, first_task, served, tmp_path
):
    identity = ConnectionProfile.load(network.organization("org1")).identity
    UserStore(Workspace(network.organization("org1"))).mark_set_up()
    with browser(tmp_path / "browser") as window:
        page = window.new_page()
        page.goto(log_in(served, identity).link)
        page.get_by_role("button", name="Continue").click()
        page.wait_for_url(f"{served}/")

        page.goto(f"{served}/tasks/new?template={first_task}")
        page.get_by_label("Name").fill("Second")
        page.get_by_text("It would create this task, as second.").wait_for()  # while one types
        page.get_by_label("Name").press("Enter")  # Only the button creates it.
        page.get_by_role("button", name="Create it as Hospital 1").click()
        page.wait_for_url(f"{served}/tasks/second")
        page.evaluate("window.opened = true")

        running = [
            threading.Thread(target=participant.run, args=("second",), daemon=True) for participant in participants
        ]
        for thread in running:
            thread.start()
        page.locator("#rounds summary").click()  # and it stays open while the page follows the ledger
        page.get_by_role("link", name="Round 3").wait_for(timeout=60_000)
        page.get_by_role("heading", name="3 of 3 models finished").wait_for(timeout=60_000)
        assert page.evaluate("window.opened")  # it was never loaded again
        for thread in running:
            thread.join(120)

        page.get_by_role("link", name="Round 2").click()
        page.get_by_text("The validators got 2 different results.").wait_for()
        page.get_by_role("button", name="Recompute this round").click()
        page.get_by_text("1 of 3 committed rounds were recomputed, and no fault was found.").wait_for()

        with page.expect_download() as download:
            page.get_by_role("link", name="Download the audit file").click()
        download.value.save_as(tmp_path / "second.tar")
    verification = verify(tmp_path / "second.tar")
    assert verification.holds
