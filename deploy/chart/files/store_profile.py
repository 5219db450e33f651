"""Give the store, to which other companies connect, a profile without secrets and a link to only the blobs."""

import json
import os
from pathlib import Path

from hlf.profile import ConnectionProfile

profile = ConnectionProfile.load(os.environ["FABRIC_FL_PROFILE"])
own, folder, link = profile.participant, Path("/store-profile"), Path("/state").resolve() / ".served"
if "://" in own.store or link.parent not in Path(own.store).parents:
    raise SystemExit("The part `store` serves a folder in /state. Name one as `store` in participant.json.")
Path(own.store).mkdir(parents=True, exist_ok=True)
for path, target in ((link, Path(own.store).relative_to(link.parent)), (folder / "msp", "/identity")):
    path.unlink(missing_ok=True)
    path.symlink_to(target)
connection = json.loads(profile.file.read_text())
for authority in connection.get("certificateAuthorities", {}).values():
    authority.pop("registrar", None)
for organisation in connection["organizations"].values():
    organisation.pop("adminPrivateKey", None)
(folder / "connection.json").write_text(json.dumps(connection))
settings = {"schema": 1, "msp_id": own.msp_id, "channel": own.channel, "chaincode": own.chaincode, "stores": {}}
if readers := getattr(own, "readers", ()):  # The image of an earlier release knows none.
    settings["readers"] = readers
(folder / "participant.json").write_text(json.dumps(settings | {"private": "private", "store": "/blobs"}))
