"""The tutorials with PyTorch run as they are printed, on devnet, and mypy accepts the programs of all tutorials."""

import re
import subprocess
import sys
from contextlib import ExitStack

import companies_tutorial
import pytest
from pages import ROOT, WHO_HAS_SIGNED, Page, Shell, activated, output_of, own_network
from standing import write_systemd_stand_ins


def figures(pattern, printed):
    return [float(figure) for figure in re.findall(pattern, printed.out, re.MULTILINE)]


def test_the_pytorch_tutorial_ends_with_three_jobs_and_a_verified_model(tmp_path):
    page = Page.read("tutorial-pytorch.md")
    page.save_files(tmp_path)

    with own_network(tmp_path), Shell(tmp_path) as shell:
        shell.preload("pandas", "sklearn.datasets", "torch._dynamo")
        printed = shell.follow(page.steps, WHO_HAS_SIGNED)

    simulation = output_of("simulate.py", printed)
    assert figures(r"accuracy (\S+)$", simulation)[-1] > 0.85
    assert 600 < sum(figures(r"^(?:North|South|East) +\S+ +(\d+)$", simulation)) <= 900
    (digest,) = set(re.findall(r"has model 5: (\w+)", output_of("job.py", printed).out))
    assert f"{digest}  {digest}  identical" in output_of("fabric-fl audit", printed).out
    assert f"Digest: {digest}" in output_of("models verify", printed).out
    benign, malignant = figures(r"malignancy (\S+)$", output_of("predict.py", printed))
    assert benign < 0.5 < malignant


def test_the_services_of_three_companies_take_only_the_agreed_task(tmp_path):
    """Founding needs Fabric, so the hospitals share one devnet, and North's service runs the participants of all."""
    service = "fabric-fl network service --install"
    page = Page.read("tutorial-companies.md").replacing(
        {f"# every hospital\n{service}": f"# North\n{service} --monitor off"}
    )
    write_systemd_stand_ins(tmp_path)

    with own_network(tmp_path, companies_tutorial.HOSPITALS), ExitStack() as stack:
        stack.enter_context(Shell(tmp_path)).run("fabric-fl network up --engine devnet")
        shells = {}
        for name in companies_tutorial.HOSPITALS:
            (folder := tmp_path / name).mkdir()
            (folder / ".network").symlink_to(tmp_path / ".network")
            own = {"ORG": name.lower(), "FABRIC_FL_PROFILE": f".network/{name.lower()}"}
            variables = activated(tmp_path, HOME=str(tmp_path), XDG_STATE_HOME="", **own)
            shells[name] = stack.enter_context(Shell(folder, variables))
            shells[name].run(f"fabric-fl participant register {name}")

        companies_tutorial.follow(page, shells, first=5)


@pytest.mark.parametrize("names", [["keras"], ["pytorch"], ["pytorch", "companies"]], ids=lambda names: names[-1])
def test_mypy_accepts_the_programs(tmp_path, names):
    """With the project's settings and the cache of `make lint-libraries`, but a reader need not annotate everything."""
    files = {name: text for page in names for name, text in Page.read(f"tutorial-{page}.md").files.items()}
    programs = [tmp_path / name for name in files if name.endswith(".py")]
    for program in programs:
        program.write_text(
            f"# mypy: allow-untyped-defs, allow-incomplete-defs, allow-untyped-calls\n{files[program.name]}"
        )
    command = [sys.executable, "-m", "mypy", "--cache-dir", ".mypy_cache/libraries", *programs]

    done = subprocess.run(command, cwd=ROOT, capture_output=True, text=True, check=False)

    assert done.returncode == 0, done.stdout + done.stderr
