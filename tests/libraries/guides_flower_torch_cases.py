"""The guides that begin with PyTorch or Flower: their examples print what the pages show."""

import pytest
from guides import follow_example
from pages import Page, Shell, output_of, own_network


@pytest.mark.parametrize("guide", ["own-code", "models"])
def test_a_pytorch_module_learns_the_digits_as_the_guide_shows(guide, tmp_path):
    printed = output_of("python digits.py", follow_example(Page.read(f"{guide}.md"), tmp_path))

    assert float(printed.out.splitlines()[3].split()[2].lstrip("≈")) > 0.7


@pytest.mark.release
def test_the_clinics_script_runs_again_as_the_guide_shows(tmp_path):
    example, jobs = (step for step in Page.read("models.md").steps if step.heading == "Train on images, as three jobs")
    with Shell(tmp_path) as shell:
        shell.run(example.text)
        with own_network(tmp_path / "scans"):
            shell.run(f"{jobs.text}wait")
            printed = shell.run("fabric-fl audit scans --profile .network/org1")

    assert " identical\n" in printed.out


def test_a_new_flower_app_prints_what_the_guide_shows(tmp_path):
    follow_example(Page.read("flower.md"), tmp_path)
