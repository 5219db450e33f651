"""A guide of the manual begins with a complete example, which prints what the page shows."""

import re

import pytest
from fabric_programs import needs_fabric
from guides import GUIDES, example_steps, follow_example
from pages import ROOT, Page, Shell
from printed_commands import other_lines
from soaking import SOAKING

from fabric_fl import network
from hlf.osutil.ports import free_ports

LONG = (
    pytest.mark.soak,
    pytest.mark.skipif(not SOAKING, reason="`make soak` runs the guides with `fabric-fl example`"),
)
RUN_ELSEWHERE = {
    "browser": "integration/test_guides.py",
    "common-errors": "integration/test_common_errors.py",
    "fine-tuning": "libraries/resnet_torch_cases.py",
    "flower": "libraries/guides_flower_torch_cases.py",
    "model-files": "integration/test_model_proof.py",
    "models": "libraries/guides_flower_torch_cases.py",
    "own-code": "libraries/guides_flower_torch_cases.py",
    "own-kinds": "integration/test_check_kind.py",
    "own-library": "integration/test_own_library.py",
    "own-studies": "unit/analyses/test_analysis_plugins.py",
    "recipes": "libraries/recipes_torch_cases.py",
    "tff": "integration/test_api_page.py",
}
MARKS = {"operations": needs_fabric, "crossing": LONG, "decisions": LONG, "statistics": LONG}
MARKS["text"] = (pytest.mark.tff, pytest.mark.release)  # CI has Keras's separate jobs in the tutorial.
BY_CHANCE = {
    "devices": "just now",
    "operations": r"\d+ s",
    "tasks": r"(Clinic \d(, )?){3}|\d/2|≈[\d.]+",
}

OTHER_PROGRAMS = {
    "cd scans": "tests/libraries follows this block",
    "export KERAS_BACKEND=": "only sets a variable",
    "prometheus ": "needs Prometheus, which runs until it is stopped",
    "rm -rf .network/fabric/": "needs Fabric; test_operations_fabric.py runs it",
    "cp -a /mnt/backup/": "needs a backup of a Fabric peer",
}
"""The lines outside the guides' examples that test_printed_commands.py neither runs nor lists, with the reason."""


@pytest.mark.parametrize(
    "guide", [pytest.param(name, marks=MARKS.get(name, ())) for name in GUIDES if name not in RUN_ELSEWHERE]
)
def test_the_example_prints_what_the_guide_shows(guide, tmp_path):
    page = Page.read(f"{guide}.md")
    if guide == "devices":
        page = page.replacing({":8443": f":{free_ports(1)[0]}"})

    follow_example(page, tmp_path, BY_CHANCE.get(guide, ""))


@pytest.mark.release
def test_the_web_interface_shows_the_task_of_the_example_as_its_guide_says(tmp_path):
    (port,) = free_ports(1)
    changes = {"web serve": f"web serve --port {port}", "login --open": f"login http://127.0.0.1:{port}"}
    page = Page.read("browser.md").replacing(changes)
    *steps, last = page.steps
    serve, log_in = last.text.splitlines()
    try:
        with Shell(tmp_path) as shell:
            shell.follow(steps, r"no difference|\d+% better")
            shell.run(f"{serve}\nuntil curl -s -o /dev/null http://127.0.0.1:{port}/healthz; do sleep 0.2; done")
            link = re.search(r"http://\S+", shell.run(log_in).out)[0]
            home = shell.run(f"curl -fsL http://127.0.0.1:{port}/").out
    finally:
        network.down(tmp_path / "hospital/.network")

    assert f":{port}/" in link
    assert "/tasks/hospital" in home


@pytest.mark.text
def test_a_test_runs_each_line_of_a_guide_or_says_why_not():
    left = []
    for page in (Page.read(f"{name}.md") for name in GUIDES):
        followed = "".join(step.text for step in example_steps(page))
        left += [line for line in other_lines(page.text) if line not in followed]

    assert {next(filter(line.startswith, OTHER_PROGRAMS), line) for line in left} == set(OTHER_PROGRAMS)


@pytest.mark.text
@pytest.mark.parametrize(("guide", "test"), RUN_ELSEWHERE.items())
def test_each_other_guide_shows_output_and_has_a_test(guide, test):
    assert "\n```text\n" in Page.read(f"{guide}.md").text
    assert re.search(rf'["/]{guide}(\.md)?"', (ROOT / "tests" / test).read_text())


@pytest.mark.text
@pytest.mark.parametrize(
    ("page", "name"),
    [
        ("own-code", "own_loop.py"),
        ("own-code-rules", "flower_client.py"),
        ("differential-privacy", "own_private.py"),
        ("flower", "flower_script.py"),
    ],
)
def test_a_guide_shows_the_program_that_the_examples_hold(page, name):
    assert Page.read(f"{page}.md").files[name] == (ROOT / "examples" / name).read_text()
