"""The command `fl-chaincode`: serve the contract to an organisation's peers."""

import argparse
import logging
import os
import sys
from collections.abc import Mapping, Sequence

from fl_chaincode import release
from fl_chaincode.args import MSP_ID
from fl_chaincode.server import FLChaincode
from hlf.chaincode import ConfigError, ServerConfig, serve

CONSORTIUM = "FL_CONSORTIUM"
_STARTED_BY_UP = "FABRIC_FL_NETWORK_HOME"  # This variable marks a process that `fabric-fl network up` has started.
HELP = """\
Serve the chaincode fl to an organisation's peers, until SIGTERM.

Everything is set in the environment:
  CHAINCODE_ID              the package id that the peers installed, label:hash
  CHAINCODE_SERVER_ADDRESS  host:port to listen on, as 0.0.0.0:9999
  FL_CONSORTIUM             the MSP ids of the organisations that decide together, separated by commas;
                            the same at every organisation
  CHAINCODE_TLS_DISABLED    true or false; without it TLS is on as soon as a key is set
  CHAINCODE_TLS_KEY         file with this server's private key
  CHAINCODE_TLS_CERT        file with its certificate
  CHAINCODE_CLIENT_CA_CERT  file with the authorities whose clients may connect; without it any client may
"""


def read_consortium(environ: Mapping[str, str]) -> tuple[str, ...]:
    """Return the MSP IDs of the consortium's organisations, from FL_CONSORTIUM; raise `ConfigError` if invalid."""
    names = [name.strip() for name in environ.get(CONSORTIUM, "").split(",")]
    if names == [""]:
        raise ConfigError(f"{CONSORTIUM} is not set: the MSP ids of all organisations, as Org1MSP,Org2MSP,Org3MSP")
    for name in names:
        if not MSP_ID.fullmatch(name):
            raise ConfigError(f"{CONSORTIUM} lists {name!r}, which is not an MSP id")
        if names.count(name) > 1:
            raise ConfigError(f"{CONSORTIUM} lists {name} twice")
    return tuple(names)


def check_rules(package_id: str, environ: Mapping[str, str]) -> None:
    """Check that the installed contract code (the rules) is the release and digest that the package ID names, if any.

    Raises:
        ConfigError: The members have approved other rules under this ID.
    """
    label = package_id.partition(":")[0]
    named, installed = release.version_in(package_id), release.version_of(release.rules_digest())
    # `fabric-fl network up` of releases up to 0.3.0 labels all code 1.0, so that label cannot be for this release.
    if named == "1.0" and _STARTED_BY_UP in environ:
        raise ConfigError(
            f"{label} was approved for the rules of an earlier release, and {release.RELEASE} is installed now; "
            "`fabric-fl network upgrade` approves the new rules"
        )
    if release.VERSION.fullmatch(named) and named != installed:
        raise ConfigError(
            f"CHAINCODE_ID names the rules {named}, but these are {installed}; run the approved release, or upgrade "
            "the contract first"
        )


def main(arguments: Sequence[str] | None = None) -> int:
    """Serve peers' calls until the process is stopped; return the exit status, 1 for a missing or wrong setting."""
    parser = argparse.ArgumentParser(
        prog="fl-chaincode", description=HELP, formatter_class=argparse.RawDescriptionHelpFormatter
    )
    parser.parse_args(arguments)
    logging.basicConfig(level=logging.INFO, stream=sys.stderr, format="%(asctime)s %(levelname)s %(name)s: %(message)s")
    try:
        contract, config = FLChaincode(read_consortium(os.environ)), ServerConfig.from_env(os.environ)
        check_rules(config.chaincode_id, os.environ)
        serve(contract, config)
    except ConfigError as error:
        print(f"fl-chaincode: {error}", file=sys.stderr)  # noqa: T201 - for the operator, not for the log
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
