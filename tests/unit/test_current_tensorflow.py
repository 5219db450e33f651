"""`doctor` and the import of Keras name the command that lets a current TensorFlow run beside fabric-fl.

`tests/libraries/tensorflow_keras_cases.py` checks the same with real installations.
"""

import sys

import pytest
from click.testing import CliRunner

from fabric_fl.cli.doctor import doctor
from fabric_fl.learning.errors import LearningUnavailableError
from fabric_fl.learning.keras.model import keras_3

COMMAND = "-m fabric_fl.extras tensorflow"


@pytest.fixture
def install(tmp_path, monkeypatch):
    """A function that puts TensorFlow 2.22, a Keras 3 that fails, and a version of protobuf first on the path."""

    def install(protobuf):
        for name, version in {"tensorflow": "2.22.1", "keras": "3.16.0", "protobuf": protobuf}.items():
            (folder := tmp_path / f"{name}-{version}.dist-info").mkdir()
            needs = "Requires-Dist: protobuf<8.0.0,>=6.31.1\n" if name == "tensorflow" else ""
            (folder / "METADATA").write_text(f"Metadata-Version: 2.1\nName: {name}\nVersion: {version}\n{needs}")
        (tmp_path / "keras.py").write_text("raise RuntimeError('Gencode')")
        monkeypatch.syspath_prepend(tmp_path)
        monkeypatch.delitem(sys.modules, "keras", raising=False)

    return install


@pytest.mark.parametrize(("protobuf", "is_named"), [("5.29.6", True), ("6.4.0", True), ("6.31.1", False)])
def test_doctor_names_the_command_if_protobuf_is_too_old_even_without_a_network(install, tmp_path, protobuf, is_named):
    install(protobuf)

    printed = CliRunner().invoke(doctor, ["--home", str(tmp_path / "none")]).stdout

    assert (f"needs protobuf 6.31.1 or newer, and this environment has {protobuf}" in printed) == is_named
    assert (COMMAND in printed) == is_named


def test_the_import_error_names_the_command(install):
    install("5.29.6")

    with pytest.raises(LearningUnavailableError, match="needs protobuf 6") as raised:
        keras_3.__wrapped__()

    assert raised.value.remedy.endswith(COMMAND)


def test_an_import_error_with_another_cause_stays_as_it_is(install):
    install("7.37.1")

    with pytest.raises(RuntimeError, match="Gencode"):
        keras_3.__wrapped__()
