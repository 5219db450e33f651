"""Write a network with a finished task of every kind of model and analysis, and what that version made of each.

    python tests/released/leave_kinds.py tests/released/VERSION

runs it with the version on PYTHONPATH, which needs TensorFlow Federated and PyTorch. All records are made up.
"""

from __future__ import annotations

import json
import lzma
import shutil
import sys
import tempfile
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import numpy as np
from leave import pack

from fabric_fl import Participant, audit
from fabric_fl._util.waivers import CHECKS, PLAIN_UPDATES
from fabric_fl.analyses.counts.creation import count_data
from fabric_fl.cli.support.session import open_session
from fabric_fl.coordinator import create_task, read_task_file
from fabric_fl.learning import LogTrainer, NoData, NumpyTrainer, TrainingTask, allowing
from fabric_fl.learning.registry import kind_of, make_trainer, part_of
from fabric_fl.ledger.taskgroup import Question
from fabric_fl.tasks.resolve import resolve
from fabric_fl.testing import Network

NAMES = ("North", "South", "East", "West")
RECORD = {"age": 60, "treated": "yes", "stage": "late", "days": 200, "weight": 80, "visits": 2, "died": "no"}
FACTORY = "torch.nn:Linear"
COLUMNS = """\
columns:
- {name: age, kind: number, unit: years, low: 18, high: 100}
- {name: treated, kind: yes-no}
- {name: stage, kind: category, levels: [early, late]}
- {name: days, kind: number, unit: days, low: 0, high: 2000}
- {name: weight, kind: number, unit: kg, low: 30, high: 200}
- {name: visits, kind: number, low: 0, high: 50}
- {name: died, kind: yes-no}
"""
USED = "columns: [age, treated, stage]"
TASKS = {
    "linear": f"data: weight.yaml\nmodel: {{kind: linear, {USED}}}",
    "logistic": f"data: died.yaml\nmodel: {{kind: logistic, {USED}}}",
    "poisson": f"data: visits.yaml\nmodel: {{kind: poisson, {USED}}}",
    "cox": f"data: died.yaml\nmodel: {{kind: cox, time: days, {USED}}}",
    "life-table": "data: died.yaml\nmodel: {kind: survival, time: days, by: treated}",
    "survival": "data: died.yaml\nmodel: {kind: survival, time: days, by: treated, step: 200}",
    "summary": "data: died.yaml\nmodel: {kind: summary}",
    "groups": "data: died.yaml\nmodel: {kind: summary, by: treated}",
    "trees": f"data: died.yaml\nmodel: {{kind: trees, trees: 2, depth: 1, {USED}}}",
    "numpy": "data: died.yaml\nmodel: {kind: numpy-mlp, hidden: 2}\nrounds: 2\nmasking: {groups: 1}",
    "keras": "data: died.yaml\nmodel: {kind: keras, hidden: 2}\nrounds: 2\nbudget: 400",
    "leave-one-out": "data: died.yaml\nrounds: 1\nscoring: {rule: leave-one-out}\nstart: joined\nbudget: 400",
    "torch": (
        f"model: {{kind: torch, factory: '{FACTORY}', args: {{in_features: 3, out_features: 1}}, input: [3], "
        "loss: mean_squared_error}\nrounds: 1"
    ),
    "policy": "policy: {actions: [work, service], state: [wear]}\nrounds: 1\nmasking: {groups: 1}",
    "crossed-logistic": "data: [North-died.yaml, South.yaml]\nmodel: {kind: logistic}",
    "crossed-linear": "data: [North-weight.yaml, South.yaml]\nmodel: {kind: linear}\nnumbers: trusted",
}
LINK = "link: {words: {patient: number}, by: [[patient]]}"
PARTS = {
    "North-died": "- {name: treated, kind: yes-no}\n- {name: died, kind: yes-no}\ntarget: died",
    "North-weight": (
        "- {name: treated, kind: yes-no}\n- {name: weight, kind: number, low: 30, high: 200, usual: [60, 100]}\n"
        "target: weight"
    ),
    "South": "- {name: stage, kind: category, levels: [early, late]}",
}
LINKED = 1100


def write_table(path: Path, seed: int, count: int) -> None:
    random = np.random.default_rng(seed)
    rows = ["patient," + ",".join(RECORD)]
    for number in range(count):
        age, treated, late = int(random.integers(30, 90)), random.random() < 0.5, random.random() < 0.5
        days = int(random.exponential(700 * np.exp(0.5 * treated - 0.5 * late - (age - 60) / 50))) + 1
        weight, visits = round(random.normal(80 - 4 * late, 9)), random.poisson(2 + late)
        cells = (age, "ny"[treated], ("early", "late")[late], min(days, 1000), weight, visits, "ny"[days < 1000])
        rows.append(",".join(map(str, (number + 1, *cells))))
    path.write_text("\n".join(rows) + "\n")


