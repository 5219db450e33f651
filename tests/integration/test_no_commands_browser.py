"""People without a command line issue tokens, and train a paid task without an absent member."""

import re
import subprocess
import sys
from contextlib import ExitStack

import numpy as np
import pandas as pd
import pytest
from browser import browser, needs_chromium
from coordinator_command import serving
from fabric_programs import needs_fabric

import fabric_fl as fl
from fabric_fl.jobs.supervisor import JobStore
from fabric_fl.network import lifecycle
from fabric_fl.network.consortium import Consortium
from fabric_fl.web.auth.login_client import log_in
from fabric_fl.workspace.folder import Workspace
from fabric_fl.workspace.users import UserStore
from hlf.profile import ConnectionProfile

pytestmark = [needs_chromium, pytest.mark.timeout(900)]
PATIENCE_MS = 240_000  # The pages let all other work on a machine go first.


def stop_jobs(profile):
    """End the jobs that a web interface has started, which would outlive it."""
    jobs = JobStore(profile, ConnectionProfile.load(profile).participant.private)
    for job in jobs.desired_jobs():
        jobs.end(job.task)


def logged_in(stack, window, profile):
    """Start an organisation's web interface; return its process, and a page with its administrator logged in."""
    stack.callback(stop_jobs, profile)
    UserStore(Workspace(profile)).mark_set_up()
    process, url = stack.enter_context(serving(profile, "--sign"))
    page = window.browser.new_page(base_url=url)
    page.set_default_timeout(PATIENCE_MS)
    page.goto(log_in(url, ConnectionProfile.load(profile).identity).link)
    press(page, "Continue")
    return process, page


def press(page, name, role="button"):
    with page.expect_navigation():
        page.get_by_role(role, name=name).first.click()


def table(folder, site):
    """Write a table that has `age` in common with the hospital example."""
    draw = np.random.default_rng(site)
    age, pulse = draw.integers(18, 45, 200), draw.integers(55, 110, 200)
    columns = {"age": age, "pulse": pulse, "referred": np.where(draw.normal(pulse, 8) > 80, "yes", "no")}
    pd.DataFrame(columns).to_csv(path := folder / f"visits-{site}.csv", index=False)
    return path


def fill_in(page, file):
    page.goto("/tasks/new")
    page.get_by_label("Name").fill("visits")
    page.get_by_label("A table as you have it").set_input_files(file)
    page.get_by_label("Column to predict").select_option("referred")
    page.wait_for_function("() => document.querySelector('[name=columns]').value.includes('target: referred')")
    page.get_by_label("Largest number of rounds").fill("3")


def train(pages, folder):
    press(pages[0], "Create it as")
    for site, page in enumerate(pages):
        page.goto("/training")
        page.get_by_role("link", name=re.compile("visits|referred", re.IGNORECASE)).first.wait_for()
        page.goto("/tasks/visits/part")
        with page.expect_navigation():
            page.set_input_files("input[type=file]", table(folder, site))
        press(page, "Take part")
    pages[0].goto("/tasks/visits")
    pages[0].get_by_text("3 of 3 models").first.wait_for()


def test_three_of_four_finish_a_default_task_after_the_hospital_example(tmp_path):
    example = [sys.executable, "-m", "fabric_fl.cli", "example", "hospital", "--home", tmp_path]
    subprocess.run(example, check=True, capture_output=True)
    with ExitStack() as stack:
        stack.callback(lifecycle.down, tmp_path / ".network", wipe=True)
        subprocess.run([*example[:3], "network", "up"], cwd=tmp_path, check=True, capture_output=True)
        window = stack.enter_context(browser(tmp_path / "browser"))
        pages = [logged_in(stack, window, tmp_path / ".network" / f"org{number}")[1] for number in (1, 2, 3)]

        fill_in(pages[0], table(tmp_path, 0))
        for box in pages[0].get_by_role("checkbox", name="Kentucky clinic").all():
            box.uncheck()
        train(pages, tmp_path)

        with fl.connect(tmp_path / ".network" / "org1") as me:
            assert me.ledger.task("visits").masking


@pytest.mark.parametrize("engine", ["devnet", pytest.param("fabric", marks=needs_fabric)])
def test_members_issue_tokens_and_are_paid_for_a_task(tmp_path, engine):
    with ExitStack() as stack:
        stack.callback(lifecycle.down, tmp_path / ".network", wipe=True)
        three = Consortium.default(3).on_free_ports()
        profiles = lifecycle.up(three, home=tmp_path / ".network", engine=engine, timeout_s=300).profiles()
        members = [stack.enter_context(fl.connect(profile)) for profile in profiles]
        for member, name in zip(members, ("North", "South", "East"), strict=True):
            member.register(name)
        window = stack.enter_context(browser(tmp_path / "browser"))
        processes, pages = zip(*(logged_in(stack, window, profile) for profile in profiles), strict=True)
        north, south, east = pages

        press(north, "Tokens", "link")
        press(north, "Ask for new tokens", "link")
        north.get_by_role("combobox").select_option(label="North")
        north.get_by_role("spinbutton").fill("1000")
        press(north, "Review")
        press(north, "Ask the members")
        press(south, "Tokens", "link")
        south.get_by_text("Agree …").click()
        press(south, "Yes, agree")

        fill_in(north, table(tmp_path, 0))
        north.get_by_label("Tokens to pay in all").fill("900")
        north.get_by_text("It locks 900 of your organisation's").wait_for()
        train(pages, tmp_path)
        north.get_by_text("900 of 900 tokens were paid").first.wait_for()
        assert [members[0].ledger.balance(member.msp_id) for member in members] == [400, 300, 300]

        press(east, "Home", "link")
        processes[2].terminate()
        east.get_by_text("The web interface does not answer").wait_for()
