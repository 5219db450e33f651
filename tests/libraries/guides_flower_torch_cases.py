"""The guides that begin with PyTorch or Flower: their examples print what the pages show."""

import pytest
from guides import follow_example
from pages import Page, output_of


@pytest.mark.parametrize("guide", ["own-code", "models"])
def test_a_pytorch_module_learns_the_digits_as_the_guide_shows(guide, tmp_path):
    printed = output_of("python digits.py", follow_example(Page.read(f"{guide}.md"), tmp_path))

    assert float(printed.out.splitlines()[3].split()[2]) > 0.7


def test_a_new_flower_app_prints_what_the_guide_shows(tmp_path):
    follow_example(Page.read("flower.md"), tmp_path)