def write_files(home: Path) -> None:
    for seed, name in enumerate(NAMES):
        write_table(home / f"{name}.csv", seed, 160)
    write_table(home / "linked.csv", len(NAMES), LINKED)
    for target in ("died", "weight", "visits"):
        (home / f"{target}.yaml").write_text(f"{COLUMNS}target: {target}\n")
    for name, columns in PARTS.items():
        owner = name.partition("-")[0]
        text = f"from: {owner}\nrecords: {LINKED}\npeople: {{patient: patient}}\ncolumns:\n{columns}\n"
        (home / f"{name}.yaml").write_text(text)


def trainer_for(home: Path, task: str, kind: str, site: int):
    random = np.random.default_rng(site)
    if task == "policy":
        wear, serviced = random.random(60), np.arange(60) % 2
        return LogTrainer((wear, serviced, 1 - wear * (1 - serviced), wear * (1 - serviced)))
    if task == "torch":
        x = random.normal(size=(40, 3)).astype(np.float32)
        return make_trainer(kind, (x[:30], x[:30, :1]), (x[30:], x[30:, :1]), allow=[FACTORY])
    if task.startswith("crossed"):
        return NumpyTrainer(home / "linked.csv") if site < 2 else NoData()
    return make_trainer(kind, home / f"{NAMES[site]}.csv", 0.2)


def run(home: Path, task: str, kind: str, running: str) -> None:
    def take_part(site: int) -> None:
        trainer = trainer_for(home, task, kind, site)
        with Participant.connect(home / f"org{site + 1}", trainer=trainer, on_wait=lambda _: None) as me:
            me.run(running, accept=(*CHECKS, PLAIN_UPDATES))
            if running == "numpy":
                me.benefit(running)

    with ThreadPoolExecutor(len(NAMES)) as pool:
        list(pool.map(take_part, range(len(NAMES))))


def finish(home: Path, task: str) -> None:
    """Create a task and let all take part until it has ended."""
    file = home / f"{task}.task.yaml"
    link = LINK if task.startswith("crossed") else ""
    file.write_text(f"id: {task}\ntrainers: [{', '.join(NAMES)}]\n{TASKS[task]}\n{link}\n")
    with open_session(home / "org1") as session, allowing(FACTORY):
        draft = resolve(session.ledger, read_task_file(file, plain=task in ("keras", "leave-one-out")))
        if count_data(session.ledger, session.store, session.reader, draft) is None:
            run(home, task, "counts", Question(session.ledger, task).counts.id)
        ready = count_data(session.ledger, session.store, session.reader, draft)
        created = create_task(session.ledger, session.store, session.msp_id, ready)
    run(home, task, created.model.kind, task)


def facts(me: Participant, task: str) -> dict:
    """Return what a finished task says: its digests, payments, the numbers of its table and a prediction."""
    model = me.latest(task)
    kind = model.task.model.kind
    said = {
        "kind": kind,
        "digests": [record.digest for record in me.ledger.models(task)],
        "paid": {msp_id: account.paid for msp_id, account in me.ledger.scores(task).participants.items()},
    }
    if kind_of(kind).results:
        report = part_of(kind, "results")(TrainingTask.from_spec(model.task), model.weights)
        said["records"] = [dict(record) for record in report.records]
    if task == "policy":
        said["action"] = me.decide(model, [0.9])
    elif kind_of(kind).outputs and model.task.data is not None and kind != "keras":
        said["prediction"] = me.predict(model, RECORD)
    return json.loads(json.dumps(said, default=float))


def leave(folder: Path) -> None:
    """Write ``kinds.tar.xz``, ``kinds-export.tar.xz`` and ``kinds.json`` into a folder."""
    with tempfile.TemporaryDirectory() as temporary:
        home, export = Path(temporary, "home"), Path(temporary, "export.tar")
        with Network(len(NAMES), directory=home, command=None):
            write_files(home)
            for number, name in enumerate(NAMES, 1):
                with open_session(home / f"org{number}") as session:
                    if number == 1:
                        session.ledger.init_consortium()
                    session.ledger.register(name)
                    if number < len(NAMES):
                        session.ledger.issue("budget", "Org1MSP", 800)
            for task in TASKS:
                finish(home, task)
                print(task, "has ended")
            with Participant.connect(home / "org1", trainer=NoData()) as me:
                expected = {task.id: facts(me, task.id) for task in me.ledger.tasks()}
            with open_session(home / "org1") as session:
                audit.export(session.network, "fl", "keras", export, session.reader)
        shutil.rmtree(home / "logs")
        pack(home, folder / "kinds.tar.xz")
        (folder / "kinds-export.tar.xz").write_bytes(lzma.compress(export.read_bytes(), preset=9))
        lines = (f"{json.dumps(task)}: {json.dumps(said)}" for task, said in expected.items())
        (folder / "kinds.json").write_text("{\n" + ",\n".join(lines) + "\n}\n")


if __name__ == "__main__":
    leave(Path(sys.argv[1]))
