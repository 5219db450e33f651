"""`network backup` and `network restore` on devnet."""

import errno
import json
import os
import shutil
import sqlite3
import stat
from contextlib import closing
from pathlib import Path

import pytest
from approvals import STATEMENT
from click.testing import CliRunner
from standing import pids, run

from fabric_fl import network
from fabric_fl.cli import main
from fabric_fl.cli.support.session import open_session
from fabric_fl.jobs.journal import Journal, MaskingEntry
from fabric_fl.jobs.restore_mark import is_restored
from fabric_fl.network import Consortium, lifecycle
from fabric_fl.network.directory import Home
from fabric_fl.network.site.programs import ServiceSettings
from fabric_fl.workspace.approval_text import ApprovalDigests
from fabric_fl.workspace.approvals import ON_PAPER, Approvals
from fabric_fl.workspace.folder import Workspace
from fabric_fl.workspace.table_store import TableStore

PRIVATE = Path(".network/org1/private")
COPIED = Path("backup/current/network/org1/private")


def start(home, **options):
    network.up(Consortium.default(2).on_free_ports(), home=home, engine="devnet", **options)


def register(profile):
    with open_session(Path(profile)) as session:
        session.ledger.register(Path(profile).name)


def registered(home=".network"):
    with open_session(Path(home, "org1")) as session:
        return [each.name for each in session.ledger.participants()]


@pytest.fixture(scope="module")
def stopped(tmp_path_factory):
    """A network that is down, on whose ledger org1 has registered."""
    home = tmp_path_factory.mktemp("stopped") / ".network"
    try:
        start(home)
        register(home / "org1")
    finally:
        network.down(home)
    return home


@pytest.fixture(autouse=True)
def site(stopped, tmp_path, monkeypatch):
    """The working directory, with a copy of that network and a private key."""
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("XDG_STATE_HOME", str(tmp_path / "state"))
    monkeypatch.delenv("ENGINE", raising=False)
    shutil.copytree(stopped, ".network")
    PRIVATE.mkdir(exist_ok=True)
    (PRIVATE / "key").write_text("first")
    yield tmp_path
    for home in (".network", "moved/.network", "other"):
        network.down(tmp_path / home)


def call(*words):
    result = CliRunner().invoke(main, ["network", *words], catch_exceptions=False)
    assert result.exit_code == 0, result.output
    return result


def refused(*words):
    result = CliRunner().invoke(main, ["network", *words], catch_exceptions=False)
    assert (result.exit_code, result.stdout) == (1, ""), result.output
    assert result.stderr.startswith("error FL-NETWORK-BACKUP: ")
    return result.stderr


def files(folder):
    return {path: path.read_bytes() for path in Path(folder).rglob("*") if path.is_file()}


def test_a_running_network_goes_back_to_its_backup_and_the_old_folder_is_kept(site):
    run(site, "network", "up")
    assert "keep it secret" in run(site, "network", "backup", "backup")
    register(".network/org2")  # The network runs again.
    (PRIVATE / "key").write_text("second")
    assert registered() == ["org1", "org2"]

    said = run(site, "network", "restore", "backup")

    assert "The ledger is back at that time." in said
    assert (registered(), (PRIVATE / "key").read_text()) == (["org1"], "first")
    assert Path(".network.damaged/org1/private/key").read_text() == "second"
    register(".network/org2")

    again = json.loads(run(site, "network", "restore", "backup", "--format", "json"))

    assert (again["kept"], again["waits"], registered()) == (".network.damaged-2", [], ["org1"])
    assert Path(".network.damaged/org1/private/key").read_text() == "second"


def test_a_lost_site_is_restored_at_another_path_with_its_consortium_file(site):
    Path("network").mkdir()
    Path("network/consortium.yaml").write_text("# ours\n")
    call("backup", "backup")
    shutil.rmtree(".network")

    done = json.loads(call("restore", "backup", "--home", "moved/.network", "--format", "json").stdout)

    register("moved/.network/org2")
    assert (done["kept"], registered("moved/.network")) == (None, ["org1", "org2"])
    assert Path("moved/network/consortium.yaml").read_text() == "# ours\n"
    assert str(site / "moved/.network/org1") in Path("moved/.network/org1/env").read_text()
    assert not Path(".network").exists()


def test_the_service_stays_off_when_the_ledger_goes_back_and_a_changed_consortium_file_is_kept():
    ServiceSettings(monitor="off").save(Home.at(".network"))
    Path("network").mkdir()
    Path("network/consortium.yaml").write_text("# then\n")
    Journal(PRIVATE, "masked").record_masking(MaskingEntry("00" * 32, 1))
    call("backup", "backup")
    Path("network/consortium.yaml").write_text("# now\n")

    said = call("restore", "backup").stdout

    assert "network service --install` starts the service again." in said
    assert "send nothing more in the masked tasks that were running" in said
    assert is_restored(PRIVATE, "masked")
    assert not Path(".network/service.json").exists()
    assert list(pids(Home.at(".network"))) == ["devnet"]
    assert files("network") == {
        Path("network/consortium.yaml"): b"# then\n",
        Path("network/consortium.yaml.damaged"): b"# now\n",
    }


