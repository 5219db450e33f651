"""Every command that people are shown works when it is pasted: those of remedies, and those on the pages of the docs.

What needs only this machine runs here, on one devnet whose three hospitals have trained a model. Of the rest,
`tests/unit/cli/test_cli_commands.py` holds that commands and options exist; `pytest -rP` on this file lists them with
the reason.
"""

import random
import re
import shlex
import subprocess
import sys
import tarfile
from pathlib import Path
from zlib import crc32

import pytest
from agreeing import AGREE
from click.testing import CliRunner
from guides import GUIDES, example_steps
from pages import Page
from printed_commands import in_block, in_messages, on_pages

from fabric_fl.cli import main
from fabric_fl.cli.support.session import open_session
from fabric_fl.network.site import installation

COMMAND = str(Path(sys.executable).with_name("fabric-fl"))
NOT_RUN = {
    r".*network service .*--install": "installs a service on this machine, through sudo",
    r"sbatch |.* ~/north": "needs a cluster's node",
    r"docker |FABRIC_RUNTIME=docker": "needs Docker",
    r"helm |kubectl ": "needs Kubernetes",
    r"(CORE_\S+ )?peer |.* --engine fabric": "needs Fabric's programs",
    r".*test-network": "needs Fabric's test network",
    r"fabric-fl network install": "downloads Fabric",
    r"(\w+=\S+ )*(sudo|pip|make|python\S*) ": "installs, develops or measures",
    r"fabric-fl (channel|network (import|share|restart)|network up --org )": "needs other companies' machines",
    r"fabric-fl (orderer|network up .*--(host|listen)) ": "needs a Fabric network between companies",
    r"fabric-fl (store move(?!.* --external)|network logs blobs-)": "needs a served store, which devnet does not have",
    r"fabric-fl network logs participant-": "needs the running service",
    r"fabric-fl network (up --engine devnet --orgs [24]|down)|cd X": "is about another network",
    r"fabric-fl models verify \S+\.(npz|safetensors)": "needs the file that its page's program saves",
    r"fabric-fl (-v --log-format json )?((web|participant|store) serve|login)": "serves until it is stopped",
    r"fabric-fl network backup$": "is named in a sentence, without its arguments",
    r"fabric-fl run\b": "needs Flower, and runs as printed in tests/libraries",
    r"fabric-fl example": "takes minutes, and has tests of its own",
    r"fabric-fl (masks rehearse|join|.* --wait)": "needs all members at the same moment",
    r"fabric-fl consortium (agree|dismiss|follow)": "needs all members at the same moment",
    r"fabric-fl (participant (revoke|withdraw)|consortium leave|store free \w)": "takes back what other commands need",
    r"fabric-fl approval (ask|paper|show)": "needs somebody who approves",
    r"fabric-fl task draft (TABLE|.* --profile hospital)": "begins with files that are here already",
    r".*\b(ORDER|OFFER)\b|fabric-fl (orders place Org2MSP|market offer 40) ": "needs tokens, and both sides of a trade",
    r".* --rule FILE": "needs a task with an own rule",
    r"fabric-fl enroll": "needs a secret of the organisation's authority",
    r"fl-device|.* --devices |.* --url URL": "needs devices",
    r".*\b(scans|take_part)\b": "needs PyTorch",
    r".*(\.keras|--as (keras|tff|torch)|--tensorboard)": "needs TensorFlow or PyTorch",
    r".*\b(ages|digits|machines|boosted|default|results|trees|calculator|shock)\b": "needs another kind of model",
}
"""Commands that are not run here, by how they begin, with the reason."""

GUIDES_EXAMPLES = {
    (page, command)
    for page in (f"{name}.md" for name in GUIDES)
    for step in example_steps(Page.read(page))
    for command in in_block(step.text)
}

