"""Task files: parsing, defaults, errors with line numbers, and replacing a task."""

import json
import re
from pathlib import Path

import pytest

from fabric_fl.aggregation import decode_model, write
from fabric_fl.analyses.counts.creation import count_data, count_for_replacement
from fabric_fl.blobs import BlobReader, BlobStore
from fabric_fl.errors import FabricFLError
from fabric_fl.learning import describe_mlp
from fabric_fl.ledger.memory import MemoryLedger
from fabric_fl.notices import WarningError
from fabric_fl.tasks.create import create_task
from fabric_fl.tasks.replace import replace_task
from fabric_fl.tasks.resolve import resolve
from fabric_fl.tasks.taskfields import FIELDS, TaskField, with_defaults
from fabric_fl.tasks.taskfile import TaskFileError, read_task_file
from fl_chaincode.canonical import encode
from fl_chaincode.training.spec_parser import specification

PAGE = Path(__file__).parents[3] / "docs/reference/task-settings.md"
TASK = """\
schema: 1
id: t1
trainers: [Org1MSP]
validators: [Org1MSP]
q: 1
k: 1
min_updates: 1
rounds: 5
patience_s: 30
model: {kind: numpy-mlp, architecture: model.json, loss: binary_crossentropy, initial: model.safetensors}
training: {optimizer: sgd, learning_rate: "0.10", epochs: 1, batch_size: 8}
server: {step: fedavgm, learning_rate: "1", momentum: "0.9"}
quantisation: {f: 24, bound: 1073741824}
max_examples: 1000
scoring: {rule: leave-one-out}
budget: 0
horizon_rounds: 5
"""
THREE = {"trainers: [Org1MSP]": "trainers: [Org1MSP, Org2MSP, Org3MSP]"}
OLD_SERVER = next(f"{line}\n" for line in TASK.splitlines() if line.startswith("server:"))
MODEL = next(line for line in TASK.splitlines() if line.startswith("model:"))


@pytest.fixture
def task_file(tmp_path):
    """Write a task file, with changes."""
    described = describe_mlp([2, 1])
    (tmp_path / "model.json").write_text(described.architecture)
    write(described.initial, tmp_path / "model.safetensors")

    def written(*lines, **changes):
        text = TASK
        for old, new in changes.items():
            assert old in text
            text = text.replace(old, new)
        path = tmp_path / "task.yaml"
        text += "".join(f"{line}\n" for line in lines)
        path.write_text(text if "masking" in text else f"{text}masking: false\n")
        return path

    return written


@pytest.fixture
def hospital(tmp_path):
    """Return the ledger and the store of a consortium's only member."""
    ledger, store = MemoryLedger(["Org1MSP"]).client("Org1MSP"), BlobStore(tmp_path / "blobs")
    ledger.init_consortium()
    ledger.register("Hospital 1")
    return ledger, store


def stop_of(path):
    draft = read_task_file(path)
    return specification("task", encode(draft.spec).decode()).stop, draft.notes


@pytest.mark.parametrize("written", ["0.95", '"0.95"', "95 %", "95%", "0.950", "9.5e-1", '".95"', "950000, v: 2"])
def test_stop_target_accepts_decimals_percentages_and_a_copy_of_the_ledgers_rule(task_file, written):
    stop, notes = stop_of(task_file(f"stop: {{metric: accuracy, direction: max, target: {written}, min_delta: 0.001}}"))
    assert (stop.target, stop.min_delta, notes) == (950_000, 1000, ())


def test_whole_numbers_of_a_stop_rule_count_as_written(task_file):
    stop, notes = stop_of(task_file("stop: {target: 60, patience: 2, min_delta: 1}"))
    assert (stop.target, stop.min_delta, notes) == (60_000_000, 1_000_000, ())


@pytest.mark.parametrize(
    ("rule", "said"),
    [
        ("{metric: accuracy, target: 85}", 'stop.target: accuracy is a proportion .* write 0.85 or "85%"'),
        ("{metric: auc, target: 85.0}", "stop.target: auc is a proportion"),
        ("{metric: recall.1, patience: 2, min_delta: 2}", "stop.min_delta: recall.1 is a proportion"),
        ("{metric: gap, target: 0.5}", "stop: it is not known whether a lower or a higher gap is better"),
        ("{target: 1e10}", "stop.target: the ledger keeps numbers up to 9,007,199,254"),
    ],
)
def test_a_stop_rule_that_cannot_work_creates_no_task(task_file, hospital, rule, said):
    with pytest.raises(TaskFileError, match=f"line 18: {said}"):
        create_task(*hospital, "Org1MSP", read_task_file(task_file(f"stop: {rule}")))
    assert not hospital[0].tasks()


