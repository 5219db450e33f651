"""Only a library's own folder tells its objects apart, and no library is imported before it is needed."""

import re
import subprocess
import sys
from pathlib import Path

import pytest

PRODUCT = Path(__file__).parents[3] / "fabric_fl"


@pytest.mark.text
def test_is_from_appears_only_in_the_libraries_own_folders():
    files = [file for file in PRODUCT.rglob("*.py") if re.search(r"\bis_from\b", file.read_text())]

    assert {file.parent.relative_to(PRODUCT).as_posix() for file in files} == {
        f"learning/{folder}" for folder in ("keras", "nested_arrays", "tff", "torch")
    }


def test_the_classes_and_the_check_for_authors_import_no_library():
    program = (
        "import sys; from fabric_fl.learning import ArrayLibrary; from fabric_fl.testing import check_library; "
        "import fabric_fl as fl, numpy; fl.weights_of([numpy.zeros(1)]); print(*sys.modules)"
    )

    loaded = subprocess.run([sys.executable, "-c", program], capture_output=True, text=True, check=True).stdout.split()

    assert "fabric_fl.learning.library" in loaded
    assert {"jax", "keras", "tensorflow", "torch", "fabric_fl.learning.torch.library"} & set(loaded) == set()
