"""Publish the addresses of this machine's stores on the ledger, where the other members' jobs look them up."""

from __future__ import annotations

from collections.abc import Callable

from fabric_fl.errors import FabricFLError
from fabric_fl.ledger.older_contracts import ContractTooOldError
from fabric_fl.network.directory import Home
from fabric_fl.network.errors import NotReadyError
from fabric_fl.network.plan import NetworkPlan
from fabric_fl.network.store.served import published_url, served_stores
from fl_chaincode.governance.stores import URL
from hlf.osutil.polling import poll_until
from hlf.osutil.ports import accepts_connections
from hlf.profile import ConnectionProfile

_START_S = 60.0
_PATIENCE_S = 20.0


def wait_for_stores(plan: NetworkPlan, home: Home, startup_error: Callable[[], str]) -> None:
    """Wait until the stores that this machine serves accept connections.

    Raises:
        NotReadyError: A store does not start.
    """
    for store in served_stores(plan, home):
        local = store.placement.local

        def is_listening(host: str = local.host, port: int = local.port) -> bool:
            if dead := startup_error():
                raise NotReadyError(dead)
            return accepts_connections(host, port)

        if not poll_until(is_listening, 0.1, _START_S):
            raise NotReadyError(f"{store.name} does not listen on {local}")


def is_published(home: Home, name: str, url: str) -> bool:
    """Return whether the ledger has this address for a local member's store."""
    from fabric_fl.jobs.store_access import StoreAccess

    settings = ConnectionProfile.load(home.organisation(name)).participant
    return StoreAccess(settings).published_url(settings.msp_id) == url


def publish_addresses(plan: NetworkPlan, home: Home, notify: Callable[[str], None]) -> None:
    """Publish each local member's address unless the ledger has it. A network on one machine publishes none.

    The other members' settings may still name an earlier address, and switch only if the ledger lists it as replaced.
    So the address is also published once for each earlier one that the ledger lacks.
    """
    from fabric_fl.ledger import FLLedger
    from hlf.gateway import connect

    served = {store.organisation.name for store in served_stores(plan, home)}
    for member in plan.members if plan.here else ():
        url = published_url(plan, home, member.name)
        if url is None or not URL.fullmatch(url):
            continue
        former = [each for each in plan.former_of(f"{member.name}.blobs") if URL.fullmatch(each)]
        try:
            with connect(home.organisation(member.name)) as gateway:
                network = gateway.network(plan.consortium.channel)
                ledger = FLLedger.on(network, plan.consortium.chaincode, patience=_PATIENCE_S)
                known = next((each for each in ledger.store_addresses() if each.msp_id == member.msp_id), None)
                missing: list[str | None] = [
                    each for each in former if each != url and each not in (known.former if known else ())
                ]
                for replaced in missing or ([None] if known is None or known.url != url else []):
                    ledger.publish_store(url, replaces=replaced)
                    notify(f"The members read {member.name}'s blobs from {url}.")
        except FabricFLError as error:
            is_old = isinstance(error, ContractTooOldError)
            if former or member.name in served or not is_old:
                why = "the channel's contract is of an earlier release" if is_old else error.message
                again = home.command("network", "up")
                notify(
                    f"The others do not know yet that {member.name}'s store is at {url}: {why}. {again} tries again."
                )
