"""An ordinary PyTorch program: the image with it, its task, and its report."""

from __future__ import annotations

import json
import re
import shutil
import tempfile
from pathlib import Path

from images import ROOT, SDK, Image, Images
from waiting import wait_for

IMAGE = "fabric-fl:torch"
PAGE = (ROOT / "docs/operate/kubernetes.md").read_text()
PROGRAM = Path(__file__).with_name("train.py")
CREATE = """
import sys, fabric_fl as fl, numpy as np
weights = {"2.weight": np.zeros((2, 3), np.float32), "2.bias": np.zeros(2, np.float32)}
with fl.connect() as me:
    members = {"trainers": [me.msp_id], "validators": sys.argv[2:]}
    me.create_task(sys.argv[1], fl.weights_of(weights), rounds=2, budget=0, masking=False, **members)
"""


def torch_image(images: Images) -> Image:
    """Return the image that the manual builds on ours."""
    images.sdk()
    dockerfile = re.search(r"```dockerfile\n(.*?)```", PAGE, re.DOTALL)[1]
    with tempfile.TemporaryDirectory() as folder:
        shutil.copy(PROGRAM, folder)
        Path(folder, "Dockerfile").write_text(re.sub(r"^FROM .*", f"FROM {SDK}", dockerfile))
        return images.build(IMAGE, Path(folder, "Dockerfile"), Path(folder))


def assignments(*entries: dict) -> str:
    rule = {"creators": ["Org1MSP", "Org2MSP"], "privacy": "plain"}
    return json.dumps({"schema": 1, "assignments": [rule | entry for entry in entries]})


def await_report(file: Path, log) -> dict:
    wait_for(lambda: file.exists() or "has failed" in log(), 400, 1)
    assert "has failed" not in log(), log()
    return wait_for(lambda: json.loads(file.read_text() or "{}"))
