"""A task records the version of the package that provides its PyTorch module."""

import pytest

from fabric_fl.learning.torch.module_spec import versions_of


@pytest.mark.parametrize(
    ("file", "text", "is_found"),
    [
        ("top_level.txt", "other\nward_nets\n", True),
        ("RECORD", "ward_nets/small.py,,\n", True),
        ("RECORD", "other.py,,\nward_nets.py,,\n", True),
        ("top_level.txt", "ward_nets_2\n", False),
        ("RECORD", "ward_nets_2/small.py,,\nother/ward_nets.py,,\n", False),
    ],
)
def test_a_package_is_found_by_its_module_and_not_by_a_similar_name(tmp_path, monkeypatch, file, text, is_found):
    about = tmp_path / "hospital_models-1.2.dist-info"
    about.mkdir()
    (about / "METADATA").write_text("Metadata-Version: 2.1\nName: hospital-models\nVersion: 1.2\n")
    (about / file).write_text(text)
    monkeypatch.syspath_prepend(tmp_path)

    assert versions_of("ward_nets.small:build").get("hospital-models") == ("1.2" if is_found else None)


def test_a_module_without_a_factory_names_no_other_package_than_pytorch():
    assert versions_of("").keys() <= {"torch"}
