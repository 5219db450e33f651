"""A guide of the manual begins with a complete example, which prints what the page shows."""

import re

import pytest
from fabric_programs import needs_fabric
from guides import GUIDES, follow_example
from pages import ROOT, Page
from soaking import SOAKING

from hlf.osutil.ports import free_ports

LONG = (
    pytest.mark.soak,
    pytest.mark.skipif(not SOAKING, reason="`make soak` runs the guides with `fabric-fl example`"),
)
RUN_ELSEWHERE = {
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
MARKS = {"operations": needs_fabric, "browser": LONG, "crossing": LONG, "decisions": LONG, "statistics": LONG}
MARKS["text"] = (pytest.mark.tff, pytest.mark.release)  # CI has Keras's separate jobs in the tutorial.
BY_CHANCE = {
    "browser": r"no difference|\d+% better",
    "devices": "just now",
    "operations": r"\d+ s",
    "tasks": r"(Clinic \d(, )?){3}|\d/2|≈[\d.]+",
}


@pytest.mark.parametrize(
    "guide", [pytest.param(name, marks=MARKS.get(name, ())) for name in GUIDES if name not in RUN_ELSEWHERE]
)
def test_the_example_prints_what_the_guide_shows(guide, tmp_path):
    page = Page.read(f"{guide}.md")
    if guide == "devices":
        page = page.replacing({":8443": f":{free_ports(1)[0]}"})

    follow_example(page, tmp_path, BY_CHANCE.get(guide, ""))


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
