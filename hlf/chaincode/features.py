"""Optional peer features, announced in the READY message: batched writes and reads of several keys."""

from dataclasses import dataclass

from fabric_protos.peer import chaincode_pb2
from google.protobuf.message import DecodeError

DEFAULT_BATCH_SIZE = 100  # records per batch, if a peer offers batches without a size
QUERY_ONLY_DECORATION = "asks"  # marks a call as a query; only hlf.devnet, the stand-in for a Fabric network, sets it


@dataclass(frozen=True, slots=True)
class PeerFeatures:
    """The batch sizes for writes and reads that a peer announces to a chaincode in its READY message.

    Fabric 2.5 supports no batching, and Fabric 3.1 supports both kinds.

    Attributes:
        write_batch: Maximum number of writes in one WRITE_BATCH_STATE request; 0 if the peer does not support it.
        get_multiple: Maximum number of keys in one GET_STATE_MULTIPLE request; 0 if the peer does not support it.
    """

    write_batch: int = 0
    get_multiple: int = 0

    @classmethod
    def parse(cls, ready_payload: bytes) -> "PeerFeatures":
        """Read the batch sizes that a peer supports from the payload of its READY message.

        A malformed payload disables batching, because single requests always work.
        """
        try:
            offer = chaincode_pb2.ChaincodeAdditionalParams.FromString(ready_payload)
        except DecodeError:
            return cls()
        return cls(
            write_batch=(offer.max_size_write_batch or DEFAULT_BATCH_SIZE) if offer.use_write_batch else 0,
            get_multiple=(offer.max_size_get_multiple_keys or DEFAULT_BATCH_SIZE) if offer.use_get_multiple_keys else 0,
        )
