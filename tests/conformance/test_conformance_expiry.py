"""An expired certificate is rejected by endorser, gateway, orderer and deliver service, but not for a commit status."""

import grpc
import pytest
from fabric_network import CHANNEL
from fabric_protos.common import common_pb2
from raw import Invocation, broadcast, deliver

from hlf import protoutil
from hlf.gateway import EndorseError, EvaluateError, Gateway
from hlf.identity import SigningIdentity


@pytest.fixture(scope="session")
def expired(network):
    """A client whose certificate has ended: `expired/msp` in the first organisation's folder."""
    own = network.organisations[0]
    folder = own.folder / "expired" / "msp"
    if not folder.is_dir():
        pytest.skip("the network's directory holds no org1/expired/msp: expiry was not tried")
    return SigningIdentity.from_msp_dir(folder, own.msp_id)


def test_the_endorser_rejects_an_expired_certificate(network, expired, key):
    with pytest.raises(grpc.RpcError, match="expired") as caught:
        Invocation(network, "Put", key, "v", identity=expired).process(network.organisations[0])
    assert caught.value.code() is grpc.StatusCode.UNKNOWN


def test_the_gateway_does_not_endorse_for_an_expired_certificate_nor_evaluate_since_fabric_3(
    network, expired, key, fabric_version
):
    contract = Gateway(network.organisations[0].channel, expired).network(CHANNEL).contract("kv")
    with pytest.raises(EndorseError, match="expired"):
        contract.submit("Put", key, "v")
    # Before, a gateway asked its own peer past the check; the contract itself then answers.
    with pytest.raises(EvaluateError, match="expired" if fabric_version >= (3, 0) else "there is no"):
        contract.evaluate("Get", key)


def test_the_orderer_rejects_an_expired_certificate(network, expired):
    envelope = protoutil.create_signed_envelope(common_pb2.ENDORSER_TRANSACTION, CHANNEL, expired, b"x")
    answer = broadcast(network, envelope)
    assert common_pb2.Status.Name(answer.status) == "BAD_REQUEST"
    assert "expired" in answer.info


@pytest.mark.parametrize("source", ["peer", "orderer"])
def test_deliver_rejects_an_expired_certificate(network, expired, source):
    newest = protoutil.seek_newest()
    request = protoutil.seek_envelope(CHANNEL, expired, newest, newest)
    method = network.organisations[0].deliver_stub.Deliver if source == "peer" else network.orderer_stub.Deliver
    assert deliver(method, request) == [("status", "FORBIDDEN")]


def test_commit_status_accepts_an_expired_certificate(network, contract, expired, key):
    """Whoever has sent a transaction in time may ask for its status later, which lets nobody else in."""
    submitted = contract.submit_async("Put", key, "v")
    late = Gateway(network.organisations[0].channel, expired).network(CHANNEL)
    assert late.commit(submitted.transaction_id).status(timeout=60) == submitted.status()
