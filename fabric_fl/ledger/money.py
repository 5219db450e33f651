"""Convert between amounts of money as people write them and as the ledger stores them, in a currency's minor unit."""

from __future__ import annotations

import re

from fabric_fl.errors import FabricFLError

_EXCEPTIONS = {
    0: "BIF CLP DJF GNF ISK JPY KMF KRW PYG RWF UGX UYI VND VUV XAF XOF XPF "
    "XAG XAU XBA XBB XBC XBD XDR XPD XPT XSU XTS XUA XXX",  # Metals and units of account have no minor unit.
    3: "BHD IQD JOD KWD LYD OMR TND",
    4: "CLF UYW",
}
"""The currencies of ISO 4217 that do not have two decimals."""
_DECIMALS = {code: places for places, codes in _EXCEPTIONS.items() for code in codes.split()}


def decimals_of(currency: str) -> int:
    """Return the number of decimals of a currency: 2 for EUR, 0 for JPY, 3 for KWD."""
    return _DECIMALS.get(currency, 2)


def in_major_units(minor: int, currency: str) -> str:
    """Return a stored amount with its currency's decimals: "10.00" for 1000 cents."""
    places = decimals_of(currency)
    whole, rest = divmod(minor, 10**places)
    return f"{whole}.{rest:0{places}}" if places else str(whole)


def money(minor: int, currency: str) -> str:
    """Return a stored amount as people read it: "10.00 EUR" for 1000 cents."""
    return f"{in_major_units(minor, currency)} {currency}"


def to_minor_units(text: str, currency: str) -> int:
    """Parse a typed amount of money into the currency's smallest unit, such as 1050 cents for "10.5" euros.

    Raises:
        FabricFLError: The text is not a positive amount, or has more decimals than the currency.
    """
    places = decimals_of(currency)
    match = re.fullmatch(r"([0-9]{1,11})(?:\.([0-9]+))?", text)
    fraction = (match[2] or "") if match else ""
    if match is None or len(fraction) > places or not int(match[1] + fraction):
        how = f"a point and at most {places} decimals" if places else "no decimals"
        raise FabricFLError(
            f"{text} is not a price in {currency}",
            code="FL-MARKET-MONEY",
            remedy=f"Write an amount above zero with {how}, such as {in_major_units(1250 * 10**places, currency)}.",
        )
    return int(match[1] + fraction.ljust(places, "0"))
