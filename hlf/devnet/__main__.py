"""``python -m hlf.devnet``: run a development Fabric network in the foreground, until SIGTERM or Ctrl-C."""

from __future__ import annotations

import argparse
import asyncio
import json
import logging
import os
import signal
import sys
from pathlib import Path
from typing import Any

from hlf.devnet.chaincode import ChaincodeServer
from hlf.devnet.config import ChaincodeConfig, DevnetConfig, InvalidConfig, resolve_server
from hlf.devnet.node import Devnet, PortTaken
from hlf.devnet.storage import Storage
from hlf.ledger.kvledger import KVLedger, LedgerCorrupt, LedgerInUse
from hlf.osutil.atomic_write import write_atomically


def main(arguments: list[str] | None = None) -> int:
    """Run a development Fabric network from command-line arguments until it is stopped, and return the exit status.

    With `--rebuild-dbs`, the ledger's state is rebuilt from its blocks instead, and no network is started.
    """
    options = _build_argument_parser().parse_args(arguments)
    logging.basicConfig(
        stream=sys.stderr, level=options.log_level, format="%(asctime)s %(levelname)s %(name)s: %(message)s"
    )
    logging.getLogger("grpc._cython.cygrpc").addFilter(_is_relevant_record)
    try:
        config = _config_from_options(options)
        if options.rebuild_dbs:
            return _rebuild_ledger_state(config)
        asyncio.run(_run_devnet_until_signal(config, options.ready_file))
    except (InvalidConfig, PortTaken, LedgerInUse, LedgerCorrupt) as error:
        print(f"devnet: {error}", file=sys.stderr)  # noqa: T201 -- a command
        return 1
    return 0


def _is_relevant_record(record: logging.LogRecord) -> bool:
    """Return whether to keep a log record: False for gRPC's messages about disconnected clients or invalid data."""
    return not record.getMessage().startswith(("ExecuteBatchError raised in core", "Invalid encoding on"))


async def _run_devnet_until_signal(config: DevnetConfig, ready_file: Path | None) -> None:
    stopped = asyncio.Event()
    loop = asyncio.get_running_loop()
    for number in (signal.SIGTERM, signal.SIGINT):
        loop.add_signal_handler(number, stopped.set)
    async with Devnet(config) as devnet:
        _announce_ready(devnet, ready_file)
        await stopped.wait()


def _rebuild_ledger_state(config: DevnetConfig) -> int:
    """Rebuild a ledger's world state and indexes from its blocks, and print whether the state's hash changed."""
    folder = Storage(config.state).ledger if config.state is not None and config.state.is_dir() else None
    if folder is None or not folder.is_dir():
        raise InvalidConfig(f"there is no ledger in {config.state or 'memory'} to be rebuilt")
    ledger = KVLedger.open(folder, config.channel)
    try:
        before = ledger.state_hash()
        ledger.verify_chain()
        ledger.rebuild_state()
        after = ledger.state_hash()
        result = {"height": ledger.height, "state_hash": after.hex(), "unchanged": before == after}
    finally:
        ledger.close()
    print(json.dumps(result))  # noqa: T201 -- what the command is asked for
    return 0


def _announce_ready(devnet: Devnet, ready_file: Path | None) -> None:
    """Write one JSON line with devnet's process ID and addresses to `ready_file`, or else to standard output."""
    ready: dict[str, Any] = {
        "ready": True,
        "pid": os.getpid(),
        "channel": devnet.config.channel,
        "orderer": devnet.orderer_address,
        "control": devnet.control_port or None,
        "organisations": [
            {
                "name": each.name,
                "msp_id": each.msp_id,
                "peer": each.peer,
                "ca": f"https://{each.ca}",
                "directory": str(each.directory),
            }
            for each in devnet.endpoints
        ],
    }
    line = json.dumps(ready)
    if ready_file is None:
        print(line, flush=True)  # noqa: T201 -- what the command is asked for
    else:
        write_atomically(ready_file, line + "\n")


def _build_argument_parser() -> argparse.ArgumentParser:
    """Return the parser for the command-line options of `python -m hlf.devnet`."""
    parser = argparse.ArgumentParser(prog="python -m hlf.devnet", description=__doc__)
    parser.add_argument("config", nargs="?", type=Path, help="configuration file; instead of the flags below")
    parser.add_argument("--home", type=Path, help="folder of the client files, and of keys and ledger")
    parser.add_argument("--orgs", type=int, default=2, help="how many organisations (default: 2)")
    parser.add_argument(
        "--chaincode",
        action="append",
        default=[],
        metavar="NAME@ORG=ADDRESS",
        help="a chaincode process of an organisation, such as fl@org1=127.0.0.1:7052; may be repeated",
    )
    parser.add_argument("--endorsement", default="majority", help="majority, all, any or a policy in Fabric's language")
    parser.add_argument("--once", action="store_true", help="run a chaincode once for all endorsers")
    parser.add_argument("--memory", action="store_true", help="keep nothing")
    parser.add_argument(
        "--rebuild-dbs",
        action="store_true",
        help="start nothing: rebuild state, history and index from the blocks, and print the state's hash",
    )
    parser.add_argument("--control-port", type=int, help="loopback port of the control interface for faults")
    parser.add_argument("--ready-file", type=Path, help="where to write the line that says it is ready")
    parser.add_argument("--log-level", default="WARNING", choices=["DEBUG", "INFO", "WARNING", "ERROR"])
    return parser


def _config_from_options(options: argparse.Namespace) -> DevnetConfig:
    """Return devnet's configuration from the file on the command line, or else from the other options."""
    if options.config is not None:
        try:
            return DevnetConfig.from_json(options.config.read_text())
        except OSError as error:
            raise InvalidConfig(f"{options.config}: {error.strerror}") from error
    if options.home is None:
        raise InvalidConfig("a configuration file or --home is needed")
    return DevnetConfig.default(
        options.home,
        options.orgs,
        memory=options.memory,
        chaincodes=_parse_chaincode_options(options.chaincode),
        endorsement=options.endorsement,
        execution="once" if options.once else "organisation",
        control_port=options.control_port,
    )


def _parse_chaincode_options(texts: list[str]) -> tuple[ChaincodeConfig, ...]:
    servers: dict[str, dict[str, ChaincodeServer]] = {}
    for text in texts:
        name, _, rest = text.partition("@")
        organization, _, address = rest.partition("=")
        if not (name and organization.startswith("org") and organization[3:].isdecimal() and address):
            raise InvalidConfig(f"--chaincode {text}: NAME@ORG=ADDRESS is needed, such as fl@org1=127.0.0.1:7052")
        servers.setdefault(name, {})[f"Org{organization[3:]}MSP"] = resolve_server(ChaincodeServer(address))
    return tuple(ChaincodeConfig(name, addresses) for name, addresses in servers.items())


if __name__ == "__main__":
    sys.exit(main())
