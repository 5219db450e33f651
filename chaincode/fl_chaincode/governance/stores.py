"""Store addresses: each organisation publishes the URL from which the others read its blobs.

Blobs are the files of models and updates. A reader whose local settings still name one of a store's `former` addresses
uses the published one instead.
"""

import re
from dataclasses import dataclass

from fl_chaincode import args
from fl_chaincode.args import Fields
from fl_chaincode.caller import Caller
from fl_chaincode.records import StoreAddress
from fl_chaincode.state import Reader, Writer

MAX_FORMER = 16
URL = re.compile(r"[a-z][a-z0-9]{0,15}://[A-Za-z0-9._~:/%+=-]{1,400}")
_url = args.matching(URL, "a URL without a password or a query, such as https://node.org1.example:7053", "https://x")


@dataclass(frozen=True)
class AddressChange:
    """The argument of stores:Publish: ``{"url","replaces"?}``.

    `replaces` is an earlier address to add to `former`, such as one that was only in the others' local settings.
    """

    url: str
    replaces: str | None


def address_change(what: str, text: str) -> AddressChange:
    """Decode the JSON argument with which an organisation publishes its store's address."""
    with Fields.of(what, text) as fields:
        return AddressChange(fields.take("url", _url), fields.take("replaces", _url) if "replaces" in fields else None)


def publish(state: Writer, caller: Caller, change: AddressChange) -> StoreAddress:
    """Set the address of the caller's blob store. It needs no registration, because the channel admits the caller."""
    stored = state.get(StoreAddress, caller.msp_id)
    earlier = (*stored.former, stored.url, change.replaces) if stored else (change.replaces,)
    former = tuple(url for url in dict.fromkeys(earlier) if url is not None and url != change.url)
    # Keep at most MAX_FORMER: the newest ones, and the oldest, which local settings are the most likely to name.
    address = StoreAddress(caller.msp_id, change.url, former[:1] + former[1:][1 - MAX_FORMER :])
    if address != stored:
        state.put(address)
    return address


def list_all(state: Reader) -> list[StoreAddress]:
    """Return the published addresses of all blob stores, in the order of their owners' MSP IDs."""
    return list(state.scan(StoreAddress))