SCORING = "scoring: {rule: leave-one-out}\n"
BOUND = "aggregation: {rule: norm-bound, norm: 4, heaviest: 3}\nguard: true"


@pytest.mark.parametrize(
    ("written", "as_read"),
    [
        ("", f"scoring: {{rule: standing}}\nsending: in two steps\n{BOUND}"),
        ("scoring: {cap_percent: 150}", "scoring: {rule: standing, cap_percent: 150}"),
        ("stop: {metric: accuracy, target: 950000}", "stop: {metric: accuracy, target: 0.95}"),
        ("stop: {patience: 2, min_delta: 1000}", "stop: {patience: 2, min_delta: 0.001}"),
        ("stop: {metric: gap, patience: 2}", "stop: {metric: gap, direction: max, patience: 2}"),
    ],
)
def test_a_file_matches_the_task_that_an_earlier_release_made_of_it(task_file, hospital, written, as_read):
    stored = create_task(*hospital, "Org1MSP", read_task_file(task_file(as_read, **{SCORING: ""})))
    draft = read_task_file(task_file(written, **{SCORING: ""}))

    assert create_task(*hospital, "Org1MSP", draft) == stored
    assert replace_task(*hospital, "Org1MSP", draft).task == stored


def test_the_successor_of_an_earlier_releases_task_gets_todays_reading(task_file, hospital):
    earlier = "scoring: {rule: standing}", "sending: in two steps", BOUND, "stop: {target: 0.00006}"
    create_task(*hospital, "Org1MSP", read_task_file(task_file(*earlier, **{SCORING: ""})))
    hospital[0].cancel_task("t1")
    draft = resolve(hospital[0], read_task_file(task_file("stop: {target: 60}", **{SCORING: ""})))

    task = replace_task(*hospital, "Org1MSP", draft).task

    assert (task.id, task.scoring.rule, task.sending, task.aggregation.rule) == ("t1-2", "merit", "sealed", "none")
    assert task.stop.target == 60_000_000


def test_invalid_stop_target_is_rejected_with_its_line(task_file):
    for written, said in (("high", "such as 0.05, found 'high'"), ("0.1234567", "six digits"), ('"0,95"', "0,95")):
        with pytest.raises(TaskFileError, match=rf"line 18: stop\.target: .*{said}"):
            read_task_file(task_file(f"stop: {{metric: loss, direction: min, target: {written}}}"))


def test_decimals_may_be_quoted_or_unquoted(task_file):
    quoted = read_task_file(task_file()).spec
    assert quoted["training"]["learning_rate"] == "0.10"  # as written: the same task again is the same bytes
    path = task_file(**{'"0.10"': "0.10", '"1"': "1", '"0.9"': "9e-1"})
    assert read_task_file(path).spec == quoted


@pytest.mark.parametrize(("trainers", "k"), [(1, 1), (8, 8), (9, 8)])
def test_k_defaults_to_all_trainers_up_to_eight(task_file, trainers, k):
    named = ", ".join(f"Org{number}MSP" for number in range(trainers))
    path = task_file(**{"k: 1\n": "", "trainers: [Org1MSP]": f"trainers: [{named}]"})
    assert read_task_file(path).spec["k"] == k


