"""How the record of what was tried on Fabric is made."""

import json
import os
import subprocess
import sys
import xml.etree.ElementTree as ET
from pathlib import Path

import compatibility
import pytest
from docker_engine import IMAGES
from docker_programs import put_on_path

SCRIPT = Path(compatibility.__file__)


def test_without_fabrics_programs_the_target_fails_with_one_sentence():
    environment = {**os.environ, "PATH": "/nowhere", "FABRIC_BIN": "", "XDG_CACHE_HOME": "/nowhere"}

    done = subprocess.run([sys.executable, SCRIPT], env=environment, capture_output=True, text=True, check=False)

    assert done.returncode == 2
    assert done.stdout == ""
    assert done.stderr == (
        "make test-fabric: peer, orderer, configtxgen, osnadmin, fabric-ca-server, fabric-ca-client not found on PATH "
        "or in FABRIC_BIN, and this is about them.\n"
    )


def test_the_deployments_tests_name_all_that_is_missing_in_one_line(monkeypatch, capsys):
    monkeypatch.setattr("os.getuid", lambda: 1000)
    monkeypatch.setattr("shutil.which", lambda name, path: name in ("ip", "helm", "micromamba"))
    monkeypatch.setattr(compatibility, "MISSING", [])

    assert compatibility.deployment() == 2
    assert (
        capsys.readouterr().err
        == "make test-deployment needs root, Debian's debootstrap, Debian's systemd-container.\n"
    )


def test_the_images_tests_need_neither_systemd_nor_fabric(monkeypatch, capsys):
    monkeypatch.setattr("os.getuid", lambda: 0)
    monkeypatch.setattr("shutil.which", lambda name, path: name in ("ip", "helm", "micromamba"))
    monkeypatch.setattr(compatibility, "MISSING", ["peer"])

    assert compatibility.deployment("image") == 2
    assert capsys.readouterr().err == "make test-deployment needs Debian's debootstrap.\n"


@pytest.mark.skipif(sys.platform != "linux", reason="`make test-deployment` runs only on Linux")
def test_only_what_an_ended_test_has_left_is_removed(tmp_path, monkeypatch):
    scratch, groups, ended = tmp_path / "lib", tmp_path / "groups", 2**22 + 1  # Linux gives no process this ID.
    monkeypatch.setattr("hosts.SCRATCH", scratch)
    monkeypatch.setattr("hosts._control_groups", lambda: [groups])
    kept = {f"fabric-fl-{ended}-hospital", f"fabric-fl-pytest-{os.getpid()}-abcd1234", "docker"}
    link = f"fabric-fl-pytest-{ended}-linklink"
    for parent, left in ((scratch, "abcd_234"), (groups, "abcdx234-0")):
        for name in (*kept, f"fabric-fl-pytest-{ended}-{left}"):
            (parent / name / "inner").mkdir(parents=True)
        (parent / link).symlink_to("docker")

    compatibility.remove_abandoned()

    for parent in (scratch, groups):
        assert {path.name for path in parent.iterdir()} == {*kept, link}
        assert all((path / "inner").exists() for path in parent.iterdir())


def test_the_tests_on_docker_name_all_that_is_missing_in_one_line(tmp_path, monkeypatch, capsys):
    engine = put_on_path(tmp_path, monkeypatch)
    (engine.place / "images").write_text(" ".join(set(IMAGES) - {"busybox", "hyperledger/fabric-ca:latest"}))
    monkeypatch.setattr("os.getuid", lambda: 0)

    assert compatibility.docker(compatibility.DOCKER_PARTS) == 2

    (line,) = capsys.readouterr().err.splitlines()
    assert line.startswith("make test-docker needs a user who is not root; ")
    assert line.endswith("; Docker's buildx plugin; the image hyperledger/fabric-ca:latest; the image busybox.")


@pytest.mark.parametrize(
    ("other", "said"), [("failed", "**1 of 2 checks did not pass**"), ("skipped", "Some checks were skipped")]
)
def test_the_table_says_if_a_check_of_the_deployment_has_not_passed(other, said):
    run = {"summary": {"deployment": {"passed": 1, other: 1}}, "fabric-fl": "1.2.0", "commit": "0123456789"}

    table = compatibility.table({"runs": {}, "deployment": run})

    assert said in table
    assert "| Deployment | fabric-fl 1.2.0: " in table