STANDS_FOR = {
    **dict.fromkeys(("cancer", "heart", "sugar", "task-1", "TASK", "OLD", "X"), "sick"),
    **dict.fromkeys(("examples/task.yaml", "task.yaml"), "sick.yaml"),
    "hospital": ".network/org1",
    "ORG": "Org3MSP",
    "MSP_ID": "Org1MSP",
    "PURPOSE": "credit",
    "OWNER": "Org1MSP",
    "SPENDER": "Org2MSP",
    "KEY": "task/sick",
    "KIND": "task",
    "SCHEMA": "patients.yaml",
    "/mnt/backup/fabric-fl": "backup",
}
"""What the pages and remedies call otherwise than the files and tasks here."""
IN = {
    "task cancel": {"OLD": "ends", "TASK": "ends", "X": "ends"},
    "task start": {"TASK": "waits"},
    "task ": {"FILE": "sick.yaml"},
    "data pack": {"FILE": "patients.csv", "FOLDER": "packed-too"},
    "models check": {"FILE": "patients.csv", "ours.csv": "patients.csv", ".network/org4": ".network/org3"},
    "models predict": {"FILE": "patients.csv"},
    "models ": {"FILE": "model.flmodel", "study": "sick"},
    "audit export": {"FILE": "again.tar"},
    "audit verify": {"FILE": "task-1.tar"},
    "participant register": {"NAME": "Hospital", "FOLDER": ".network/org1"},
    "doctor": {"FOLDER": ".network/org1"},
    "device remove": {"NAME": "press-8"},
    "network logs": {"NAME": "devnet"},
    "network service": {"FOLDER": "packed"},
    "network ": {"FOLDER": "backup"},
    "store move": {"X": "https://store.invalid"},  # It is published, and never read.
    "participant privacy": {"X": "credit"},
    "": {"FILE": "patients.csv"},
}
"""The same where it depends on how the command begins."""

SCHEMA = """\
columns:
- {name: age, kind: number, unit: years, low: 0, high: 120, usual: [30, 75]}
- {name: sick, kind: yes-no}
target: sick
"""
TASK = """\
id: sick
data: patients.yaml
trainers: [Org1MSP, Org2MSP, Org3MSP]
rounds: 1
patience_s: 60
"""