@pytest.mark.parametrize(
    ("part", "written", "meant"),
    [
        (
            "training",
            "{learning_rate: 0.01, epochs: 2}",
            "{optimizer: sgd, learning_rate: 0.01, epochs: 2, batch_size: 16}",
        ),
        ("training", "{optimizer: adam}", "{optimizer: adam, learning_rate: 0.001, epochs: 1, batch_size: 16}"),
        ("server", "{learning_rate: 0.5}", "{step: fedavg, learning_rate: 0.5}"),
        ("server", "{step: fedavgm}", "{step: fedavgm, learning_rate: 1, momentum: 0.9}"),
        (
            "server",
            "{step: fedyogi, beta_1: 0}",
            "{step: fedyogi, learning_rate: 0.01, beta_1: 0, beta_2: 0.99, epsilon: 0.001, "
            "initial_preconditioner_value: 0.000001}",
        ),
        ("quantisation", "{f: 20}", "{f: 20, bound: 1073741824}"),
        ("aggregation", "{rule: krum}", "{rule: krum, byzantine: 1}"),
        ("scoring", "{cap_percent: 300}", "{rule: merit, cap_percent: 300}"),
        ("masking", "{}", "{groups: 1}"),
        ("stop", "{target: 0.3}", "{metric: loss, direction: min, target: 0.3}"),
        ("stop", "{metric: auc, patience: 3}", "{metric: auc, direction: max, patience: 3}"),
    ],
)
def test_omitted_fields_of_a_section_get_their_defaults(task_file, part, written, meant):
    lines = "".join(line for line in TASK.splitlines(keepends=True) if line.startswith(f"{part}:"))
    changes = {**THREE, "q: 1\nk: 1\nmin_updates: 1\n": "", "validators: [Org1MSP]\n": ""} | (
        {lines: ""} if lines else {}
    )
    changes["kind: numpy-mlp"] = "kind: ours"  # with whatever optimizer
    if part == "masking":
        changes["scoring: {rule: leave-one-out}\n"] = ""
    drafts = [read_task_file(task_file(f"{part}: {text}", **changes)) for text in (written, meant)]
    assert drafts[0].spec == drafts[1].spec
    specification("task", encode(drafts[0].spec).decode())


def test_a_field_that_a_part_does_not_have_is_refused_with_its_line(task_file):
    with pytest.raises(TaskFileError, match=r"line 18: stop\.goal"):
        read_task_file(task_file("stop: {goal: 0.3}"))


KERAS = {MODEL: "data: patients.yaml\nmodel: {kind: keras}"}


@pytest.mark.parametrize(
    ("changes", "said"),
    [
        (
            {"optimizer: sgd": "optimizer: adam"},
            r"line 11: training: .* numpy-mlp trains with sgd, not adam\. Choose sgd, or .* keras",
        ),
        (
            {**KERAS, "optimizer: sgd": "optimizer: lion"},
            r"line 12: training: .* with sgd or sgdm or adam .*, not lion",
        ),
        (
            {"loss: binary_crossentropy": "loss: huber"},
            r"line 10: model\.loss: .* binary_crossentropy or .*, not huber",
        ),
    ],
)
def test_unsupported_optimizer_or_loss_is_rejected(task_file, tmp_path, changes, said):
    (tmp_path / "patients.yaml").write_text(SCHEMA.replace("TARGET", "kind: yes-no"))
    with pytest.raises(TaskFileError, match=said):
        read_task_file(task_file(**changes))


def test_task_with_noise_rejects_adam(task_file, tmp_path):
    (tmp_path / "patients.yaml").write_text(SCHEMA.replace("TARGET", "kind: yes-no"))
    changes = {**KERAS, "optimizer: sgd": "optimizer: adam"}
    assert read_task_file(task_file(**changes)).spec["training"]["optimizer"] == "adam"
    with pytest.raises(TaskFileError, match="keras with noise trains with sgd, not adam"):
        read_task_file(task_file("purpose: heart", "privacy: {epsilon: 3}", **changes))


def test_unknown_metric_is_rejected_with_the_list_of_known_ones(task_file):
    assert read_task_file(task_file("metrics: [auc, recall.each]")).spec["metrics"] == ["auc", "recall.each"]
    with pytest.raises(TaskFileError, match=r"line 18: metrics: no metric 'rmse' .* Choose among loss, accuracy, auc"):
        read_task_file(task_file("metrics: [auc, rmse]"))


@pytest.mark.parametrize(
    "lines",
    re.findall(r"^```yaml\n(.*?)^```$", (PAGE.parents[1] / "train/tasks.md").read_text(), re.MULTILINE | re.DOTALL),
)
def test_the_lines_that_the_guide_adds_to_a_task_file_are_accepted(task_file, lines):
    named = {line.partition(":")[0] for line in lines.splitlines()} | {"min_updates", "k"}
    replaced = {line: "" for line in TASK.splitlines(keepends=True) if line.partition(":")[0] in named}

    specification("task", encode(read_task_file(task_file(*lines.splitlines(), **replaced, **THREE)).spec).decode())


