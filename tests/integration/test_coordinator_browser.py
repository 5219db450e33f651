"""A task from the form to the audit file, in a real browser and on a running network."""

import os
import re
import signal
import subprocess
import sys
import threading
from contextlib import suppress
from pathlib import Path

import pandas as pd
import pytest
from browser import browser, needs_chromium, unnamed_fields
from coordinator_command import serving
from organisations import FlippedBit, patients, task_specification
from studies import lifelines

from fabric_fl import Participant
from fabric_fl.audit import verify
from fabric_fl.desk.folder import Desk
from fabric_fl.desk.parts import Parts
from fabric_fl.desk.people import House
from fabric_fl.learning import NumpyTrainer
from fabric_fl.pages.tickets import log_in
from fabric_fl.testing import Network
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
        Participant.connect(network.organization(name), trainer=NumpyTrainer(patients(index), patients(index + 9)))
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


def test_a_task_from_the_form_to_the_audit_file(network, participants, first_task, served, tmp_path):
    identity = ConnectionProfile.load(network.organization("org1")).identity
    House(Desk(network.organization("org1"))).mark_set_up()
    with browser(tmp_path / "browser") as window:
        page = window.new_page()
        page.goto(log_in(served, identity).link)
        page.get_by_role("button", name="Continue").click()
        page.wait_for_url(f"{served}/")

        page.goto(f"{served}/tasks/new?template={first_task}")
        page.get_by_label("Name").fill("Second")
        page.get_by_text("FL-ARGUMENT-INVALID").wait_for()  # while one types
        page.get_by_label("Name").fill("second")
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
        page.get_by_text("1 of 1 models came out identical.").wait_for()

        with page.expect_download() as download:
            page.get_by_role("link", name="Download the audit file").click()
        download.value.save_as(tmp_path / "second.tar")
    verification = verify(tmp_path / "second.tar")
    assert verification.holds


def ward(hospital):
    """Return a hospital's patients of ACTG 175, a trial of treatments of HIV, as its people have them."""
    people = pd.read_csv(Path(lifelines.datasets.__file__).parent / "ACTG175.csv")[hospital::3]
    seen = pd.DatetimeIndex(pd.Timestamp("1992-03-01") + pd.to_timedelta(people.pidnum % 200, "D"))
    return people, pd.DataFrame(
        {
            "Patient no": people.pidnum,
            "Enrolled": seen.strftime("%d.%m.%Y"),
            "Last seen": (seen + pd.to_timedelta(people.days.to_numpy(), "D")).strftime("%d.%m.%Y"),
            "Relapse or death": people.cens.map({1: "yes", 0: "no"}),
            "New therapy": people.treat.map({1: "Yes", 0: "No"}),
            "Age": people.age,
            "Symptoms": people.symptom.map({1: "y", 0: "n"}),
        }
    )


def risks_after_three_years(wards):
    """Return what another program finds in all records together, in 100 with and without the new therapy."""
    people = pd.concat([people for people, _ in wards])
    groups = (people[people.treat == treat] for treat in (1, 0))
    return [
        100 * (1 - lifelines.KaplanMeierFitter().fit(group.days, group.cens).predict(3 * 365.25)) for group in groups
    ]


def end_own_part(profile):
    """End what the page has started, which would outlive it: nothing where it has ended by itself."""
    wish = Parts(Desk(profile), profile / "private").wish("new-therapy-relapse-or-death")
    for process in wish.processes if wish else ():
        with suppress(ProcessLookupError):
            os.kill(process, signal.SIGTERM)


def test_a_doctor_asks_others_take_part_and_the_answer_stands_there(network, participants, served, tmp_path):
    wards = [ward(hospital) for hospital in range(3)]
    files = [tmp_path / f"ward{hospital}.csv" for hospital in range(3)]
    for file, (_, table) in zip(files, wards, strict=True):
        file.write_text("HIV ward, export of Monday;;\n\n" + table.to_csv(index=False, sep=";"))
    identity = ConnectionProfile.load(network.organization("org1")).identity
    House(Desk(network.organization("org1"))).mark_set_up()
    with browser(tmp_path / "browser") as window:
        page = window.new_page()
        page.set_default_timeout(300_000)  # pages let whatever trains on the same machine go first
        page.goto(log_in(served, identity).link)
        held = []
        page.route("**/page.js*", held.append)
        with page.expect_request("**/page.js*"):
            page.get_by_role("button", name="Continue").click()
        page.locator("input[type=file]").set_input_files(files[0])  # before the page's program is there
        held[0].continue_()
        page.unroute("**/page.js*")
        page.get_by_role("radio", name="Yes, this was a trial").press("Space")
        page.get_by_role("group", name="Can anything else end").get_by_role("radio", name="No ").last.press("Space")
        for asked in page.get_by_role("group", name=re.compile("known (for everyone|before randomisation)")).all():
            asked.get_by_role("radio").first.press("Space")
        page.get_by_role("textbox", name="Who are these patients?").press_sequentially("Adults with HIV")
        assert unnamed_fields(page) == []
        page.get_by_role("button", name="Next: choose organisations").press("Enter")
        page.get_by_text("Hospital 1 asks: Does new therapy affect the time to relapse or death?").wait_for()
        page.get_by_role("button", name="Send the question").click()
        page.wait_for_url(f"{served}/tasks/new-therapy-relapse-or-death/part")
        page.locator("button[name=begin]").click()  # with the same table
        page.get_by_text("the task continues when the web interface").wait_for()

        command = "import sys; from fabric_fl.cli import main; main(sys.argv[1:])"
        run = ["participant", "run", "new-therapy-relapse-or-death", "--data"]
        running = [
            subprocess.Popen(
                [sys.executable, "-c", command, *run, str(file), "--profile", str(network.organization(name))]
            )
            for name, file in list(zip(network.names, files, strict=True))[1:]
        ]
        try:
            page.goto(f"{served}/tasks/new-therapy-relapse-or-death")
            result = "new therapy and the risk of relapse or death changes over time"
            page.get_by_role("heading", name=result, level=1).wait_for(timeout=300_000)
            assert [process.wait(120) for process in running] == [0, 0]  # when the curves are drawn, too
            page.reload()
            risks = re.search(r"After three years: (\d+) in 100 with new therapy, (\d+) in 100", page.content())
            assert [*map(int, risks.groups())] == pytest.approx(risks_after_three_years(wards), abs=2)
        finally:
            for process in running:
                process.kill()
            end_own_part(network.organization("org1"))
        page.goto(served)
        page.get_by_text(result).first.wait_for()
