"""The tutorials that use Hyperledger Fabric run as they are printed. tests/libraries has the others, and mypy."""

import json
import re
import sys
from contextlib import ExitStack
from pathlib import Path

import companies_tutorial
import pytest
from fabric_programs import needs_fabric, skip_without_fabric
from machines import machines, why_not
from pages import ROOT, WHO_HAS_SIGNED, Page, Shell, activated, output_of, own_network
from standing import write_systemd_stand_ins

BY_CHANCE = "|".join(
    [
        WHO_HAS_SIGNED,
        r'(?<=^\[)"Org.*(?=]$)',
        "its loss is .*(?=The usual causes)",  # A range has one figure if its ends are equal.
    ]
)
WITH_PYTORCH = ROOT / ".venv-libraries" / "bin" / "python"


def follow_keras_tutorial(folder, engine):
    """Return what its steps print. The folder stands for the clone, and make must not install anything."""
    page = Page.read("tutorial-keras.md").replacing(
        {"make network": "make --old-file=.venv/.synced-runtime network", "ENGINE=fabric": f"ENGINE={engine}"}
    )
    steps = [step for step in page.steps if engine == "fabric" or "`peer`" not in step.heading]
    page.save_files(folder)
    (folder / "Makefile").symlink_to(ROOT / "Makefile")
    (folder / ".venv").symlink_to(Path(sys.prefix))

    with own_network(folder), Shell(folder) as shell:
        if engine == "devnet":  # This saves time. test_core_alone.py tests a fresh start of TensorFlow.
            shell.preload("tensorflow")
        return shell.follow(steps, BY_CHANCE)


@pytest.fixture(scope="module")
def on_devnet(tmp_path_factory):
    return follow_keras_tutorial(tmp_path_factory.mktemp("keras"), "devnet")


@pytest.mark.tff
@pytest.mark.timeout(1200)
@pytest.mark.parametrize("engine", ["devnet", pytest.param("fabric", marks=needs_fabric)])
def test_the_keras_tutorial_trains_pays_and_reports_the_mistake(tmp_path, on_devnet, engine):
    printed = on_devnet if engine == "devnet" else follow_keras_tutorial(tmp_path, engine)

    ((digest, right),) = set(re.findall(r"npz: (\w+), (\d+)% right", output_of("job.py digits", printed).out))
    assert int(right) > 80
    assert f"{digest}  {digest}  identical" in output_of("fabric-fl audit", printed).out
    assert f"Digest: {digest}" in output_of("models verify", printed).out
    fair, after_mistake = payments(printed)
    assert 200 < min(fair) <= max(fair) < 400
    assert 4 * after_mistake[2] < min(after_mistake[:2])
    if engine == "fabric":
        assert [fair, after_mistake] == payments(on_devnet)
        assert output_of(".attested_by", printed).out.startswith(f'"{digest}')
        assert output_of("sha256sum", printed).out.startswith(digest)
        assert list(json.loads(output_of("scores:List", printed).out).values()) == after_mistake


def payments(printed):
    """Return what North, South and East were paid in each of the two tasks, as `fabric-fl scores` has printed it."""
    tables = (output_of(f"fabric-fl scores {task}", printed).out for task in ("digits", "more"))
    return [[int(row.split()[-1]) for row in table.splitlines()[1:4]] for table in tables]


@pytest.mark.timeout(1200)
@pytest.mark.fabric
@skip_without_fabric
def test_three_companies_on_three_machines_follow_their_tutorial(tmp_path):
    """A script stands in for systemd. The programs run in the environment that has PyTorch, but no client of a CA."""
    if reason := why_not():
        pytest.skip(f"several machines were not tried: {reason}")
    if not WITH_PYTORCH.exists():
        pytest.skip("`make test-libraries` has not installed PyTorch: the tutorial between companies was not tried")
    page = Page.read("tutorial-companies.md").replacing(
        {"python create.py": f"{WITH_PYTORCH} create.py", "[python, job.py]": f"[{WITH_PYTORCH}, job.py]"}
    )
    (stand_ins := tmp_path / "bin").mkdir()
    write_systemd_stand_ins(stand_ins)

    with ExitStack() as stack:
        hosts = [f"{name.lower()}.example" for name in companies_tutorial.HOSPITALS]
        shells = {}
        for name, machine in zip(
            companies_tutorial.HOSPITALS, stack.enter_context(machines(tmp_path, hosts)), strict=True
        ):
            variables = activated(stand_ins, HOME=str(machine.folder), XDG_STATE_HOME="")
            stack.callback(machine.run, "fabric-fl", "network", "down", check=False, **variables)
            shells[name] = stack.enter_context(Shell(machine.folder, variables, machine.command()))

        companies_tutorial.follow(page, shells, first=2)