def test_examples_in_the_page_of_settings_are_accepted(task_file):
    parts = re.findall(r"^```yaml\n(.*?)^```$", PAGE.read_text(), re.MULTILINE | re.DOTALL)
    lines = [line for part in parts for line in part.splitlines()]
    draft = read_task_file(task_file(*lines, **{OLD_SERVER: "", "min_updates: 1\n": "", "k: 1\n": "", **THREE}))
    made = specification("task", encode(draft.spec).decode())
    assert (made.metrics, made.worst, made.stop.target) == (("auc", "recall.each"), 3, 950_000)
    assert (made.server.step, made.aggregation.rule, made.min_updates) == ("fedadam", "trimmed-mean", 3)
    assert not draft.notes


def test_a_warning_that_is_an_error_stops_a_replacement_before_anything_changes(task_file, hospital, monkeypatch):
    ledger, store = hospital
    replace_task(ledger, store, "Org1MSP", read_task_file(task_file()))
    ledger.issue("tokens", "Org1MSP", 1)
    changed = read_task_file(task_file(**{"budget: 0": "budget: 1"}))
    monkeypatch.setenv("FABRIC_FL_WARNINGS", "error:FL-WARN-SMALL-REWARDS")

    def replace_as_the_command_does(draft):
        return replace_task(ledger, store, "Org1MSP", count_for_replacement(ledger, store, None, draft))

    assert replace_as_the_command_does(read_task_file(task_file())).task.id == "t1"
    with pytest.raises(WarningError, match="budget of 1 token is too small"):
        replace_as_the_command_does(changed)

    assert [(task.id, ledger.status(task.id).state) for task in ledger.tasks()] == [("t1", "created")]


def test_replace_task_accepts_registered_names(task_file, hospital):
    ledger, store = hospital
    files = (task_file(**{"Org1MSP": "Hospital 1", "0.10": rate}) for rate in ("0.1", "0.1", "0.2", "0.2"))

    tasks = [replace_task(ledger, store, "Org1MSP", read_task_file(file)).task for file in files]

    assert [task.id for task in tasks] == ["t1", "t1", "t1-2", "t1-2"]


@pytest.mark.parametrize("start", [(), ("start: joined",)])
def test_replace_task_creates_a_successor_only_for_a_changed_file_or_a_cancelled_task(task_file, hospital, start):
    ledger, store = hospital

    def replaced(**changes):
        made = replace_task(ledger, store, "Org1MSP", read_task_file(task_file(*start, **changes)))
        return made.task.id, made.task.training.learning_rate, made.cancelled

    assert replaced() == ("t1", "0.10", None)
    assert replaced() == ("t1", "0.10", None)  # the file says nothing new
    lower = {'"0.10"': "0.01"}
    assert replaced(**lower) == ("t1-2", "0.01", "t1")
    assert replaced(**lower) == ("t1-2", "0.01", None)
    assert [(task.id, ledger.status(task.id).state) for task in ledger.tasks()] == [
        ("t1", "cancelled"),
        ("t1-2", "created"),
    ]
    ledger.cancel_task("t1-2")
    assert replaced(**lower) == ("t1-3", "0.01", "t1-2")  # what was cancelled and is wanted still begins anew


def test_replacement_task_is_funded_from_the_cancelled_tasks_budget(task_file, hospital):
    ledger, store = hospital
    ledger.issue("grant", "Org1MSP", 900)
    paid = {"budget: 0": "budget: 900"}
    create_task(ledger, store, "Org1MSP", read_task_file(task_file(**paid)))
    made = replace_task(ledger, store, "Org1MSP", read_task_file(task_file(**paid, **{"rounds: 5": "rounds: 6"})))
    assert (made.task.id, made.task.budget) == ("t1-2", 900)


def test_masked_task_selects_all_trainers_by_default(task_file):
    nine = ", ".join(f"Org{number}MSP" for number in range(1, 10))
    path = task_file("masking: {groups: 2}", **{"trainers: [Org1MSP]": f"trainers: [{nine}]", "k: 1\n": ""})
    spec = read_task_file(path).spec
    assert (spec["masking"], spec["k"]) == ({"groups": 2}, 9)