def test_a_second_backup_replaces_the_first_and_shares_unchanged_files():
    for name in ("same", "erased"):
        (PRIVATE / name).write_text(name)
    call("backup", "backup")
    inode = (COPIED / "same").stat().st_ino
    (PRIVATE / "erased").unlink()
    (PRIVATE / "key").write_text("other")

    call("backup", "backup")

    assert files(COPIED) == {COPIED / "key": b"other", COPIED / "same": b"same"}
    assert (COPIED / "same").stat().st_ino == inode
    assert [path.name for path in Path("backup").iterdir()] == ["current"]
    assert stat.S_IMODE(Path("backup/current").stat().st_mode) == 0o700
    assert not Path("backup/current/network/logs").exists()
    assert pids(Home.at(".network")) == {}


def test_a_failed_backup_leaves_the_earlier_one_intact_and_the_network_running(monkeypatch):
    def full_disk(source, target, **options):
        if Path(source).name == "ledger.sqlite3" and pids(Home.at(".network"))["devnet"] == 0:
            Path(target).write_bytes(b"half")
            raise OSError(errno.ENOSPC, "No space left on device")
        return copy(source, target, **options)

    copy = shutil.copyfile
    call("backup", "backup")
    before = files("backup/current")
    call("up")
    register(".network/org2")
    with monkeypatch.context() as patch:
        patch.setattr(shutil, "copyfile", full_disk)
        assert "No space left on device" in refused("backup", "backup")

    assert files("backup/current") == before
    assert pids(Home.at(".network"))["devnet"]
    call("backup", "backup")
    call("restore", "backup")
    assert registered() == ["org1", "org2"]


def test_a_folder_that_cannot_be_read_fails_the_backup(monkeypatch):
    def denying(function):  # The tests may run as root, which can read every folder.
        def listing(path="."):
            if str(path).endswith(str(PRIVATE)):
                raise PermissionError(errno.EACCES, "Permission denied", str(path))
            return function(path)

        return listing

    with monkeypatch.context() as patch:
        for name in ("listdir", "scandir"):
            patch.setattr(os, name, denying(getattr(os, name)))
        assert "Permission denied" in refused("backup", "backup")

    assert "no complete backup" in refused("restore", "backup")
    call("backup", "backup")
    assert (COPIED / "key").read_text() == "first"


def test_a_record_that_cannot_be_read_is_reported():
    Path("backup/current/backup.json").mkdir(parents=True)

    assert "backup.json cannot be read: Is a directory" in refused("restore", "backup")


def test_a_file_that_changes_while_it_is_copied_is_copied_again_next_time(monkeypatch):
    def changing(source, target, **options):
        copied = copy(source, target, **options)
        if Path(source).name == "key":
            Path(source).write_text("other")
        return copied

    copy = shutil.copyfile
    with monkeypatch.context() as patch:
        patch.setattr(shutil, "copyfile", changing)
        call("backup", "backup")
    call("backup", "backup")

    assert (COPIED / "key").read_text() == "other"


def test_an_open_database_is_copied_with_what_its_log_holds():
    with closing(sqlite3.connect(PRIVATE / "register.sqlite")) as live:
        live.executescript("PRAGMA journal_mode=WAL; CREATE TABLE t (x); INSERT INTO t VALUES (7)")
        call("backup", "backup")

    assert sorted(path.name for path in COPIED.iterdir()) == ["key", "register.sqlite"]
    with closing(sqlite3.connect(COPIED / "register.sqlite")) as copy:
        assert copy.execute("SELECT x FROM t").fetchall() == [(7,)]


def test_a_private_folder_elsewhere_is_named_as_missing_from_the_backup(site):
    PRIVATE.rename("vault")
    PRIVATE.symlink_to(site / "vault")

    assert f"{site / 'vault'} is outside .network, and not in this backup" in call("backup", "backup").stderr


@pytest.mark.parametrize("file", ["letter.txt", "current/letter.txt", "partial/letter.txt"])
def test_a_folder_with_other_files_is_neither_overwritten_nor_restored(file):
    Path("papers", file).parent.mkdir(parents=True)
    Path("papers", file).write_text("Dear")

    assert "papers holds other files than a backup" in refused("backup", "papers")
    assert "papers holds no complete backup" in refused("restore", "papers")
    assert files("papers") == {Path("papers", file): b"Dear"}


