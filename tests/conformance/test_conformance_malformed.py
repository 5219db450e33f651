"""Every gRPC method answers unparsable bytes with INTERNAL and the message of gRPC for Go."""

import grpc
import pytest

UNARY = "grpc: error unmarshalling request: "
STREAM = "grpc: failed to unmarshal the received message: "


@pytest.mark.parametrize(
    ("path", "text"),
    [
        ("/gateway.Gateway/Evaluate", UNARY),
        ("/gateway.Gateway/Endorse", UNARY),
        ("/gateway.Gateway/Submit", UNARY),
        ("/gateway.Gateway/CommitStatus", UNARY),
        ("/gateway.Gateway/ChaincodeEvents", STREAM),
        ("/protos.Endorser/ProcessProposal", UNARY),
        ("/protos.Deliver/Deliver", STREAM),
        ("/protos.Deliver/DeliverFiltered", STREAM),
    ],
)
@pytest.mark.parametrize(
    "data", [b"\xff\xff", b"\x0b" * 10_000, b"\x0a\x80\x80\x80\x80\x08"], ids=["noise", "groups", "length"]
)
def test_an_unparsable_request_is_an_internal_error(network, path, text, data, fabric_version):
    if fabric_version >= (3, 1, 6):  # Its gRPC has one message for all methods.
        text = STREAM
    call = network.organisations[0].channel.stream_stream(path)(iter([data]), timeout=60)
    with pytest.raises(grpc.RpcError) as refused:
        list(call)
    assert refused.value.code() == grpc.StatusCode.INTERNAL
    assert refused.value.details().startswith(text)
