"""Register an organisation and, where a task is named, publish its model and create it.

python coordinator_process.py ORGANISATION_FOLDER [TASK [CHANGES]]

CHANGES are fields of the task, as JSON. `first_model` is the seed of its initial weights.
"""

from __future__ import annotations

import json
import sys
from pathlib import Path

sys.path.insert(0, str(Path(__file__).parents[1] / "support"))

from organisations import task_specification

from fabric_fl.blobs import BlobStore
from fabric_fl.ledger import FLLedger
from hlf.gateway import connect
from hlf.profile import ConnectionProfile

folder = Path(sys.argv[1])
with connect(folder) as gateway:
    ledger = FLLedger.on(gateway.network("fl"))
    profile = ConnectionProfile.load(folder)
    ledger.register(profile.msp_id)
    if sys.argv[2:]:
        task, changes = sys.argv[2], json.loads(sys.argv[3]) if sys.argv[3:] else {}
        store = BlobStore(profile.participant.store)
        usual = {"id": task, "rounds": 2, "k": 3, "min_updates": 3, "patience_s": 30, "budget": 0}
        spec = task_specification(folder, store, changes.pop("first_model", 0), **usual)
        spec["scoring"] = {"rule": "leave-one-out", "cap_percent": 200}
        spec |= changes
        ledger.create_task(spec, [entry.id for entry in ledger.entries(profile.msp_id)] if spec["budget"] else ())
