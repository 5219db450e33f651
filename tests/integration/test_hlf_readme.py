"""The examples of hlf/README.md: the chaincode passes its test, and the client reads what that test wrote."""

import re
import subprocess
import sys
from pathlib import Path

PAGE = Path(__file__).parents[2] / "hlf" / "README.md"


def test_the_readmes_examples_run_as_printed(tmp_path):
    chaincode, test, client = re.findall(r"```python\n(.*?)```", PAGE.read_text(), re.DOTALL)
    (tmp_path / "assets.py").write_text(chaincode)
    told = f"    exec({client!r}.replace('net/org1', str(network.organization('org1'))))\n"
    (tmp_path / "test_assets.py").write_text(test + told)

    command = [sys.executable, "-m", "pytest", "-q", "-s", "-p", "no:cacheprovider", "test_assets.py"]
    shown = subprocess.run(command, cwd=tmp_path, capture_output=True, text=True, check=False).stdout

    assert "1 passed" in shown, shown
    assert "b'Ada'" in shown