@pytest.mark.parametrize(
    ("lines", "changes", "rule", "start"),
    [
        ((), {}, "leave-one-out", None),  # a file of before, which says how it is scored, means what it meant
        (("start: joined",), {}, "leave-one-out", "joined"),
        ((), {"scoring: {rule: leave-one-out}\n": ""}, "merit", "joined"),
        ((), {"leave-one-out": "standing"}, "standing", "joined"),
        (("start: at once",), {"leave-one-out": "standing"}, "standing", None),
    ],
)
def test_task_file_defaults_to_merit_and_to_waiting_for_trainers_to_join(task_file, lines, changes, rule, start):
    task = specification("task", encode(read_task_file(task_file(*lines, **changes)).spec).decode())
    assert (task.scoring.rule, task.start) == (rule, start)


def test_unknown_start_value_is_rejected_with_its_line(task_file):
    with pytest.raises(TaskFileError, match=r"line 18: start: expected joined or at once"):
        read_task_file(task_file("start: tomorrow"))


SCHEMA = """\
columns:
- {name: age, kind: number, low: 18, high: 100}
- {name: ward, kind: category, levels: [{name: a}, {name: b}, {name: c}]}
- {name: result, TARGET}
target: result
"""


@pytest.mark.parametrize(
    ("kind", "target", "outputs", "loss"),
    [
        ("numpy-mlp", "kind: yes-no", 1, "binary_crossentropy"),
        ("keras", "kind: yes-no", 1, "binary_crossentropy"),
        ("numpy-mlp", "kind: number, low: 0, high: 9", 1, "mean_squared_error"),
        ("keras", "kind: category, levels: [{name: d}, {name: e}, {name: f}]", 3, "sparse_categorical_crossentropy"),
    ],
)
def test_a_model_of_a_table_needs_no_files(task_file, tmp_path, kind, target, outputs, loss):
    (tmp_path / "patients.yaml").write_text(SCHEMA.replace("TARGET", target))
    path = task_file("data: patients.yaml", **{MODEL: f"model: {{kind: {kind}, hidden: 5}}"})

    draft = read_task_file(path)

    shapes = [array.shape for array in decode_model(draft.initial).tensors.values()]
    assert sorted(shapes) == sorted([(4, 5), (5,), (5, outputs), (outputs,)])
    assert draft.spec["model"]["loss"] == loss
    assert read_task_file(path) == draft  # the second `task create` makes the same model


def test_a_model_without_files_needs_a_schema(task_file):
    with pytest.raises(TaskFileError, match=r"model\.hidden.*needs `data`"):
        read_task_file(task_file(**{MODEL: "model: {kind: keras, hidden: 5}"}))


FEW_LINES = "id: heart\ndata: schema.yaml\ntrainers: [City Hospital, clinic 2, Org3MSP]\nmasking: {groups: 1}\n"
PATIENTS = "columns:\n- {name: age, kind: number, low: 0, high: 120}\n- {name: died, kind: yes-no}\ntarget: died\n"


@pytest.fixture
def hospitals(tmp_path):
    """Three registered organisations of four, and what creates tasks in the first one's name."""
    (tmp_path / "schema.yaml").write_text(PATIENTS)
    (tmp_path / "heart.yaml").write_text(FEW_LINES)
    organisations = [f"Org{number}MSP" for number in range(1, 5)]
    chain = MemoryLedger(organisations)
    ledgers = [chain.client(organisation) for organisation in organisations]
    ledgers[0].init_consortium()
    for ledger, name in zip(ledgers, ("City Hospital", "Clinic 2", "Clinic 3"), strict=False):
        ledger.register(name)
    return ledgers


def test_four_lines_make_a_task_for_hospitals_by_their_names(hospitals, tmp_path):
    draft = resolve(hospitals[0], read_task_file(tmp_path / "heart.yaml"))
    made = specification("task", encode(draft.spec).decode())
    assert made.trainers == made.validators == ("Org1MSP", "Org2MSP", "Org3MSP")
    assert (made.q, made.k, made.min_updates, made.masking.groups, made.budget) == (2, 3, 3, 1, 0)
    assert made.model.kind == "numpy-mlp"


