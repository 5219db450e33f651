"""Let a current TensorFlow share an environment with fabric-fl.

`hyperledger-fabric-protos` pins protobuf below 6, and TensorFlow 2.21 and later need at least 6. Fabric's messages work
with those versions, too. But installers obey the pin, so installing fabric-fl lowers protobuf and breaks TensorFlow.
"""

from __future__ import annotations

import re
from importlib import metadata

TENSORFLOW = "tensorflow"
"""The argument of `python -m fabric_fl.extras`. It is no extra, because an extra cannot ignore a pin."""
PINNING_PACKAGE = "hyperledger-fabric-protos"
NUMPY = "numpy<2.6"
"""TensorFlow 2.22 accepts later versions, but cannot be imported with them."""
_BUILDS = ("tensorflow", "tensorflow-cpu", "tf-nightly")


def installed_build() -> str | None:
    """Return the name of the package that provides TensorFlow here; None if there is none."""
    return next((name for name in _BUILDS if any(True for _ in metadata.distributions(name=name))), None)


def protobuf_problem() -> str:
    """Return why the installed TensorFlow cannot be imported with the installed protobuf; otherwise ""."""
    if (build := installed_build()) is None:
        return ""
    bounds = (re.match(r"protobuf\b[^;]*>= ?([\d.]+)", line) for line in metadata.requires(build) or ())
    needed, present = next((bound[1] for bound in bounds if bound), "0"), metadata.version("protobuf")
    if _numbers(present) >= _numbers(needed):
        return ""
    return (
        f"TensorFlow {metadata.version(build)} needs protobuf {needed} or newer, and this environment has {present}, "
        f"because {PINNING_PACKAGE} asks for a version below 6"
    )


def _numbers(version: str) -> list[int]:
    return [int(number) for number in re.findall(r"\d+", version)[:3]]
