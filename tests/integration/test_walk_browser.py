"""From `network up` to two results, as a new user: in Chromium, by keyboard and by accessible names.

Three hospitals answer a question about time. Then a fourth joins, and asks about other patients. The tables have
ordinary mistakes.
"""

import re
import subprocess
import sys
from contextlib import ExitStack
from pathlib import Path

import numpy as np
import pandas as pd
import pytest
from authenticator import chromiums_passkeys
from browser import browser, needs_chromium, tab_to, unnamed_fields
from coordinator_command import serving
from studies import lifelines

from fabric_fl.jobs.supervisor import JobStore
from fabric_fl.network import lifecycle
from fabric_fl.network.consortium import Consortium
from fabric_fl.web.auth.login_client import log_in
from hlf.profile import ConnectionProfile

pytestmark = [needs_chromium, pytest.mark.timeout(1800)]
PATIENCE_MS = 300_000  # The pages let all other work on a machine go first.
DATA = Path(lifelines.datasets.__file__).parent
HIV, CANCER = (pd.read_csv(DATA / name) for name in ("ACTG175.csv", "gbsg2.csv"))


class Person:
    """A person with their own browser, who uses only keys and finds everything by its role and name."""

    def __init__(self, window, address):
        self.page = window.browser.new_page()
        self.page.set_default_timeout(PATIENCE_MS)
        chromiums_passkeys(self.page)
        self.page.goto(address)

    def reads(self, text):
        return self.page.get_by_role("main").get_by_text(text).first.inner_text()

    def opens(self, name, role="button"):
        """Press a button or a link that leads to another page."""
        tab_to(self.page, self.page.get_by_role(role, name=name).first)
        assert unnamed_fields(self.page) == [], self.page.url
        with self.page.expect_navigation():
            self.page.keyboard.press("Enter")

    def follows(self, name):
        self.opens(name, "link")

    def types(self, name, text, role="textbox"):
        tab_to(self.page, self.page.get_by_role(role, name=name))
        self.page.keyboard.type(text)

    def answers(self, question, answer):
        """Choose a radio button. The Tab key reaches its group, and arrow keys move within it."""
        group = self.page.get_by_role("group", name=question).last
        wanted, is_saved = group.get_by_role("radio", name=answer), group.get_attribute("hx-post")
        tab_to(self.page, group.get_by_role("radio").first)
        key = "Space"
        while not wanted.is_checked():
            if is_saved:
                self.page.evaluate("document.querySelector('main').dataset.old = 'yes'")
            self.page.keyboard.press(key)
            self.page.locator("main:not([data-old])").wait_for()
            key = "ArrowDown"

    def adds(self, file):
        """Reach the field for a file. The system's dialogue is not part of the page, so it is not opened."""
        tab_to(self.page, field := self.page.locator("input[type=file]"))
        with self.page.expect_navigation():
            field.set_input_files(file)

    def takes_part(self, file):
        self.follows("Questions")
        self.follows("Add your table")
        self.adds(file)

    def admits(self, words):
        self.follows("Home")
        self.follows("Review the request")
        self.reads(words)
        self.answers("Is it really St. Luke", "They read the same words")
        self.types("They have confirmed these addresses", " ", "checkbox")
        self.opens("Agree")


def stop_jobs(profile):
    """End the jobs that a web interface has started, which would outlive it."""
    parts = JobStore(profile, ConnectionProfile.load(profile).participant.private)
    for wish in parts.desired_jobs():
        parts.end(wish.task)


def administrator(stack, window, profile, name=""):
    """Start an organisation's web interface, log in, and enter its name unless it has one."""
    stack.callback(stop_jobs, profile)
    _, url = stack.enter_context(serving(profile, "--sign"))
    person = Person(
        window, log_in(url.replace("127.0.0.1", "localhost"), ConnectionProfile.load(profile).identity).link
    )
    person.opens("Continue")
    if name:
        person.types("Name, as other organisations know it", name)
        person.opens("Continue")
    return person