def test_other_folders_beside_a_backup_are_left_alone():
    call("backup", "backup")
    Path("backup/notes").mkdir()
    Path("backup/current").rename("backup/previous")  # as after a power failure between the two renames

    call("backup", "backup")

    assert sorted(path.name for path in Path("backup").iterdir()) == ["current", "notes"]


def test_a_backup_cannot_be_inside_the_networks_folder():
    assert "is inside the network's folder" in refused("backup", ".network/backup")
    assert not Path(".network/backup").exists()
    call("backup", "backup")
    Path("backup").rename(".network/backup")

    assert "the backup is inside .network" in refused("restore", ".network/backup")


def test_another_network_neither_overwrites_the_backup_nor_is_replaced_by_it():
    call("backup", "backup")
    start("other")
    before = files("backup"), pids(Home.at("other"))

    assert "holds the backup of another network" in refused("backup", "backup", "--home", "other")
    assert "another network runs in other" in refused("restore", "backup", "--home", "other")
    assert (files("backup"), pids(Home.at("other"))) == before


def test_a_ledger_in_memory_has_no_backup():
    start("other", memory=True)

    assert "keeps its ledger in memory" in refused("backup", "backup", "--home", "other")


@pytest.mark.parametrize(
    ("damage", "why"),
    [
        *((content, "it is damaged") for content in (b"", b"[]", b"\xff", b'{"schema": 1}')),
        *((field, "it is damaged") for field in ({"made": "May"}, {"height": "1"}, {"has_orderers": "no"})),
        ({"schema": 2}, "a later release made this backup"),
    ],
)
def test_a_damaged_record_stops_both_commands_before_they_change_anything(damage, why):
    call("backup", "backup")
    record = Path("backup/current/backup.json")
    record.write_bytes(
        damage if isinstance(damage, bytes) else json.dumps(json.loads(record.read_text()) | damage).encode()
    )
    before = files(".")

    assert why in refused("restore", "backup")
    assert why in refused("backup", "backup")
    assert files(".") == before


@pytest.mark.parametrize("damage", ["deleted", "changed", "list"])
def test_a_damaged_backup_stops_nothing_and_passes_no_damage_on(damage, monkeypatch):
    call("backup", "backup")
    file = Path("backup/current/files.json") if damage == "list" else COPIED / "key"
    before = file.stat()
    file.unlink()
    if damage != "deleted":
        file.write_text("firsu")
        os.utime(file, ns=(before.st_atime_ns, before.st_mtime_ns))

    with monkeypatch.context() as patch:
        patch.setattr(lifecycle, "down", lambda _: pytest.fail("the network was stopped"))
        (PRIVATE / "key").rename("key")  # Otherwise, this copy would replace the damaged one.
        assert f"{file.name} is missing, unreadable or changed" in refused("restore", "backup")
        Path("key").rename(PRIVATE / "key")

    assert "The earlier backup is damaged" in call("backup", "backup").stderr
    assert (COPIED / "key").read_text() == "first"


def test_an_older_backup_is_restored_with_later_refusals_and_erasures_and_its_keys_are_synced(monkeypatch):
    def write(path, content):
        Path(path).parent.mkdir(parents=True, exist_ok=True)
        Path(path).write_text(json.dumps(content))

    desk, synced = Path(".network/org1/desk"), set()
    write(desk / "files/0123456789abcdef/table", "P7")
    approvals = Approvals(Workspace(desk.parent))
    request = approvals.create_request("heart", STATEMENT, ApprovalDigests("", "", ""), "The analyst")
    approvals.approve("heart", request.digest, "The approver", ON_PAPER)
    call("backup", "backup")
    Path("backup/current/files.json").unlink()
    write(COPIED / "studies/earlier/00000001-ab.table", "P7")
    TableStore(Workspace(desk.parent)).delete("0123456789abcdef")
    approvals.approve("heart", request.digest, "Another approver", ON_PAPER)
    approvals.withdraw("heart", "The approver", ON_PAPER, "No consent")
    write(".network/org1/assignments.yaml", {})
    write(".network/org2/private/studies/earlier/00000001-ab.npz", "damaged")
    monkeypatch.setattr(os, "fsync", lambda descriptor: synced.add(os.fstat(descriptor).st_ino))

    said = call("restore", "backup").stderr

    decisions = [json.loads(file.read_text())["what"] for file in sorted(desk.glob("approvals/heart/0*"))]
    assert decisions == ["approved", "taken back"]
    assert b'"P7"' not in files(".network/org1").values()
    assert not any(Path(".network/org2").rglob("*.npz"))
    for words in ("has no list", "org1 are kept", ": assignments.yaml.", "org2 is gone or damaged", "revoke again"):
        assert words in said
    assert {file.stat().st_ino for file in Path(".network").glob("org*/msp/*/*")} < synced