@pytest.fixture
def hospitals(tmp_path, monkeypatch):
    """A folder in which three hospitals have trained a masked and a plain task on a network of this machine."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("FABRIC_FL_PROFILE", ".network/org1")
    for name in ("HOME", "XDG_STATE_HOME"):  # `network service` creates folders there.
        monkeypatch.setenv(name, str(tmp_path / name.lower()))
    monkeypatch.setattr(installation, "install", lambda *_: pytest.fail("a command would install the service"))
    rows = random.Random(1)
    records = [(age, "yes" if age + rows.gauss(0, 9) > 55 else "no") for age in range(20, 90) for _ in (1, 2)]
    for file in ("patients.csv", "new.csv"):
        Path(file).write_text("age,sick\n" + "".join(f"{age},{sick}\n" for age, sick in records))
    Path("patients.yaml").write_text(SCHEMA)
    Path("sick.yaml").write_text(TASK)
    try:
        assert call("fabric-fl network up --engine devnet --orgs 3").exit_code == 0
        for number in (1, 2, 3):
            assert (
                call(f"fabric-fl participant register 'Hospital {number}' --profile .network/org{number}").exit_code
                == 0
            )
        assert call("fabric-fl task create sick.yaml").exit_code == 0
        train("sick")
        Path("other.yaml").write_text(TASK.replace("id: sick", "id: readable"))
        assert call("fabric-fl task create other.yaml --plain").exit_code == 0
        train("readable", *AGREE)
        for task in ("ends", "waits"):
            others = (
                TASK.replace("id: sick", f"id: {task}").replace("Org1MSP, ", "") + "min_updates: 1\nmasking: false\n"
            )
            Path("other.yaml").write_text(others)
            assert call("fabric-fl task create other.yaml").exit_code == 0
        with open_session(Path(".network/org2")) as session:
            session.ledger.join_task("waits")
        assert call("fabric-fl device add press-8 --url https://localhost:8443 --out press-8.json").exit_code == 0
        assert call("fabric-fl audit export sick before.tar").exit_code == 0
        with tarfile.open("before.tar") as export:  # people have the roots from elsewhere
            names = [name for name in export.getnames() if name.startswith("certificates/")]
            Path("roots.pem").write_bytes(b"".join(export.extractfile(name).read() for name in names))
        yield
    finally:
        call("fabric-fl network down --wipe")


def train(task, *options):
    run = [COMMAND, "participant", "run", task, "--data", "patients.csv", "--holdout", "0.2", *options, "--profile"]
    running = [subprocess.Popen([*run, f".network/org{number}"], stderr=subprocess.PIPE) for number in (1, 2, 3)]
    for process in running:
        assert process.wait(120) == 0, process.stderr.read()
        process.stderr.close()


def call(command):
    return CliRunner().invoke(main, shlex.split(command)[1:])


def as_here(command):
    """Return a command with the names that files, tasks and organisations have here."""
    words = STANDS_FOR | next(names for begins, names in IN.items() if command.startswith(f"fabric-fl {begins}"))
    words = {"FILE": "patients.csv"} | words
    if " --without " in command:  # Under masks, none of three members can be left out.
        words |= dict.fromkeys(("task-1", "TASK", "OLD"), "readable")
    words["NEW"] = f"after-{crc32(command.encode())}"  # no two commands make the same task
    command = command.replace("$ORG", "org1")
    return re.sub(r"(?<=\s)[\w./-]+(?=\s|$)", lambda word: words.get(word[0], word[0]), command)


def first(command):
    """Return when a command comes: after a privacy budget nobody trains without noise, which other tasks need.

    Of a budget people tell what was spent. Who registers anew gets another name, and tasks name the one before.
    A restore needs a backup, no model can be read once its store has moved, and `network service` changes what `network
    up` starts.
    """
    for place, words in enumerate(("network backup", "network restore", "store move", "network service"), 6):
        if words in command:
            return place
    if "participant register" in command:
        return 5
    if "privacy" in command:
        return 3 if "--spent" in command else 2
    if re.match(r"fabric-fl participant run \S+ --data \S+$", command):
        return 1  # without a holdout, so that nothing can be compared afterwards
    return 0 if re.match("fabric-fl (data pack|participant run|compare)", command) else 4


@pytest.mark.usefixtures("hospitals")
def test_commands_run_as_they_are_printed():
    shown = {}
    for where, command, whole in (*on_pages(), *((where, command, True) for where, command in in_messages())):
        if whole and (where.startswith("tutorial-") or (where, command) in GUIDES_EXAMPLES):
            continue  # Its own test runs its blocks, with its own files and tasks.
        shown[command] = (where, whole or shown.get(command, ("", False))[1])
    failed, reasons, ran = [], {}, 0
    for command, (where, whole) in sorted(shown.items(), key=lambda item: first(item[0])):
        reason = next((why for begins, why in NOT_RUN.items() if re.match(begins, command)), None)
        if reason is None:
            result = call(as_here(command))
            if result.exit_code == 2 and not whole:
                reason = "is named in a sentence, without its arguments"
            elif result.exit_code:
                failed.append(f"{where}: {command}\n  {as_here(command)}\n{result.output[-500:]}{result.exception!r}")
            ran += reason is None
        if reason:
            reasons.setdefault(reason, []).append(command)
    for reason, commands in reasons.items():
        print(f"{reason}:", *commands, sep="\n  ")
    print(f"{ran} commands ran, {len(failed)} failed")
    assert not failed, "\n".join(failed)
    assert ran > 80
    assert set(reasons) >= set(NOT_RUN.values())  # a reason that no command has is to go
