"""Stand in for `pip install` of a release with another contract."""

import shutil
from pathlib import Path

import fl_chaincode
from fl_chaincode import release

_INSTALLED = release.source_files()


def install_other_rules(monkeypatch, folder, number="9.0.0", remark="other rules"):
    """Make this process see another release's contract."""
    copy = folder / f"{number}-{remark}".replace(" ", "-") / "fl_chaincode"
    shutil.copytree(
        Path(fl_chaincode.__file__).parent, copy, ignore=shutil.ignore_patterns("__pycache__"), dirs_exist_ok=True
    )
    text = _INSTALLED["fl_chaincode/release.py"].read_text().splitlines()
    changed = [f'RELEASE = "{number}"  # {remark}' if line.startswith("RELEASE = ") else line for line in text]
    (copy / "release.py").write_text("\n".join(changed))
    monkeypatch.setattr(release, "RELEASE", number)
    monkeypatch.setattr(release, "source_files", lambda: _INSTALLED | {"fl_chaincode/release.py": copy / "release.py"})
