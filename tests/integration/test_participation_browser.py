"""Three hospitals take part in a browser. Their web servers and jobs are killed, and nothing is lost."""

from __future__ import annotations

import json
import os
import random
import re
import shlex
import signal
import subprocess
import sys

import pytest
from browser import browser, needs_chromium, unnamed_fields
from waiting import wait_for

from fabric_fl.analyses.counts.creation import count_data
from fabric_fl.cli.support.session import open_session
from fabric_fl.jobs.supervisor import DONE, RUNNING, JobStore
from fabric_fl.tasks.create import create_task
from fabric_fl.tasks.taskfile import read_task_file
from fabric_fl.testing import Network
from fabric_fl.web.auth.login_client import log_in
from hlf.profile import ConnectionProfile

pytestmark = [needs_chromium, pytest.mark.timeout(1500)]
COMMAND = (sys.executable, "-m", "fabric_fl.cli")
HEADERS = ("age,pressure,diabetes,died", "Alter;RR;Zucker;Status", "AGE,PRESSURE,DIABETES,OUTCOME")
TASK = """
schema: 1
id: heart
trainers: [Org1MSP, Org2MSP, Org3MSP]
model: {kind: logistic}
data: columns.yaml
"""
COLUMNS = """
columns:
- {name: age, kind: number, unit: years, low: 18, high: 110, usual: [45, 75], aliases: [alter]}
- {name: pressure, kind: number, unit: mmHg, low: 60, high: 250, usual: [115, 155], aliases: [rr]}
- {name: diabetes, kind: yes-no, aliases: [zucker]}
- {name: died, kind: yes-no}
target: died
"""


def patients(site: int) -> str:
    """A table of one hospital, in its own words: the second writes 1 and 2 where others write no and yes."""
    draw = random.Random(site)
    separator, died = (";", ("1", "2")) if site == 1 else (",", ("no", "yes"))
    rows = [HEADERS[site]]
    for _ in range(150):
        age, pressure = round(draw.gauss(60, 14)), round(draw.gauss(135, 18))
        risk = draw.random() < 0.05 + max(0, age - 40) / 70
        row = (min(95, max(20, age)), min(200, max(80, pressure)), ("no", "yes")[draw.random() < 0.3], died[risk])
        rows.append(separator.join(map(str, row)))
    return "\n".join(rows)


class House:
    """One hospital: its page as systemd starts it, and what runs there."""

    def __init__(self, network, number):
        self.folder = network.organization(f"org{number + 1}")
        settings = ConnectionProfile.load(self.folder)
        self.identity = settings.identity
        self.parts = JobStore(settings.folder, settings.participant.private)
        self.started = None

    def boot(self):
        """Start what the unit's ExecStart says, on any free port."""
        command = ["coordinator", "service", "--profile", str(self.folder), "--port", "0"]
        subprocess.run([*COMMAND, *command], check=True, capture_output=True)
        unit = next(self.folder.glob("*.service")).read_text()
        words = shlex.split(re.search(r"^ExecStart=(.*)$", unit, re.MULTILINE)[1])
        assert "KillMode=process" in unit
        self.started = subprocess.Popen(words, stderr=subprocess.PIPE, text=True)
        said = self.started.stderr.readline()
        assert "http://" in said, said
        self.url = re.search(r"http://\S+[0-9]", said)[0]

    def crash(self):
        """End the page as a loss of power does."""
        if self.started is not None:
            self.started.kill()
            self.started.wait()
            self.started.stderr.close()

    def is_running(self):
        return (state := self.parts.state("heart")) is not None and state.name == RUNNING

    def is_done(self):
        return (state := self.parts.state("heart")) is not None and state.name == DONE

    @property
    def process(self):
        """The number of the process that takes part; waits until there is one."""
        return wait_for(lambda: self.parts.state("heart").job, 120).process

    def kill_participation(self):
        """Kill what takes part, and return when the page has started it again."""
        killed = self.process
        os.kill(killed, signal.SIGKILL)
        wait_for(lambda: self.is_running() and self.process != killed, 120)