def test_unregistered_trainer_name_is_rejected_with_the_registered_names(hospitals, tmp_path):
    (tmp_path / "heart.yaml").write_text(FEW_LINES.replace("City Hospital", "City Hosptial"))
    with pytest.raises(TaskFileError, match="nobody registered as 'City Hosptial'") as error:
        resolve(hospitals[0], read_task_file(tmp_path / "heart.yaml"))
    assert "City Hospital (Org1MSP), Clinic 2 (Org2MSP)" in error.value.remedy
    (tmp_path / "heart.yaml").write_text(FEW_LINES.replace("[City Hospital, clinic 2, Org3MSP]", "???"))
    with pytest.raises(TaskFileError, match="line 3: trainers: still to be answered: list the trainers"):
        read_task_file(tmp_path / "heart.yaml")


@pytest.mark.parametrize(
    ("rounds", "size", "horizon"),
    [(5, 10**6, 5), (166, 10**6, 166), (167, 10**6, 20), (5, 10**8, 16), (20, 10**9, 2), ("many", 1, 20)],
)
def test_default_horizon_keeps_all_rounds_that_fit_in_a_gigabyte_or_else_ten_gigabytes(rounds, size, horizon):
    given = {"trainers": ["Org1MSP", "Org2MSP", "Org3MSP"], "rounds": rounds, "model": {"kind": "keras", "size": size}}
    assert with_defaults(given)["horizon_rounds"] == horizon  # a round leaves three updates and three times the model


def test_a_task_with_noise_has_few_large_steps_and_no_hidden_layer(hospitals, tmp_path):
    file = tmp_path / "heart.yaml"
    text = FEW_LINES + "purpose: hearts\n"
    file.write_text(text + "privacy: {epsilon: 3}\n")
    spec = read_task_file(file).spec
    assert (spec["rounds"], spec["training"]["epochs"], spec["training"]["learning_rate"]) == (6, 5, "1")
    assert spec["privacy"]["noise"] == "8.198"
    assert json.loads(spec["model"]["architecture"])["layers"] == [1, 1]  # from the age to the answer
    file.write_text(text + "privacy: {epsilon: 3}\nrounds: 4\ntraining: {epochs: 2}\n")
    spec = read_task_file(file).spec
    assert (spec["rounds"], spec["training"]["epochs"], spec["training"]["learning_rate"]) == (4, 2, "1")
    file.write_text(text)
    assert read_task_file(file).spec["training"]["epochs"] == 1


def test_existing_task_keeps_its_defaults_when_a_later_version_changes_them(hospitals, tmp_path, monkeypatch):
    store = BlobStore(tmp_path / "blobs")

    def created():
        return create_task(
            hospitals[0], store, "Org1MSP", resolve(hospitals[0], read_task_file(tmp_path / "heart.yaml"))
        )

    first = created()
    monkeypatch.setitem(FIELDS, "rounds", TaskField("", 7))
    monkeypatch.setitem(FIELDS, "patience_s", TaskField("", 9))
    assert created() == first  # a later version leaves other things out
    text = (tmp_path / "heart.yaml").read_text()
    (tmp_path / "heart.yaml").write_text(text + "max_examples: 77\n")
    changed = resolve(hospitals[0], read_task_file(tmp_path / "heart.yaml")).spec
    assert (changed["rounds"], changed["max_examples"]) == (7, 77)


def test_initial_counts_of_another_schema_are_rejected(hospitals, tmp_path):
    store = BlobStore(tmp_path / "blobs")

    def count():
        draft = resolve(hospitals[0], read_task_file(tmp_path / "heart.yaml"))
        return count_data(hospitals[0], store, BlobReader(store, {}), draft)

    assert count() is None
    assert count() is None
    (tmp_path / "schema.yaml").write_text(PATIENTS.replace("high: 120", "high: 120, decimals: 1"))
    with pytest.raises(FabricFLError, match="the initial counts of heart-data are for other columns"):
        count()


