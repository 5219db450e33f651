"""Turn the fields of the new-task form into a task specification, and check it with a dry run of the contract."""

from __future__ import annotations

import io
import json
import re
import zipfile
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, fields, replace
from typing import Any

import yaml

from fabric_fl.aggregation import digest
from fabric_fl.data import DataSpec, SchemaError
from fabric_fl.data.schemafile import schema_of
from fabric_fl.errors import FabricFLError
from fabric_fl.learning.models.defaults import describe_image_model, describe_model_of, describe_table_model
from fabric_fl.learning.models.description import ModelDescription
from fabric_fl.learning.numpy_trainer import KIND as NUMPY
from fabric_fl.learning.registry import kind_of, require_optimizer
from fabric_fl.ledger.client import with_newest_versions
from fabric_fl.ledger.coin_selection import entries_covering
from fabric_fl.ledger.mirror import MirrorContract, Snapshot, mirrored_ledger
from fabric_fl.reporting.budgets import privacy_sentences
from fabric_fl.tasks.create import checked_draft
from fabric_fl.tasks.exchange_choice import Wish
from fabric_fl.tasks.guard_choice import is_guard_default, with_guard
from fabric_fl.tasks.mask_obstacles import obstacle_to_masks
from fabric_fl.tasks.named_settings import with_explicit_names, with_named_settings
from fabric_fl.tasks.notices import task_notices
from fabric_fl.tasks.own_draw import seed_of
from fabric_fl.tasks.own_rules import require_no_own_rule
from fabric_fl.tasks.running_statistics import with_statistics
from fabric_fl.tasks.stop_rule import as_written, in_column_unit
from fabric_fl.tasks.taskfields import (
    FIELDS,
    MAX_WEIGHT_RATIO,
    NO_DEADLINE,
    default_rule,
    require_enough_for_rule,
    with_defaults,
)
from fabric_fl.tasks.taskfile import GROUPS, TaskDraft
from fabric_fl.tasks.update_width import inherited_width
from fabric_fl.tasks.value_range import with_range
from fabric_fl.web.typed_values import as_id, field_error, whole_number
from fl_chaincode import canonical
from fl_chaincode.args import MAX_LIST
from fl_chaincode.caller import Caller
from fl_chaincode.codec import Value, is_required
from fl_chaincode.errors import FLError
from fl_chaincode.records import Task
from fl_chaincode.specification import (
    GUARD_RULE,
    ROBUST,
    RULES,
    AggregationSpec,
    Decimal,
    TrainingSpec,
    fields_of,
)
from hlf.osutil.strictyaml import loads

TABLE, IMAGES = "table", "images"
MASKED, UNSCORED, PLAIN = "masked", "hidden", "plain"
"""The answers to who can read an update: nobody, with or without a score exchange, or the other organisations."""
LABELS = {
    "id": "Name",
    "hidden": "Units of the hidden layer",
    "purpose": "Purpose",
    "trainers": "They train",
    "validators": "They check and score",
    "k": "Trainers selected for a round",
    "min_updates": "Smallest number of updates for a model",
    "q": "Validators that must compute the same result",
    "rounds": "Largest number of rounds",
    "patience_s": "Deadline, in seconds",
    "budget": "Tokens to pay in all",
    "optimizer": "Optimizer",
    "learning_rate": "Learning rate",
    "epochs": "Epochs per round",
    "batch_size": "Batch size",
    "max_examples": "Largest number of examples per trainer",
    "server_learning_rate": "Server's learning rate",
    "parts": "Number of masked groups",
    "byzantine": "Dishonest trainers that it withstands",
    "norm": "Longest update",
    "horizon_rounds": "Rounds for which updates are kept",
}
"""What the form, and its errors, call each field."""
_IN_CONTRACT = re.compile(r"specification\.([\w.]+)")
_FORM_NAMES = {"server.learning_rate": "server_learning_rate", "masking.groups": "parts"}
_NUMBERS = fields_of(Task, int)
_SIMPLE = tuple(name for name in fields_of(Task, int, str) if name not in ("data", "sponsor"))
"""The task's integer and text fields, which map directly to form fields."""
_OPTIONS = dict.fromkeys(fields_of(AggregationSpec, int), "1") | dict.fromkeys(
    fields_of(AggregationSpec, Decimal), "10"
)
"""The form's default values for the options of robust aggregation rules."""
_GUARD_CHOICES = {"on": True, "off": False}
_NEEDED = tuple(field.name for field in fields(Task) if is_required(field))
_AUTOMATIC = ("q", "k", "min_updates", "horizon_rounds", "patience_s", "max_examples")
"""The fields that are empty at first, and then get their defaults."""
_LARGEST_BLOB = 64 << 20  # The largest model, in bytes, that the form generates while the user types.


