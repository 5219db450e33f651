"""docs/reference/api.md and docs/train/tff.md: their examples run as they are printed."""

import pytest
from pages import Page, Printed
from tff_tasks import run_program

from fabric_fl.learning.trainer import OptionalMethods

PAGE = Page.read("api.md").text


def run_page(name):
    """Run a page's examples in their order, with no set-up, and return their variables."""
    names = {}
    try:
        for block in Page.read(name).blocks("python"):
            exec(compile(block.text, name, "exec"), names)
    finally:
        if "network" in names:
            names["network"].close()
    return names


@pytest.mark.tff
def test_the_examples_for_tensorflow_federated_run_as_they_are_printed(tmp_path):
    """They run in a separate program, because they start TensorFlow Federated's own executor."""
    page = Page.read("tff.md").text.partition("\n## Continue in plain TFF")[0]  # export tests run the rest
    script = "".join(block.text for block in Page(page).blocks("python"))
    printed = run_program(f"{script}\nimport os, sys\nsys.stdout.flush()\nos._exit(0)", tmp_path)

    assert Printed(printed, "").lacks(Page.read("tff.md").blocks()[0].shown) == []
    accuracies = [float(line.split()[2].lstrip("≈")) for line in printed.splitlines() if line[0].isdigit()]
    assert len(accuracies) == 3 + 2
    assert min(accuracies[2], accuracies[4]) >= 0.8
    assert (tmp_path / "err").read_text().count("worker_binary, which listens on all network interfaces") == 1


def test_the_examples_run_as_they_are_printed(tmp_path, monkeypatch, capsys):
    monkeypatch.chdir(tmp_path)
    names = run_page("api.md")

    assert [round_.identical for round_ in names["replayed"].rounds] == [True] * 3
    said = capsys.readouterr().out
    assert "FL-TASK-UNKNOWN there is no task 'nowhere'" in said


def test_the_custom_trainer_of_the_reference_finds_its_line():
    names = run_page("custom-trainers.md")

    assert names["model"].number == 2
    line = names["trainer"].predict(names["model"], names["x"])
    assert abs(line - names["z"]).max() < 0.05  # what it was made from


def test_optional_methods_documents_every_optional_trainer_member():
    assert "python -m pydoc fabric_fl.learning.trainer.OptionalMethods" in Page.read("custom-trainers.md").text
    assert all(method.__doc__ for name, method in vars(OptionalMethods).items() if not name.startswith("_"))
    assert all(f"{name}: " in OptionalMethods.__doc__ for name in OptionalMethods.__annotations__)