@pytest.mark.parametrize(
    ("inside", "record"),
    [
        ("", {"outcome": "passed"}),
        ("<failure/>", {"outcome": "failed"}),
        ("<error/>", {"outcome": "failed"}),
        ('<skipped message="too old"/>', {"outcome": "skipped", "reason": "too old"}),
    ],
)
def test_junit_outcomes_are_distinguished(inside, record):
    case = ET.fromstring(f'<testcase classname="tests.conformance.test_x" name="test_y">{inside}</testcase>')

    assert compatibility.read("suite", case) == {
        "suite": "suite",
        "check": "conformance.test_x: test_y",
        **record,
    }


def test_the_pages_table_is_what_the_record_gives():
    record = json.loads(compatibility.RECORD.read_text())
    page = compatibility.PAGE.read_text()

    assert compatibility.with_table(page, compatibility.table(record)) == page, (
        "If the contract has changed, run `make test-fabric`, or `python tests/compatibility.py --page` to say so."
    )


def test_the_table_says_when_the_contract_has_changed_since_a_run(monkeypatch):
    older = {"Hyperledger Fabric": "2.5.16", "Fabric CA": "1.5.21", "Python": "3.11"}
    record = {"runs": {"2.5": a_run(versions=older, contract="a"), "3.1": a_run(contract="a")}}
    monkeypatch.setattr(compatibility, "rules_digest", lambda: "a")
    assert "These runs tested the present contract." in compatibility.table(record)

    monkeypatch.setattr(compatibility, "rules_digest", lambda: "b")
    assert "On Fabric 2.5.16 and 3.1.5, an earlier version of the contract was tested." in compatibility.table(record)
    record["runs"]["3.1"]["contract"] = "b"
    assert "On Fabric 2.5.16, an earlier version of the contract was tested." in compatibility.table(record)


def a_run(**fields):
    return {
        "date": "2026-01-02",
        "commit": "0123456789",
        "uncommitted_changes": True,
        "versions": {"Hyperledger Fabric": "3.1.5", "Fabric CA": "1.5.21", "Python": "3.11"},
        "machine": "M",
        "summary": {"a": {"passed": 2, "failed": 1}, "b": {"passed": 1, "skipped": 2}},
        "checks": [{"reason": "it is too old"}, {"reason": "it is too old"}],
        "digests": {"demo": {"devnet": ["x"], "fabric": ["y"]}},
        **fields,
    }


def test_the_table_names_what_failed_differed_or_was_not_committed():
    run = a_run()

    said = compatibility.table({"runs": {"3.1": run}})

    assert "| Fabric CA | 1.5.21 | 1.5 |" in said
    assert "commit 0123456 with changes that were not committed, M: 4 checks\n  (3 a, 1 b), **1 of them did not" in said
    assert "2 do not apply there: it is too old." in said
    assert "**different digests**" in said
    run["digests"]["demo"] = {"devnet": [], "fabric": []}
    assert "**different digests**" in compatibility.table({"runs": {"3.1": run}}), "no digest on either is not equality"


def test_the_table_names_each_version_and_says_no_more_where_all_passed():
    versions = {"Hyperledger Fabric": "2.5.16", "Fabric CA": "1.5.21", "Python": "3.11"}
    older = a_run(versions=versions, summary={"a": {"passed": 3}}, digests={}, checks=[])

    said = compatibility.table({"runs": {"2.5": older, "3.1": a_run()}})

    assert "| Hyperledger Fabric | 2.5.16, 3.1.5 | 2.5 LTS, 3.0 and 3.1 |" in said
    assert "- Fabric 3.1.5" in said
    assert "- Fabric 2.5.16" not in said


def test_a_page_without_marks_is_refused():
    with pytest.raises(ValueError, match="no marks"):
        compatibility.with_table("# fabric-fl", "table")


def test_what_a_test_measured_and_the_digests_of_both_engines_are_kept():
    case = ET.fromstring(
        '<testcase classname="a" name="b"><properties><property name="digests_on_fabric" value="[&quot;ab&quot;]"/>'
        '<property name="digests_on_devnet" value="[&quot;ab&quot;]"/></properties></testcase>'
    )
    checks = [{"suite": "s", "check": "other", "outcome": "failed"}, compatibility.read("s", case)]

    assert compatibility.digests(checks) == {"devnet": ["ab"], "fabric": ["ab"]}
    assert compatibility.summary(checks) == {"s": {"failed": 1, "passed": 1}}