@dataclass(frozen=True)
class Verdict:
    """The result of a dry run of `tasks:Create`.

    Attributes:
        accepted: Whether the contract would create the task.
        exists: Whether an identical task is already on the ledger.
        code: The error code; "" if the task is accepted.
        notices: The notices that the SDK and the command line would print on creating it.
        task: The task that the contract would create, with its defaults; None if it would reject it.
    """

    accepted: bool
    exists: bool
    code: str = ""
    message: str = ""
    remedy: str = ""
    notices: tuple[str, ...] = ()
    task: Task | None = None


def draft_from_form(
    values: Mapping[str, str], trainers: Sequence[str], validators: Sequence[str], blob: Callable[[Task], bytes] | None
) -> TaskDraft:
    """Build a `TaskDraft` from the fields of the web form for a new task.

    Text that is not a valid number is passed on unchanged, for the contract to accept or reject. If the form copies an
    existing task, the draft keeps every field of that task that the form does not show.

    Args:
        values: The form's fields by name, except the trainers and the validators.
        trainers: MSP IDs of the trainers.
        validators: MSP IDs of the validators.
        blob: Returns the initial model for a copy of the task whose record is in the field `like`. Pass None if the
            draft needs only that model's digest.

    Raises:
        ModelError: There is no such model.
    """
    rule, scoring = values.get("rule", ""), values.get("scoring", FIELDS["scoring"].default["rule"])
    like: dict[str, Any] = json.loads(values.get("like") or "{}")
    require_no_own_rule(like)
    spec: dict[str, Any] = dict(like)
    spec.pop("sponsor", None)
    spec.pop("series", None)  # a copy of a repeated analysis starts a new series
    spec |= {
        "trainers": list(trainers),
        "validators": list(validators),
        "training": _training_settings(values, like),
        "server": like.get("server", {"step": "fedavg"})
        | {"learning_rate": _normalise_decimal(values.get("server_learning_rate", "1"))},
        "aggregation": {
            "rule": rule,
            **_nested_settings_from_form(AggregationSpec, RULES.get(rule, ()), values),
            **_weight_cap(rule, like),
        },
        "scoring": like["scoring"] if like and like["scoring"]["rule"] == scoring else {"rule": scoring},
    }
    for name in _SIMPLE:
        text = values.get(name, "").strip()
        if text or (name in _NEEDED and name not in _AUTOMATIC):  # The contract then says what is missing.
            spec[name] = _parse_whole_number(text) if name in _NUMBERS else text
        elif name in values:
            spec.pop(name, None)
    if spec.get("patience_s") == "none":
        del spec["patience_s"]
    spec.setdefault("start", None)
    spec.pop("masking", None)
    if values.get("purpose", "").strip():
        spec["purpose"] = as_id(values["purpose"], "a purpose")
    if values.get("updates") != PLAIN:
        parts = values.get("parts", "").strip()
        spec["masking"] = {"groups": _parse_whole_number(parts)} if parts else {}
        if tuple(sorted(trainers)) == tuple(like.get("trainers", ())):  # New groups could reveal updates.
            spec["masking"] = _with_listed_groups(spec["masking"], like.get("masking") or {})
        if like and not like.get("masking"):
            spec.pop("sending", None)
    elif like and not like.get("masking"):
        spec.setdefault("sending", None)  # A copy also keeps its two steps.
    _require_consistent(spec, values)
    wish: Wish = "if possible" if values.get("updates") == MASKED else "never"
    if like:
        spec.pop("bits", None)
        spec |= inherited_width(like, is_masked="masking" in spec, server=spec.get("server"))
    guard = _GUARD_CHOICES.get(values.get("guard", ""))
    if like:
        kind = like["model"]["kind"]
        if not kind_of(kind).continues and len(trainers) != len(like["trainers"]):
            raise FabricFLError(
                f"a model of the kind {kind} adds up what {len(like['trainers'])} trainers send, not {len(trainers)}",
                code="FL-MODEL-KIND",
                remedy="Write a task file, which takes five lines, and run `fabric-fl task create FILE`.",
            )
        if spec.get("stop"):
            spec["stop"] = spec["stop"] | in_column_unit(spec["stop"], None, Task.from_json(like))
        completed = _completed(spec if rule else spec | {"aggregation": like["aggregation"]})
        draft = _copy(completed, like, guard, blob, is_redrawn=bool(values.get("redraw")))
        return replace(draft, defaults=_omitted(spec), exchange=wish).as_new()
    terms = None
    columns = values.get("columns", "").strip()
    if columns and values.get("template", TABLE) == TABLE:
        schema = schema_of(loads(columns, "the columns", SchemaError))
        terms = DataSpec(schema)
        spec["data"] = terms.to_text()
        described = describe_model_of(schema, NUMPY, _integer_field(values, "hidden"), _seed(values))
    else:
        described = _model_from_form(values)
    spec["model"], initial = described.encoded()
    if not rule:
        spec["aggregation"] = default_rule(described.kind, terms, is_built=True, has_noise=False)
    completed = _completed(spec)
    completed["quantisation"] = with_range(completed, initial, is_named=False)
    return TaskDraft(with_guard(completed, initial, guard), initial, defaults=_omitted(spec), exchange=wish).as_new()