@pytest.mark.parametrize(
    ("column", "more", "counts"),
    [
        ("{name: age, kind: number, low: 0, high: 120, usual: [30, 70]}", "", False),
        ("{name: smokes, kind: yes-no}", "", True),
        ("{name: smokes, kind: yes-no}", "purpose: hearts\nprivacy: {noise: 3}\n", False),
        ("{name: age, kind: number, low: 0, high: 120, usual: [30, 70]}", "model: {kind: logistic}\n", True),
    ],
)
def test_initial_counts_are_skipped_if_the_schema_gives_every_numbers_usual_range(
    hospitals, tmp_path, column, more, counts
):
    (tmp_path / "schema.yaml").write_text(PATIENTS.replace("{name: age, kind: number, low: 0, high: 120}", column))
    (tmp_path / "heart.yaml").write_text(FEW_LINES + more)
    draft = resolve(hospitals[0], read_task_file(tmp_path / "heart.yaml"))
    store = BlobStore(tmp_path / "blobs")
    ready = count_data(hospitals[0], store, BlobReader(store, {}), draft)
    assert ready == (None if counts else draft)
    assert [task.id for task in hospitals[0].tasks()] == [f"heart-data{'-2' * ('logistic' in more)}"] * counts


def test_task_with_noise_warns_of_exact_initial_counts_and_says_how_to_avoid_them(hospitals, tmp_path):
    (tmp_path / "heart.yaml").write_text(FEW_LINES + "purpose: hearts\nprivacy: {noise: 3}\n")
    (note,) = read_task_file(tmp_path / "heart.yaml").notes
    assert (
        "heart.yaml, line 6: privacy: the initial counts are exact, and the privacy budget does not cover them" in note
    )
    assert note.endswith("what is `usual` for each number: age")
    (tmp_path / "schema.yaml").write_text(PATIENTS.replace("high: 120", "high: 120, usual: [30, 70]"))
    assert read_task_file(tmp_path / "heart.yaml").notes == ()


RULE = "id: t1\ntrainers: [Org1MSP]\npolicy: {actions: [work, service], state: [wear]}\n"


def test_policy_section_determines_the_network_and_the_data_spec(tmp_path):
    (tmp_path / "task.yaml").write_text(RULE)
    spec = read_task_file(tmp_path / "task.yaml").spec
    assert spec["model"]["architecture"] == '{"layers":[1,16,2]}'
    assert "policy" not in spec
    assert '"policy":{"actions":["work","service"],"discount":"0.9","scale":"1","state":["wear"]}' in spec["data"]
    specification("task", encode(spec).decode())


@pytest.mark.parametrize(
    ("old", "new", "message"),
    [
        ("[work, service]", "[work]", "expected 2 to 1000 entries"),
        ("[work, service]", "[work, Work]", "are the same name"),
        ("state: [wear]", "state: [wear], discount: 1", "expected less than 1"),
        ("state: [wear]", "state: [wear], scale: 0", "expected more than 0"),
        (", state: [wear]", "", "which numbers describe a state"),
        ("trainers", "data: schema.yaml\ntrainers", "learnt from logs, which have no columns"),
        ("trainers", "model: {kind: keras}\ntrainers", "of the kind numpy-mlp, not keras"),
        ("trainers", f"{MODEL}\ntrainers", "numpy-mlp with the loss mean_squared_error, not .* binary_crossentropy"),
        (
            "trainers",
            f"{MODEL.replace('binary_crossentropy', 'mean_squared_error')}\ntrainers",
            "1 outputs, and the policy 2 actions",
        ),
    ],
)
def test_invalid_policy_section_is_rejected(task_file, old, new, message):
    path = task_file()
    path.write_text(RULE.replace(old, new, 1))
    with pytest.raises(FabricFLError, match=message):
        read_task_file(path)


def test_analysis_replaces_the_merit_rule_by_standing(tmp_path):
    (tmp_path / "schema.yaml").write_text(PATIENTS)
    file = tmp_path / "task.yaml"
    file.write_text(FEW_LINES + "scoring: {rule: merit}\n")
    assert read_task_file(file).spec["scoring"]["rule"] == "merit"
    file.write_text(file.read_text() + "model: {kind: logistic}\n")
    assert read_task_file(file).spec["scoring"]["rule"] == "standing"  # which an analysis needs


@pytest.mark.parametrize(("written", "stored", "notes"), [("none", 301, 0), ("301", 301, 1), ("600", 600, 0)])
def test_none_is_no_deadline_and_the_number_that_stands_for_it_gets_a_warning(task_file, written, stored, notes):
    draft = read_task_file(task_file(**{"patience_s: 30": f"patience_s: {written}"}))

    assert draft.spec["patience_s"] == stored
    assert sum("stands for no deadline" in note for note in draft.notes) == notes
