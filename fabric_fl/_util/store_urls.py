"""The forms of blob stores' URLs, which jobs and the network's commands share."""

from __future__ import annotations

import re
from collections.abc import Collection
from urllib.parse import urlsplit

GUEST_URL = re.compile(r"(?P<store>https://.+)/(?P<operator>[^/]+)/guests/(?P<guest>[^/]+)")
"""The address of a guest's share of its operator's store, with the MSP IDs of both."""


def guest_url(store: str, operator: str, guest: str) -> str:
    """Return the address of a guest's share of the store at the URL `store`, given both MSP IDs."""
    return f"{store.rstrip('/')}/{operator}/guests/{guest}"


def moved(configured: str, url: str, former: Collection[str]) -> str:
    """Return `url` if a setting names one of a store's former addresses, and otherwise the setting.

    A password in the setting is kept only for HTTPS on the same host.
    """
    scheme, _, rest = configured.partition("://")
    credentials, at, place = rest.rpartition("@")
    if f"{scheme}://{place}".rstrip("/") not in [each.rstrip("/") for each in former]:
        return configured
    is_same_server = url.startswith("https://") and urlsplit(url).hostname == urlsplit(configured).hostname
    return url.replace("://", f"://{credentials}{at}", 1) if is_same_server else url
