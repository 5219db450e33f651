"""The methods of Fabric's chaincode stub that this shim does not support. Each raises `NotSupportedError`.

They fail instead of returning nothing, because chaincode would otherwise decide on missing data.
"""

from collections.abc import Callable
from typing import NoReturn

from hlf.chaincode.errors import NotSupportedError


def _unsupported(what: str, instead: str = "") -> Callable[..., NoReturn]:
    """Return a method that raises `NotSupportedError`, naming the missing Fabric feature and any alternative."""

    def method(_self: object, *_args: object, **_kwargs: object) -> NoReturn:
        raise NotSupportedError(f"{what} not supported by this chaincode adapter{instead and f'; {instead}'}")

    return method


class Unsupported:
    """A base class of `Stub` with the Fabric stub methods that this shim lacks. Each raises `NotSupportedError`."""

    get_private_data = _unsupported("private data collections are")
    get_multiple_private_data = _unsupported("private data collections are")
    get_private_data_hash = _unsupported("private data collections are")
    get_private_data_by_range = _unsupported("private data collections are")
    get_private_data_by_partial_composite_key = _unsupported("private data collections are")
    get_private_data_query_result = _unsupported("private data collections are")
    put_private_data = _unsupported("private data collections are")
    del_private_data = _unsupported("private data collections are")
    purge_private_data = _unsupported("private data collections are")
    get_private_data_validation_parameter = _unsupported("private data collections are")
    set_private_data_validation_parameter = _unsupported("private data collections are")
    get_state_validation_parameter = _unsupported("endorsement policies of single keys are")
    set_state_validation_parameter = _unsupported("endorsement policies of single keys are")
    get_all_states_composite_key_with_pagination = _unsupported(
        "pages of all composite keys are", "use get_state_by_partial_composite_key_with_pagination for each object type"
    )
    get_binding = _unsupported("a proposal's binding is")
    get_decorations = _unsupported("a proposal's decorations are")
    get_signed_proposal = _unsupported("the signed proposal is", "use stub.creator, stub.transient and stub.timestamp")
    start_write_batch = _unsupported(
        "start_write_batch is", "writes are always sent together, when the rule has returned"
    )
    finish_write_batch = _unsupported("finish_write_batch is", "writes are sent when the rule has returned")
    # What Fabric's own shim calls by another name
    get_args = _unsupported("get_args is", "use stub.args")
    get_args_slice = _unsupported("get_args_slice is", "use b''.join(stub.args)")
    get_string_args = _unsupported("get_string_args is", "use stub.parameters")
    get_function_and_parameters = _unsupported("get_function_and_parameters is", "use stub.parameters")
    get_tx_id = _unsupported("get_tx_id is", "use stub.tx_id")
    get_channel_id = _unsupported("get_channel_id is", "use stub.channel_id")
    get_creator = _unsupported("get_creator is", "use stub.creator or stub.client_identity")
    get_transient = _unsupported("get_transient is", "use stub.transient")
    get_tx_timestamp = _unsupported("get_tx_timestamp is", "use stub.timestamp")
    get_multiple_states = _unsupported("get_multiple_states is", "use stub.get_states")