@pytest.fixture
def houses():
    with Network(3, command=None) as network:
        made = [House(network, number) for number in range(3)]
        with open_session(made[0].folder) as session:
            session.ledger.init_consortium()
        try:
            for number, house in enumerate(made):
                with open_session(house.folder) as session:
                    session.ledger.register(f"Hospital {number + 1}")
                house.boot()
            yield made
        finally:
            for house in made:
                house.parts.end("heart")
                house.crash()


def pooled(files):
    """Return what statsmodels finds in all records in one place, each hospital with a level of its own."""
    import pandas as pd
    import statsmodels.api as sm

    tables = []
    for site, file in enumerate(files):
        table = pd.read_csv(file, sep=";" if site == 1 else ",")
        table.columns = ["age", "pressure", "diabetes", "died"]
        table["died"] = table["died"].isin(["yes", 2])
        table["diabetes"] = table["diabetes"] == "yes"
        tables.append(table.assign(**{f"site{number}": number == site for number in range(3)}))
    whole = pd.concat(tables).astype(float)
    return sm.Logit(whole.pop("died"), whole).fit(disp=False).params


def take_part(window, house, file, *, died="", yes=""):
    """Do what a data manager does: log in, drop a table, look at its columns, take part."""
    page = window.new_page()
    page.goto(log_in(house.url, house.identity).link)
    page.get_by_role("button", name="Continue").click()
    page.goto(f"{house.url}/tasks/heart/part")
    page.set_input_files("input[type=file]", file)
    page.get_by_text("150 records, 4 columns").wait_for()
    if died:
        page.get_by_role("combobox", name="Your column for died").press_sequentially(died)
        page.get_by_role("button", name="Continue").press("Enter")
    if yes:
        page.get_by_role("radio", name=re.compile(f"^{yes} ")).press("Space")
        page.get_by_role("button", name="Continue").press("Enter")
    page.get_by_text("Your table fits.").wait_for()
    assert unnamed_fields(page) == []
    page.get_by_role("button", name="Take part").press("Enter")
    page.get_by_role("button", name="Pause").wait_for()
    page.close()


@pytest.mark.filterwarnings("ignore")  # of pandas and statsmodels
def test_three_hospitals_take_part_and_nothing_is_lost_when_pages_and_processes_are_killed(houses, tmp_path):
    first, second, third = houses
    files = [tmp_path / f"list {number}.csv" for number in range(3)]
    for number, file in enumerate(files):
        file.write_text(patients(number))
    (tmp_path / "columns.yaml").write_text(COLUMNS)
    (tmp_path / "heart.yaml").write_text(TASK)
    draft = read_task_file(tmp_path / "heart.yaml")

    with open_session(first.folder) as session, browser(tmp_path / "browser") as window:

        def ready():
            return count_data(session.ledger, session.store, session.reader, draft)

        assert ready() is None  # the data is to be counted first
        take_part(window, second, files[1], died="Status", yes="2")
        second.kill_participation()  # which waits for the others
        first_process = second.process
        second.crash()
        take_part(window, third, files[2], died="OUTCOME")
        assert second.process == first_process  # goes on without its page
        second.boot()
        take_part(window, first, files[0])
        counted = wait_for(ready, 300)

        third_process = third.process
        third.crash()
        os.kill(third_process, signal.SIGKILL)  # its computer is off
        create_task(session.ledger, session.store, session.msp_id, counted)
        first.kill_participation()
        third.boot()
        wait_for(lambda: all(house.is_done() for house in houses), 600)

        assert session.ledger.status("heart").head.status == "finished"
    command = ["results", "heart", "--profile", str(first.folder), "--format", "json"]
    said = subprocess.run([*COMMAND, *command], check=True, capture_output=True, text=True).stdout
    coefficients = {result["term"]: result["coefficient"] for result in json.loads(said)["results"]}
    expected = pooled(files)
    assert coefficients["age"] / 10 == pytest.approx(expected["age"], rel=1e-3)
    assert coefficients["diabetes: yes"] == pytest.approx(expected["diabetes"], rel=1e-3)
    for house in houses:
        wait_for(lambda house=house: not list((house.folder / "desk" / "files").rglob("table")), 60)
