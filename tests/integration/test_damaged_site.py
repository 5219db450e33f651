"""Each kind of a site's files is cut, emptied or deleted, in its folder and in its backup.

The site has trained, analysed, approved and erased. After the backup, it has erased another patient, withdrawn an
approval and deleted a table. CI draws one damage for each kind, and runs the jobs for only some; `make soak` tries all.
"""

import copy
import errno
import json
import os
import random
import re
import shutil
from contextlib import contextmanager
from functools import cache
from pathlib import Path
from unittest.mock import Mock

import numpy as np
import pytest
from click.testing import CliRunner
from site_staff import HOME, IDS, PARTNERS, PROFILE, Site, create_network, holds, new_chain, table, work_in
from soaking import SOAKING, times

import fabric_fl as fl
from fabric_fl.cli import main
from fabric_fl.workspace.approvals import Approvals
from fabric_fl.workspace.folder import Workspace
from fabric_fl.workspace.table_store import TableStore

BACKUP = Path("backup/current")
COPY = BACKUP / "network"
DAMAGES = {
    "cut": lambda file: os.truncate(file, file.stat().st_size // 2),
    "emptied": lambda file: os.truncate(file, 0),
    "deleted": Path.unlink,
}
COMMANDS = ("todo", "data sent", "approval show {approved}", "data forget P-00777", "store free --all --yes")
COMMANDS += (
    "results study-5",
    "compare study-4",
    "audit training-2",
    "models export study-4 --out model.npz",
) * SOAKING
MODEL = {"w": np.zeros(1, np.float32)}


def train(site):
    x = np.random.default_rng(0).integers(0, 2, (200, 2)).astype(np.float32)  # Many records are equal.
    code = {"model": MODEL, "fit": lambda old, _: {"w": old["w"] + 1}, "evaluate": lambda *_: {"loss": 1.0}}
    with site.connect() as members:
        own = {"trainers": ["North"], "validators": ["North"], "rounds": 2, "horizon_rounds": 1}
        task = members["South"].create_task(site.name("training"), fl.weights_of(MODEL), **own)
        members["North"].train(task.id, (x, x[:, 0]), holdout=0.2, **code)


def add_up_columns(site):
    data = {name: np.random.default_rng(seed).normal(size=(40, 2)) for seed, name in enumerate(IDS)}
    with site.connect() as members:
        members.column_statistics(site.name("columns"), data)


def run_on_tables(site, model, holdout=None, **fields):
    data = {"North": site.exports[-1], **{name: table(values) for name, values in PARTNERS.items()}}
    with site.connect() as members:
        members["South"].create_task(task := site.name("study"), model, **fields)
        members.train(task, data, holdout=holdout)


def train_on_tables(site):
    run_on_tables(site, {"kind": "numpy-mlp", "hidden": 2}, 0.2, data="schema.yaml", rounds=1)


def analyse(site):
    run_on_tables(site, {"kind": "summary"}, data="by-patient.yaml")


JOBS = (train, add_up_columns, train_on_tables, analyse)


def tables():
    return TableStore(Workspace(PROFILE))


@pytest.fixture(scope="module")
def original(tmp_path_factory):
    folder = tmp_path_factory.mktemp("original")
    create_network(folder / HOME)
    with pytest.MonkeyPatch.context() as patch:
        work_in(folder, chain := new_chain(), patch)
        site = Site(0, chain)
        Path("by-patient.yaml").write_text(Path("schema.yaml").read_text() + "group: {name: patient}\n")
        site.declare()
        for job in JOBS:
            job(site)
        site.approve()
        site.forget()
        for name in ("kept.csv", "deleted.csv"):
            with tables().receive(name, "The data manager") as added:
                added.write(b"age\n60\n")
        site.back_up()
        shutil.copytree(HOME, "older")
        site.forget()
        site.withdraw()
        tables().delete(added.file.id)
        assert any(HOME.rglob("*.table"))
    return folder, site


@contextmanager
def copied(original, tmp_path, *parts):
    """Yield a copy of the site and its ledger; of its working directory, only `parts` if any are given."""
    folder, site = original[0], copy.copy(original[1])
    for part in parts or ["."]:
        shutil.copytree(folder / part, tmp_path / "site" / part, symlinks=True)
    if not parts:
        site.chain = copy.deepcopy(
            site.chain, {id(lock): lock for lock in (site.chain._changed, site.chain._chain._lock)}
        )
    with pytest.MonkeyPatch.context() as patch:
        work_in(tmp_path / "site", site.chain, patch)
        yield site
    shutil.rmtree(tmp_path / "site")


def contents(folder):
    return {file.relative_to(folder): file.read_bytes() for file in folder.rglob("*") if file.is_file()}


original_contents = cache(contents)
"""For the folders of `original`, which no test changes."""


def drawn_damages(folder):
    """Return pairs of a file's name and a damage, for one file of each kind. In CI, some minor kinds count as one."""
    draw, kinds = random.Random(0), {}
    for name in sorted(contents(folder)):
        kind = re.sub(r"[0-9a-f]{16,}|(training|columns|study)-[\w-]+|\d+", "#", str(name))
        kinds.setdefault(
            kind if SOAKING else re.sub(r"(organizations|admin)/.*|.*(lock|guard|env)$", "", kind), []
        ).append(name)
    chosen = [draw.choice(names) for names in kinds.values()]
    return [(name, damage) for name in chosen for damage in draw.sample(sorted(DAMAGES), times(1, 3))]


def restore(*options):
    return CliRunner().invoke(main, ["network", "restore", "backup", *options], catch_exceptions=False)


def patients_in(record):
    with np.load(record) as arrays:
        return set(arrays["hashes"][0].tolist())


def require_restored(original, lost=None):
    """Require every file as it was on either side, and all later decisions, except that in the file `lost`."""
    folder, site = original
    backed_up, newer, restored = original_contents(folder / COPY), original_contents(folder / HOME), contents(HOME)
    for name, content in backed_up.items():
        if name.suffix == ".npz":
            before, after = patients_in(folder / COPY / name), patients_in(folder / HOME / name)
            assert patients_in(HOME / name) & before == (before if name == lost else before & after), name
        elif name in newer and name.name != "asked.json":
            assert restored.get(name) in (content, newer[name]), name
    assert all(restored.get(name) == newer[name] for name in newer if name.suffix == ".table" and name != lost)
    assert not any(holds(file, patient) for file in HOME.rglob("*.table") for patient in site.erased)
    assert [each.name for each in tables().all()] == ["kept.csv"]
    approvals = Approvals(Workspace(PROFILE))
    assert approvals.refusal(site.approved).asked == approvals.latest_request(site.approved)


@pytest.mark.soak
def test_no_command_or_job_ends_in_a_bare_exception(original, tmp_path):
    damages = drawn_damages(original[0] / PROFILE)
    read_by_jobs = [each for each in damages if each[0].parts[0] in ("private", "desk", "blobs")]
    with_jobs = read_by_jobs if SOAKING else random.Random(0).sample(read_by_jobs, 3)
    for name, damage in damages:
        print(name, damage)
        jobs = JOBS if (name, damage) in with_jobs else ()
        with copied(original, tmp_path, *([] if jobs else [PROFILE])) as site:
            DAMAGES[damage](PROFILE / name)
            for job in jobs:
                try:
                    job(site)
                except fl.FabricFLError as error:
                    is_named = name.name in error.message
                    assert is_named or damage == "deleted", error  # noqa: PT017 - The job may also succeed.
            for command in COMMANDS:
                words = [*command.format(approved=site.approved).split(), "--profile", str(PROFILE)]
                done = CliRunner().invoke(main, words, input="y\n", catch_exceptions=False)
                assert "Usage:" not in done.output, done.output


@pytest.mark.soak
def test_a_restore_repairs_each_file_of_the_folder(original, tmp_path):
    for name, damage in drawn_damages(original[0] / COPY):
        print(name, damage)
        with copied(original, tmp_path, HOME, BACKUP):
            if (HOME / name).exists():
                DAMAGES[damage](HOME / name)

            done = restore()

            assert done.exit_code == 0, done.output
            require_restored(original, lost=name)
            if name.suffix == ".npz":  # It may have been the only trace of an erasure.
                assert str(name) in done.output
                assert "repeat what was done since the backup" in done.output


@pytest.mark.soak
def test_a_restore_repairs_each_file_of_the_backup(original, tmp_path):
    for name, damage in drawn_damages(original[0] / BACKUP):
        print(name, damage)
        with copied(original, tmp_path, HOME, BACKUP):
            DAMAGES[damage](BACKUP / name)

            if (done := restore()).exit_code:
                assert name.name in done.output
                assert "--accept-damage" in done.output
                assert contents(HOME) == original_contents(original[0] / HOME)
                done = restore("--accept-damage")

            assert done.exit_code == 0, done.output
            require_restored(original)


@pytest.fixture
def site(original, tmp_path):
    with copied(original, tmp_path) as site:
        yield site


def test_without_damage_a_restore_names_no_file_and_no_table(site, original):
    said = restore().output

    require_restored(original)
    assert "org1 are kept" in said
    assert not re.search(r"\.csv|\.npz|\.json|repeat what", said)


@pytest.mark.parametrize(
    ("pattern", "job"),
    [
        ("*/totals.json", add_up_columns),
        (".equal-records", train),
        (".equal-records-0.2", train),
        (".holdouts", train_on_tables),
        ("counts/*.json", train_on_tables),
    ],
)
def test_an_emptied_record_of_what_was_used_stops_the_job_and_is_named(site, pattern, job):
    for file in (PROFILE / "private").glob(pattern):
        file.write_text("")

    with pytest.raises(fl.FabricFLError, match=r"FL-FILE-DAMAGED: .*org1/private/.* it is damaged"):
        job(site)


def test_after_the_loss_of_the_disk_a_damaged_blob_is_left_out_and_a_lost_decision_stops_its_task(site):
    blob = next(COPY.glob(f"org1/blobs/{'?' * 64}"))
    DAMAGES["cut"](blob)
    shutil.rmtree(HOME)

    assert re.search(f"left out.*{blob.name}", restore().output)
    assert contents(COPY).keys() - contents(HOME).keys() == {blob.relative_to(COPY)}

    shutil.rmtree(HOME)
    next(COPY.glob("org1/desk/approvals/*/000001.json")).unlink()
    (COPY / "org1/private/.holdouts").unlink()
    assert restore().exit_code == 1
    assert re.search("still damaged.*000001.json", restore("--accept-damage").output)
    assert (PROFILE / "private/.holdouts").read_bytes() == b""
    with pytest.raises(fl.FabricFLError, match=r"000001\.json"):
        Approvals(Workspace(PROFILE)).require_no_refusal(site.approved)


def test_a_damaged_withdrawal_does_not_let_the_approval_count_again(site):
    DAMAGES["cut"](next(PROFILE.glob("desk/approvals/*/000002.json")))

    assert "000002.json" in restore().output
    with pytest.raises(fl.FabricFLError, match=r"000002\.json"):
        Approvals(Workspace(PROFILE)).require_no_refusal(site.approved)


def test_lost_tables_come_back_and_are_named_but_a_deleted_one_stays_deleted_after_two_restores(site):
    restore()
    shutil.rmtree(PROFILE / "desk/files")
    assert not tables().all()

    assert "tables of org1 are back: kept.csv." in restore().output
    assert [each.name for each in tables().all()] == ["kept.csv"]


def test_an_erasure_stays_if_the_folder_is_older_than_the_backup(site):
    record = max(PROFILE.glob("private/studies/earlier/*.npz"))
    erased = patients_in("older" / record.relative_to(HOME)) - patients_in(record)
    site.back_up()
    shutil.rmtree(HOME)
    shutil.copytree("older", HOME, copy_function=shutil.copy)  # Its files get later times than the backup's.

    assert restore().exit_code == 0

    assert len(erased) == 1
    assert not erased & patients_in(record)
    site.judge_files()


def test_a_withdrawal_counts_although_earlier_ones_are_lost_and_the_share_has_no_locks(site, monkeypatch):
    monkeypatch.setattr("fcntl.flock", Mock(side_effect=OSError(errno.ENOSYS, "Function not implemented")))
    approval, withdrawal = sorted(PROFILE.glob("desk/approvals/*/0*"))
    approval.rename(approval.with_name("000003.json"))
    withdrawal.unlink()

    site.command("approval", "withdraw", site.approved, "--by", "The approver", "--why", "No consent")

    assert Approvals(Workspace(PROFILE)).refusal(site.approved).why == "No consent"


@pytest.mark.parametrize("change", [("yes", "no"), ("found", "fount")])
def test_a_restore_takes_neither_a_laxer_answer_nor_a_decision_with_one_wrong_letter(site, change):
    answers = PROFILE / "private/studies/populations.json"
    answers.write_text(json.dumps({"heart": {"lungs": {"answer": "yes", "found": False}}}))
    site.back_up()
    answers.write_text(answers.read_text().replace(*change))
    (withdrawal,) = PROFILE.glob("desk/approvals/*/000002.json")
    withdrawal.write_text(withdrawal.read_text().replace('"basis"', '"basit"'))

    said = restore().output

    assert re.search("000002.json.*populations.json", said)
    assert contents(COPY).items() <= contents(HOME).items()


def test_later_decisions_outlast_the_loss_of_the_identity_and_a_shares_modes_are_not_restored(site, original):
    shutil.rmtree(PROFILE / "msp")
    COPY.chmod(0o777)

    restore()

    require_restored(original)
    assert HOME.stat().st_mode & 0o777 == 0o700
