"""The identity of the installed contract code (the rules): its release and the digest of its source.

Both go into the version of the chaincode's definition, such as ``0.6.0+15550f94…``, so Fabric counts only approvals
of the same code.
"""

import hashlib
import importlib.util
import re
from pathlib import Path

RELEASE = "0.11.0"
"""The release of fabric-fl in which the rules last changed. `network up` upgrades only to a later one."""
VERSION = re.compile(r"(?P<release>[0-9]+(\.[0-9]+)*)\+(?P<digest>[0-9a-f]{32})")
_PACKAGES = ("fl_chaincode", "hlf.chaincode")


def source_files() -> dict[str, Path]:
    """Return the source files of the contract and of the library that serves it, by "package/path"."""
    files: dict[str, Path] = {}
    for package in _PACKAGES:
        spec = importlib.util.find_spec(package)
        assert spec is not None
        assert spec.origin is not None
        root = Path(spec.origin).parent
        files |= {f"{package}/{path.relative_to(root).as_posix()}": path for path in sorted(root.rglob("*.py"))}
    return files


def rules_digest() -> str:
    """Return the SHA-256 of the source files, in hex."""
    digest = hashlib.sha256()
    for name, path in source_files().items():
        content = path.read_bytes()
        digest.update(f"{name} {len(content)}\n".encode() + content)
    return digest.hexdigest()


def version_of(digest: str) -> str:
    """Return the version of the chaincode's definition for rules of this release that have this digest."""
    return f"{RELEASE}+{digest[:32]}"


def version_in(package_id: str) -> str:
    """Return the version in a chaincode package's label or ID, such as ``fl_0.6.0+15550f94…:8a1c…``."""
    return package_id.partition(":")[0].rpartition("_")[2]