def works_alone(person):
    person.answers("Must a second person approve", "No")
    person.opens("Continue")
    person.follows("Go to the home page")
    return person


def saved(folder, name, columns, title=""):
    (folder / name).write_text(title + pd.DataFrame(columns).to_csv(index=False, sep=";", decimal=","), "cp1252")
    return folder / name


def hiv_tables(folder):
    """Return ACTG 175 in three tables: with a title, with a mistyped cell, and in French with codes and weeks."""
    first, second, third = (HIV[site::3] for site in range(3))
    enrolled = pd.Timestamp("1992-03-01") + pd.to_timedelta(first.pidnum % 200, "D")
    own = {
        "Enrolled": enrolled.dt.strftime("%d.%m.%Y"),
        "Last seen": (enrolled + pd.to_timedelta(first.days, "D")).dt.strftime("%d.%m.%Y"),
        "Relapse or death": first.cens.map({1: "yes", 0: "no"}),
        "New therapy": first.treat.map({1: "Yes", 0: "No"}),
    }
    plain = {"Relapse or death": second.cens, "New therapy": second.treat, "Follow-up time (days)": second.days}
    mistyped = plain | {"Follow-up time (days)": ["9o5", *second.days[1:]]}
    french = {
        "Issue": third.cens + 1,
        "Bras": third.treat.map({1: "oui", 0: "non"}),
        "Recul": (third.days / 7).round(2),
    }
    return (
        saved(folder, "ward.csv", own, "HIV ward, export of Monday;;\n\n"),
        saved(folder, "mistyped.csv", mistyped),
        saved(folder, "corrected.csv", plain),
        saved(folder, "vih.csv", french),
    )


def cancer_table(folder, site):
    people = CANCER[site::4]
    columns = {"Therapy": people.horTh.map({"yes": "hormones", "no": "observation"}), "Relapse": people.cens}
    return saved(folder, f"breast {site}.csv", columns)


def ask_about_time(doctor, file):
    doctor.adds(file)
    doctor.opens("Next: choose organisations")
    doctor.reads("answers are missing")
    doctor.answers("randomised?", "Yes, this was a trial")
    doctor.answers("Can anything else end", re.compile("^No "))
    doctor.types("Whom are these records about?", "Adults with HIV")
    doctor.opens("Next: choose organisations")
    doctor.reads("Does new therapy affect the time to relapse or death?")
    doctor.opens("Send the question")
    doctor.opens("Request approval")


def approve(officer):
    officer.follows("Home")
    officer.follows("Review the request")
    officer.opens("Approve")
    officer.reads("has approved this")


def match_by_hand(manager):
    for column, header in (("Relapse or death", "Issue"), ("New therapy", "Bras"), ("Follow-up time", "Recul")):
        manager.types(f"Your column for {column}", header, "combobox")
    manager.opens("Continue")
    manager.answers("Which one means", re.compile("^2 "))
    manager.answers("Which unit", "weeks")
    manager.opens("Continue")


def join(stack, window, folder, inviting, agreeing):
    """Let St. Luke join on the pages, and return its profile."""
    inviting.follows("Members")
    inviting.follows("Invite an organisation")
    inviting.types("Name of the organisation", "St. Luke")
    with inviting.page.expect_download() as download:
        inviting.page.keyboard.press("Enter")
    download.value.save_as(folder / "received.fl")
    command = [sys.executable, "-m", "fabric_fl.cli", "join"]
    joining = stack.enter_context(subprocess.Popen(command, cwd=folder, stdout=subprocess.PIPE, text=True))
    stack.callback(joining.kill)
    joining.stdout.readline()
    newcomer = Person(window, joining.stdout.readline().strip())
    newcomer.adds(folder / "received.fl")
    newcomer.opens("Ask to join")
    words = newcomer.reads(" · ")
    inviting.admits(words)
    agreeing.admits(words)
    return Path(newcomer.reads("--profile").partition("--profile ")[2])