def _require_consistent(spec: Mapping[str, Any], values: Mapping[str, str]) -> None:
    """Raise an error, in the form's words, if its fields contradict each other."""
    trainers, validators = len(spec["trainers"]), len(spec["validators"])
    for name in ("trainers", "validators"):
        if not spec[name]:
            raise field_error(f"no organisation is ticked under “{LABELS[name]}”", "Tick at least one.")
    for name in _NUMBERS:
        if isinstance(spec.get(name), str) and name in LABELS:
            raise field_error(f"“{LABELS[name]}” needs a whole number")
    ranges = {
        "k": (1, trainers),
        "min_updates": (1, spec.get("k", trainers)),
        "q": (validators // 2 + 1, validators),
    }
    for name, (low, high) in ranges.items():
        if not low <= spec.get(name, low) <= high:
            remedy = "Leave it empty, so that it follows the organisations that you have ticked."
            raise field_error(f"“{LABELS[name]}” must be from {low} to {high}", remedy)
    plain = "choose “Let the others read the updates”"
    if not values.get("updates"):
        raise field_error("updates can only be hidden among three or more trainers", f"To train anyway, {plain}.")
    if "masking" in spec:
        # `start` has no effect under masks, and a copy gets the `bits` that suit it.
        chosen = {name: value for name, value in spec.items() if name not in ("start", "bits")}
        if obstacle := obstacle_to_masks(chosen):
            words = re.sub(r"`([\w-]+)`", lambda name: f"“{LABELS.get(name[1], name[1])}”", obstacle)
            raise field_error(f"the updates cannot be hidden, because {words}", f"Change that, or {plain}.")


def in_form_words(verdict: Verdict) -> Verdict:
    """Return a verdict whose message calls each field of the specification as the form does."""

    def label(path: re.Match[str]) -> str:
        name = _FORM_NAMES.get(path[1], path[1].rpartition(".")[2])
        return f"“{LABELS[name]}”" if name in LABELS else path[0]

    message = _IN_CONTRACT.sub(label, verdict.message)
    return verdict if message == verdict.message else replace(verdict, message=message, remedy="Correct that field.")


def _seed(values: Mapping[str, str]) -> int:
    """Return the seed of the initial weights. It follows from the name, so that no two tasks start alike."""
    return seed_of(values.get("id", "").strip())


def _completed(given: Mapping[str, Any]) -> dict[str, Any]:
    """Return the form's settings with the defaults of those that it leaves empty."""
    spec = with_defaults(given)
    if "min_updates" not in given:
        require_enough_for_rule(spec)
    return spec


def _omitted(given: Mapping[str, Any]) -> frozenset[str]:
    """Return the draft's `defaults` that the groups of an earlier task can change."""
    return frozenset({GROUPS, "min_updates"} - given.keys() if given.get("masking") == {} else ())


def _copy(
    spec: dict[str, Any],
    like: Mapping[str, Any],
    guard: bool | None,
    blob: Callable[[Task], bytes] | None,
    *,
    is_redrawn: bool,
) -> TaskDraft:
    """Return the draft of a task that starts from the first model of the task `like`, or from a new draw of it."""
    if blob is None:  # A dry run needs no true weights, no true lengths, and no range.
        spec["model"] = spec["model"] | ({"initial": digest(str(spec["id"]).encode())} if is_redrawn else {})
        has_guard = is_guard_default(spec) if guard is None else guard
        spec.pop("guard", None)
        spec["quantisation"] = {name: value for name, value in spec["quantisation"].items() if name != "wide"}
        return TaskDraft(spec | ({"guard": {"v": GUARD_RULE, "first": [1, 1]}} if has_guard else {}), b"")
    initial = blob(Task.from_json(like))
    spec |= {"server": with_statistics(spec, initial)[0], "model": spec["model"] | {"initial": digest(initial)}}
    if "wide" in spec["quantisation"]:  # The copy's rule may allow none.
        spec["quantisation"] = with_range(spec, initial, is_named=False)
    return TaskDraft(
        with_guard(spec, initial, guard, None if is_redrawn else like.get("guard", {}).get("usual")), initial
    )


def form_of(task: Mapping[str, Any] | None = None) -> dict[str, str]:
    """Return the initial values of the new-task form: those of an existing task to copy, or the defaults."""
    record = {name: field.default for name, field in FIELDS.items() if field.default is not None}
    record |= {"start": "joined"} if task is None else task
    simple = [name for name in _SIMPLE if name in record or name not in _NEEDED]
    return {
        **{name: "" if record.get(name) is None else str(record[name]) for name in simple},
        **{name: str(item) for name, item in record["training"].items()},
        **_OPTIONS,
        **{name: str(item) for name, item in record["aggregation"].items()},
        **dict.fromkeys(("rule", *_AUTOMATIC) if task is None else (), ""),
        **dict.fromkeys(() if task is None else _following_trainers(task), ""),
        "id": "",
        "patience_s": "" if record["patience_s"] == NO_DEADLINE else str(record["patience_s"]),
        "guard": "" if task is None else _guard_choice(task),
        "server_learning_rate": record["server"]["learning_rate"],
        "scoring": record["scoring"]["rule"],
        "updates": MASKED if task is None else _updates_choice(task),
        "parts": str(record["masking"]["groups"]) if record.get("masking") else "",
    }


def _following_trainers(task: Mapping[str, Any]) -> list[str]:
    """Return the fields in which a task has the default for its organisations. A copy leaves them empty."""
    names = ("k", "q", "min_updates", "max_examples")
    return [
        name
        for name in names
        if with_defaults({field: value for field, value in task.items() if field != name})[name] == task[name]
    ]


def _updates_choice(task: Mapping[str, Any]) -> str:
    return PLAIN if not task.get("masking") else MASKED if task["scoring"].get("exchange") else UNSCORED


def _with_listed_groups(masking: dict[str, Any], original: Mapping[str, Any]) -> dict[str, Any]:
    """Return the form's `masking` with the copied task's list of `members`, unless the number of groups is changed."""
    is_kept = "members" in original and original["groups"] == masking.get("groups")
    return masking | {"members": original["members"]} if is_kept else masking


def _guard_choice(task: Mapping[str, Any]) -> str:
    """Return the form's choice that gives a copy the guard if the task has it; "" leaves it to the default."""
    if not task.get("guard"):
        return "off"
    return "" if "only" in task["guard"] or (is_guard_default(task) and all(task["guard"]["first"])) else "on"


def _training_settings(values: Mapping[str, str], like: dict[str, Any]) -> dict[str, Any]:
    """Return the `training` settings from the new-task form.

    A copied task keeps the settings that the form does not show, unless its optimizer is changed. A changed setting
    counts as named.
    """
    shown = _nested_settings_from_form(
        TrainingSpec, [field.name for field in fields(TrainingSpec) if is_required(field)], values
    )
    original = like.get("training", {})
    training = {**original, **shown} if shown["optimizer"] == original.get("optimizer") else shown
    if not like:
        return training
    written = [*original.get("named", ()), *(name for name in shown if shown[name] != original[name])]
    return with_named_settings(like | {"training": training}, training.keys() & written, None)


def _weight_cap(rule: str, like: Mapping[str, Any]) -> dict[str, int]:
    """Return a new task's aggregation setting `{"heaviest": N}`: no update weighs more than N times the median weight.

    N is taken from `like`, the existing task that the form copies, or is the default if no task is copied. The result
    is empty if `like` has no such cap, or unless `rule` is a robust aggregation rule that weights updates.
    """
    heaviest = like["aggregation"].get("heaviest") if like else MAX_WEIGHT_RATIO
    return {} if heaviest is None or rule not in ROBUST or not ROBUST[rule].weighted else {"heaviest": heaviest}


def dry_run(snapshot: Snapshot, caller: Caller, spec: Mapping[str, Any]) -> Verdict:
    """Return whether the contract would accept a new task, with the error or any warnings, without creating it.

    The contract function `tasks:Create` is evaluated on the local copy of the ledger, and nothing is submitted.
    """
    existing = snapshot.get(Task.key_of(str(spec.get("id", ""))))
    budget = spec.get("budget")
    ledger = mirrored_ledger(snapshot, caller)
    entries = ledger.entries(caller.msp_id) if isinstance(budget, int) and budget > 0 else ()
    inputs = entries_covering(entries, budget) if isinstance(budget, int) else ()
    tried = dict(spec)
    if len(inputs) > MAX_LIST:  # The real call merges entries first, so try a budget that needs no more than one call.
        inputs = inputs[:MAX_LIST]
        tried["budget"] = len(inputs) if existing is None else budget
    try:
        record = None if existing is None else Task.decode(existing)
        arguments = [canonical.encode(dict(with_newest_versions(tried, record))).decode()]
        arguments += [canonical.encode({"inputs": list(inputs)}).decode()] if inputs else []
        task = Task.decode(MirrorContract(snapshot, caller).evaluate("tasks:Create", *arguments))
        task = replace(task, budget=spec["budget"])
        _, checks = checked_draft(ledger, caller.msp_id, TaskDraft(dict(spec), b""))
        if existing is None:
            optimizer, noise = str(spec["training"]["optimizer"]), spec.get("privacy") is not None
            require_optimizer(spec["model"]["kind"], optimizer, noise=noise)
    except FabricFLError as error:
        return Verdict(False, False, error.code, error.message, error.remedy)
    except (FLError, TypeError, ValueError) as error:
        return Verdict(False, False, "FL-JSON-INVALID", str(error), "Write text, whole numbers, lists and objects.")
    notes = (
        *checks,
        *task_notices(task, in_form=True),
        privacy_sentences(ledger, task),
    )
    return Verdict(True, existing is not None, notices=tuple(filter(None, notes)), task=task)


def task_files(draft: TaskDraft) -> dict[str, bytes]:
    """Return by name the task file, model and data specification that `fabric-fl task create` needs."""
    model = draft.spec["model"]
    written = _without_none(draft.spec)
    written["model"] = {"kind": model["kind"], "architecture": "model.json", "loss": model["loss"]}
    written["model"]["initial"] = "initial.safetensors"
    written["training"] = with_explicit_names(written)
    if "masking" in written:
        written["scoring"].setdefault("exchange", False)
    else:
        written.setdefault("start", "at once")
    written.pop("unit", None)  # It follows from the schema.
    if "masking" not in written:
        written["masking"] = False
        written.setdefault("sending", "in two steps")
    if "stop" in written:
        written["stop"] = as_written(written["stop"])
    if written["patience_s"] == NO_DEADLINE:
        del written["patience_s"]
    files = {}
    if "data" in written:
        files["data.json"] = written["data"].encode()
        written["data"] = "data.json"
    return files | {
        "task.yaml": yaml.safe_dump(written, sort_keys=False, allow_unicode=True).encode(),
        "model.json": model["architecture"].encode(),
        "initial.safetensors": draft.initial,
    }


def to_zip(draft: TaskDraft) -> bytes:
    """Return a ZIP archive with a folder that has the `task_files`."""
    folder, packed_ = draft.spec["id"], io.BytesIO()
    with zipfile.ZipFile(packed_, "w", zipfile.ZIP_DEFLATED) as archive:
        for name, content in task_files(draft).items():
            archive.writestr(zipfile.ZipInfo(f"{folder}/{name}", (1980, 1, 1, 0, 0, 0)), content)
    return packed_.getvalue()


def _without_none(fields: Mapping[str, Any]) -> dict[str, Any]:
    return {
        name: _without_none(value) if isinstance(value, Mapping) else value
        for name, value in fields.items()
        if value is not None
    }


def _model_from_form(values: Mapping[str, str]) -> ModelDescription:
    """Return the neural network for images or tables that the new-task form asks for, with its initial weights."""
    seed = _seed(values)

    def size(name: str) -> int:
        return _integer_field(values, name)

    answer, classes = values.get("answer", "yes-no"), size("classes")
    if values.get("template") == IMAGES:
        _check_model_size(size("channels") * 9 * 16, classes * 32)
        return describe_image_model(
            size("height"), size("width"), channels=size("channels"), answer=answer, classes=classes, seed=seed
        )
    _check_model_size(size("inputs") * max(size("hidden"), 1), max(size("hidden"), 1) * classes)
    return describe_table_model(size("inputs"), answer=answer, classes=classes, hidden=size("hidden"), seed=seed)


def _integer_field(values: Mapping[str, str], name: str) -> int:
    number = _parse_whole_number(values.get(name, ""))
    return number if isinstance(number, int) else -1


def _check_model_size(*weights: int) -> None:
    if sum(weights) * 4 > _LARGEST_BLOB:
        message = "that model is too large for a form"
        raise FabricFLError(message, code="FL-TASK-FORM", remedy="Write a task file: `fabric-fl docs tasks` shows one.")


def _nested_settings_from_form(part: type[Value], names: Iterable[str], values: Mapping[str, str]) -> dict[str, Any]:
    decimals = fields_of(part, Decimal)
    return {
        name: (_normalise_decimal if name in decimals else _parse_whole_number)(values.get(name, "")) for name in names
    }


def _parse_whole_number(text: str) -> int | str:
    return text.strip() if (number := whole_number(text)) is None else number


def _normalise_decimal(text: str) -> str:
    """Normalise a typed decimal for the contract, with a point and a leading zero: ",5" becomes "0.5"."""
    plain = text.strip().replace(",", ".")
    return f"0{plain}" if plain.startswith(".") else plain
