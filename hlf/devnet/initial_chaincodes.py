"""Commit the definitions of the chaincodes in devnet's configuration when devnet starts.

The definitions are committed as ordinary ``_lifecycle`` transactions in the chain.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, replace

from fabric_protos.peer import policy_pb2

from hlf import policydsl
from hlf.chaincode import Chaincode
from hlf.channel.lifecycle_tx import (
    ENDORSEMENT_POLICY,
    ChaincodeDefinition,
    definition_transaction,
    policy_reference,
)
from hlf.devnet.chaincode import ChaincodeServer
from hlf.devnet.chaincode_names import naming_problem
from hlf.devnet.channel import Channel
from hlf.devnet.config import ChaincodeConfig, DevnetConfig, InvalidConfig
from hlf.devnet.definitions import Definitions
from hlf.devnet.identity import Organization
from hlf.devnet.inprocess_chaincode import import_factory
from hlf.protoutil import Signer, new_block, sign_block


@dataclass(frozen=True)
class ConfiguredChaincode:
    """A chaincode that devnet's configuration defines.

    Attributes:
        definition: The definition that devnet commits when the channel starts.
        servers: Its processes, by MSP id; organisations that are missing do not run it.
    """

    definition: ChaincodeDefinition
    servers: Mapping[str, ChaincodeServer]


def configured_chaincodes(config: DevnetConfig) -> dict[str, ConfiguredChaincode]:
    """Return each chaincode in devnet's configuration file by name, with its lifecycle definition and its servers.

    The servers are the processes that run the chaincode for each organisation, by MSP ID.

    Raises:
        InvalidConfig: An endorsement policy cannot be parsed.
    """
    msp_ids = [each.msp_id for each in config.organizations]
    return {
        each.name: ConfiguredChaincode(
            _definition_from_config(each, each.endorsement or config.endorsement, msp_ids), each.servers
        )
        for each in config.chaincodes
    }


def import_factories(configured: Mapping[str, ConfiguredChaincode]) -> dict[str, Callable[[Sequence[str]], Chaincode]]:
    """Import the factories of the in-process chaincodes, and return them by ``module:name``.

    Raises:
        InvalidConfig: A factory cannot be imported.
    """
    makers = {}
    for name, chaincode in configured.items():
        for path in {server.inside: None for server in chaincode.servers.values() if server.inside is not None}:
            try:
                makers[path] = import_factory(path)
            except ImportError as error:
                raise InvalidConfig(
                    f"chaincodes: {name} is to be executed by devnet, and {path} cannot be imported: {error}: install "
                    "its package where devnet runs, or give the host:port of a process"
                ) from error
    return makers


def _definition_from_config(
    chaincode: ChaincodeConfig, endorsement: str, msp_ids: Sequence[str]
) -> ChaincodeDefinition:
    return ChaincodeDefinition(
        name=chaincode.name,
        version=chaincode.version,
        sequence=chaincode.sequence,
        validation_parameter=_validation_parameter(endorsement, msp_ids),
        init_required=chaincode.init_required,
    )


def _validation_parameter(endorsement: str, msp_ids: Sequence[str]) -> bytes:
    """Encode an endorsement policy (`majority`, `all`, `any` or a signature policy) as an `ApplicationPolicy`."""
    if endorsement == "majority":
        return policy_reference(ENDORSEMENT_POLICY)
    peers = ", ".join(f"'{each}.peer'" for each in msp_ids)
    rule = {"all": f"AND({peers})", "any": f"OR({peers})"}.get(endorsement, endorsement)
    try:
        policy = policydsl.parse(rule)
    except ValueError as error:
        raise InvalidConfig(f"endorsement: {error}") from error
    parameter: bytes = policy_pb2.ApplicationPolicy(signature_policy=policy).SerializeToString()
    return parameter


async def commit_definitions(
    channel: Channel,
    configured: Mapping[str, ConfiguredChaincode],
    orderer: Signer,
    members: Sequence[Organization],
) -> None:
    """Commit the definitions of the configured chaincodes that the channel does not have yet.

    No approvals are collected: devnet holds the keys of every organisation's administrator and peer, and signs the
    configured definitions with these keys.

    Raises:
        InvalidConfig: The ledger has a conflicting definition of a configured chaincode.
    """
    for batch in missing_definitions(configured, channel.definitions):
        await _commit_definition_block(channel, batch, orderer, members)


def missing_definitions(
    configured: Mapping[str, ConfiguredChaincode], definitions: Definitions
) -> list[list[ChaincodeDefinition]]:
    """Return the chaincode definitions in devnet's configuration that are not yet committed, as one list per block.

    New chaincodes share one block. An upgrade reads the previous definition, so each needs a separate block.

    Raises:
        InvalidConfig: A different definition is committed with the same name and sequence number, or a new chaincode
            has an invalid name or version, or a sequence number other than 1.
    """
    missing, later = [], []
    for name, chaincode in configured.items():
        wanted, committed = chaincode.definition, definitions.current(name)
        if committed is None:
            missing.append(wanted)
        elif committed.sequence < wanted.sequence:
            # Fabric lets a sequence number rise only by one, so each number in between is committed too.
            later += [replace(wanted, sequence=each) for each in range(committed.sequence + 1, wanted.sequence + 1)]
        elif committed.sequence == wanted.sequence and committed != wanted:
            raise InvalidConfig(
                f"chaincodes: {name} is defined on the channel as version {committed.version}, sequence "
                f"{committed.sequence}, with another version or endorsement policy than configured: give the new one "
                "the next sequence, approve and commit it with the peer command, or start with another state folder"
            )
    for definition in missing:
        if problem := naming_problem(definition.name, definition.version):
            raise InvalidConfig(f"chaincodes: {problem}")
        if definition.sequence != 1:
            raise InvalidConfig(f"chaincodes: the first definition of {definition.name} has sequence 1")
    return [batch for batch in (missing, *([each] for each in later)) if batch]


async def _commit_definition_block(
    channel: Channel, definitions: Sequence[ChaincodeDefinition], orderer: Signer, members: Sequence[Organization]
) -> None:
    with channel.ledger.snapshot() as snapshot:
        envelopes = [
            definition_transaction(channel.id, each, members[0].admin, [member.node for member in members], snapshot)
            for each in definitions
        ]
    block = new_block(channel.ledger.height, channel.ledger.tip_hash, envelopes)
    sign_block(block, orderer, last_config=channel.ledger.last_config())
    committed_block = await channel.committer.commit(block)
    refused = [status for status in committed_block.statuses if status.code != 0]
    if refused:
        raise InvalidConfig(f"chaincodes: the definitions were refused with code {refused[0].code}")
