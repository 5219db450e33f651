"""A registered name can replace an MSP ID, but never shadows another member's ID."""

import pytest

from fabric_fl import Participant
from fabric_fl.blobs import BlobStore
from fabric_fl.ledger import LedgerRefused


def test_a_payment_to_a_member_does_not_reach_an_organisation_that_took_its_id_as_a_name(chain, tmp_path):
    payer, other = chain.client("Org1MSP"), chain.client("Org2MSP")
    payer.init_consortium()
    payer.register("North")
    other.register("Org3MSP")
    for voter in (payer, other):
        voter.issue("first", "Org1MSP", 10)
    store = BlobStore(tmp_path / "blobs")

    with Participant("Org1MSP", payer, private=tmp_path / "private", store=store, others={}) as me:
        with pytest.raises(LedgerRefused, match="Org3MSP is not registered"):
            me.transfer("Org3MSP", 4)
        assert (me.balance("north"), me.balance("Org2MSP")) == (10, 0)
