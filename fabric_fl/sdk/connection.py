"""Connect to the peer, the contract and the blob stores that an organisation's profile names."""

from __future__ import annotations

import contextlib
import logging
from functools import partial
from typing import Any

from fabric_fl.disclosure.records.rules import OwnRules
from fabric_fl.jobs.privacy_budget import SpentFile
from fabric_fl.jobs.stores import NamedStores, own_store
from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.creators import SignedCall, signed_call
from fabric_fl.ledger.mirror import Mirror
from fabric_fl.ledger.mirror.cached_ledger import ListsFromCopy, SharedCopy, followed_ledger
from fabric_fl.notices import warn
from fl_chaincode.caller import Caller
from hlf.gateway import connect as connect_gateway
from hlf.gateway.membership import is_dismissed
from hlf.gateway.peer import query_own_peers
from hlf.gateway.pinned_roots import PINNED_BLOCK, PinnedRoots, missing_pinned_block
from hlf.gateway.roots import ChannelRoots
from hlf.profile import ConnectionProfile

logger = logging.getLogger(__name__)


def open_organisation(
    profile: ConnectionProfile, resources: contextlib.ExitStack, copy: SharedCopy | None = None
) -> dict[str, Any]:
    """Connect to an organisation's peer and blob stores, and return the keyword arguments for `Participant`.

    The gateway connection is added to `resources`, which closes it. `follow` gives a ledger client that reads from a
    local copy, `keep` says how long blobs are retained, `rules` are the organisation's conditions for analyses, and
    `spent` is its file of spent privacy budgets. `copy` is the local copy, if other organisations use it too.
    """
    settings = profile.participant
    gateway = resources.enter_context(connect_gateway(profile))
    query = partial(query_own_peers, profile, "qscc")
    # An organisation without a peer does not trust the one that it asks. It derives the channel's root certificates
    # from the configuration block that it saved when it joined.
    pinned = profile.folder / PINNED_BLOCK
    if (warning := missing_pinned_block(profile)) is not None:
        warn(logger, "FL-WARN-UNVERIFIED-READS", "%s. %s", *warning)
    roots = PinnedRoots(pinned.read_bytes(), query) if pinned.exists() else ChannelRoots(profile, settings.channel)
    network, caller = gateway.network(settings.channel), Caller.from_creator(profile.identity.serialize())

    def signed(transaction: str) -> SignedCall:
        return signed_call(query, settings.channel, transaction, roots.require)

    copy, mirror = copy or SharedCopy(is_for_all=False), Mirror.of(profile.folder)
    lists = partial(ListsFromCopy, network, caller, copy)
    return {
        "msp_id": settings.msp_id,
        "ledger": FLLedger.on(network, settings.chaincode, signed=signed, through=lists),
        "follow": partial(followed_ledger, network, settings.chaincode, caller, mirror, signed, copy),
        "private": settings.private,
        "store": own_store(settings),
        "others": NamedStores(settings),
        "keep": "horizon" if settings.keep == "horizon" else "all",
        "is_dismissed": partial(is_dismissed, profile, settings.channel),
        "rules": OwnRules(settings.least, settings.alone, settings.copies),
        "spent": SpentFile.of(profile),
    }