@pytest.mark.filterwarnings("ignore")  # of statsmodels
@pytest.mark.parametrize("results", [1, pytest.param(2, marks=pytest.mark.release)])
def test_three_hospitals_get_a_result_and_a_fourth_joins_and_asks(tmp_path, results):
    (guest := tmp_path / "guest").mkdir()
    ward, mistyped, corrected, french = hiv_tables(tmp_path)
    with ExitStack() as stack:
        stack.callback(lifecycle.down, tmp_path / ".network", wipe=True)
        three = Consortium.default(3).on_free_ports()
        profiles = lifecycle.up(three, home=tmp_path / ".network", engine="devnet", timeout_s=300).profiles()
        window = stack.enter_context(browser(tmp_path / "browser"))
        north, south, east = (
            administrator(stack, window, profile, name)
            for profile, name in zip(profiles, ("North", "South", "East"), strict=True)
        )
        north.types("Who may ask questions?", "Doctor")
        north.types("Who prepares the tables?", "Doctor")
        north.types("Who approves?", "Officer")
        north.opens("Continue")
        doctor, officer = (Person(window, link) for link in north.page.get_by_text("word=").all_text_contents())
        for colleague in (doctor, officer):
            colleague.opens("Make my passkey")
        officer.page.set_viewport_size({"width": 390, "height": 844})
        for person in (south, east):
            works_alone(person)

        ask_about_time(doctor, ward)
        approve(officer)
        south.takes_part(mistyped)
        south.reads("It is in row 2.")
        south.adds(corrected)
        south.opens("Take part")
        east.takes_part(french)
        match_by_hand(east)
        east.opens("Take part")
        doctor.follows("This question")
        doctor.reads("2,139 records analysed")
        risks = re.search(
            r"three years: (\d+) in 100 with new therapy, (\d+) in 100", doctor.reads("After three years")
        )
        groups = (HIV[HIV.treat == treat] for treat in (1, 0))
        pooled = [1 - lifelines.KaplanMeierFitter().fit(each.days, each.cens).predict(3 * 365.25) for each in groups]
        assert [int(risk) / 100 for risk in risks.groups()] == pytest.approx(pooled, abs=0.02)

        luke = works_alone(administrator(stack, window, guest / join(stack, window, guest, north, south)))
        luke.adds(cancer_table(tmp_path, 3))
        luke.answers("randomised?", "Yes, this was a trial")
        luke.answers("Which is the control group?", "observation")
        luke.answers("also in an earlier question?", "No, these are other people")
        luke.types("Whom are these records about?", "Women with breast cancer")
        luke.opens("Next: choose organisations")
        luke.opens("Send the question")
        luke.page.get_by_role("button", name="Take part").first.wait_for()
        if results == 1:  # Answering the second question repeats the pages of the first.
            return
        import statsmodels.formula.api as smf

        luke.opens("Take part")
        for site, manager in enumerate((doctor, south, east)):
            manager.takes_part(cancer_table(tmp_path, site))
            manager.reads("Match your columns")
            if manager.page.get_by_role("group", name="Adults with HIV").count():  # unless the tables show it
                manager.answers("Adults with HIV", "these are other people")
                manager.opens("Continue")
            manager.opens("Request approval" if manager is doctor else "Take part")
        approve(officer)
        luke.follows("This question")
        luke.reads("686 records analysed")
        pooled = smf.logit("cens ~ horTh + C(site)", CANCER.assign(site=CANCER.index % 4)).fit(disp=False)
        ratio = re.search(r"Odds ratio ([\d.]+)", luke.reads("Odds ratio 0"))[1]
        assert float(ratio) == pytest.approx(np.exp(pooled.params["horTh[T.yes]"]), abs=0.006)
