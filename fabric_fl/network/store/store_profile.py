"""The profile of a store in a container: how to reach the peers as the client, and no other secret.

The organisation's own folder also has the administrator's key, the masking keys, the secret of the CA's registrar, and
perhaps credentials for buckets.
"""

from __future__ import annotations

import os
from contextlib import suppress
from pathlib import Path
from typing import Any

from fabric_fl.network.directory import Home
from fabric_fl.network.fabric.layout import FabricLayout
from fabric_fl.network.plan import NetworkPlan
from fabric_fl.network.store.served import ServedStore, served_stores
from hlf.clientfiles import write_participant_file
from hlf.mspdir import make_private
from hlf.osutil.json_files import json_object, read_json, write_json
from hlf.profile import ParticipantFile, ProfileError


def store_profile(layout: FabricLayout, store: ServedStore) -> Path:
    """Return the folder of a store's profile."""
    return layout.node(store.name) / "profile"


def blobs_folder(home: Home, store: ServedStore) -> Path:
    """Return the folder that a store serves."""
    folder = home.organisation(store.organisation.name)
    with suppress(ProfileError):  # `up` has yet to write the file, or reports what is wrong with it.
        if "://" not in (named := ParticipantFile.load(folder / "participant.json").store):
            return Path(named)
    return folder / "blobs"


def _access_settings(folder: Path) -> dict[str, Any]:
    with suppress(ProfileError):  # `up` reports what is wrong with the file.
        settings = ParticipantFile.load(folder / "participant.json")
        return {"readers": settings.readers, "upload_quota_gb": settings.upload_quota_gb}
    return {}


def write_store_profiles(plan: NetworkPlan, home: Home) -> None:
    """Write the profile of each store that this machine serves, from its organisation's."""
    for store in served_stores(plan, home):
        own, folder = home.organisation(store.organisation.name), store_profile(FabricLayout.of(home), store)
        make_private(folder)
        connection = read_json(own / "connection.json", json_object)
        for authority in connection["certificateAuthorities"].values():
            authority.pop("registrar", None)
        write_json(folder / "connection.json", connection, indent=2)
        names = (store.organisation.msp_id, plan.consortium.channel, plan.consortium.chaincode)
        write_participant_file(folder, *names, stores={}, store=str(blobs_folder(home, store)), **_access_settings(own))
        if not (folder / "msp").is_symlink():  # A copy would miss the renewals.
            (folder / "msp").symlink_to(os.path.relpath(own / "msp", folder))
