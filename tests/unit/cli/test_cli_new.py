"""`fabric-fl new` copies a template, and overwrites nothing."""

import json

import pytest
from click.testing import CliRunner

from fabric_fl.cli import main
from fabric_fl.cli.apps.new import templates


def new(folder, *options):
    return CliRunner().invoke(main, ["new", str(folder), *options])


def test_a_project_has_the_files_of_its_template_and_its_readme_is_shown(tmp_path):
    done = new(tmp_path / "a" / "b", "--with", "pytorch")

    written = {file.name: file.read_bytes() for file in (tmp_path / "a" / "b").iterdir()}
    assert sorted(written) == ["README.md", "data.py", "job.py", "model.py", "simulate.py"]
    assert written["model.py"] == (templates()["pytorch"] / "model.py").read_bytes()
    assert "\npython simulate.py\n" in done.stdout


@pytest.mark.parametrize("library", templates())
def test_each_template_fills_an_empty_folder_and_its_readme_begins_with_one_command(tmp_path, library):
    files = json.loads(new(tmp_path, "--with", library, "--json").stdout)["files"]

    assert all((tmp_path / file).is_file() and not file.endswith(".pyc") for file in files)
    command = (tmp_path / "README.md").read_text().split("```")[1].removeprefix("sh")
    assert len(command.strip().splitlines()) == 1


def test_the_templates_for_keras_and_pytorch_differ_only_in_the_model_and_its_format():
    keras, pytorch = templates()["keras"], templates()["pytorch"]
    texts = {file.name: file.read_text().replace('.npz"', '.safetensors"') for file in keras.glob("*.py")}

    differing = [name for name, text in texts.items() if text != (pytorch / name).read_text()]

    assert differing == ["model.py"]


@pytest.mark.parametrize(("folder", "reason"), [(".", "it is not empty"), ("model.py/below", "Not a directory")])
def test_nothing_is_overwritten(tmp_path, folder, reason):
    (tmp_path / "model.py").write_text("mine")

    done = new(tmp_path / folder, "--with", "keras")

    assert (done.exit_code, reason in done.stderr) == (1, True)
    assert [file.read_text() for file in tmp_path.iterdir()] == ["mine"]
