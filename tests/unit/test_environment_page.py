"""docs/reference/environment.md lists every environment variable that the code reads."""

import re
from pathlib import Path

import pytest

pytestmark = pytest.mark.text

ROOT = Path(__file__).parents[2]
PAGE = (ROOT / "docs/reference/environment.md").read_text()
READ = [
    r'environ(?:\.get\(|\.setdefault\(|\[|, |\) -> )"([A-Za-z_]+)"',
    r'_(?:flag|file|variable)\(environ, "([A-Z_]+)"\)',
    r'envvar="([A-Z_]+)"',
    r'^_?[A-Z_]+ = "((?:FABRIC_FL|FL|CHAINCODE)_[A-Z_]+)"$',
    r'"((?:CORE_)?CHAINCODE_[A-Z_]+)"',
]
OURS = {"PATH", "TF_CPP_MIN_LOG_LEVEL", "FABRIC_FL_NETWORK_HOME"}
"""The system's, and what this project sets for processes of its own."""


def test_the_page_lists_what_the_code_reads():
    files = [*(ROOT / "fabric_fl").rglob("*.py"), *(ROOT / "hlf").rglob("*.py"), *(ROOT / "chaincode").rglob("*.py")]
    texts = [path.read_text() for path in files if "build" not in path.parts]
    read = {name for text in texts for pattern in READ for name in re.findall(pattern, text, re.MULTILINE)}

    assert {"FABRIC_FL_PROFILE", "FL_CONSORTIUM", "CORE_PEER_ADDRESS", "ENGINE", "grpc_proxy"} <= read
    assert {name for name in read - OURS if f"`{name}" not in PAGE} == set()
