"""Drop the packets between companies, with nftables. A company's processes have its group ID, and its own ports."""

from __future__ import annotations

import subprocess

from chaos.schedule import COMPANIES

_LAST_DIGITS = {"orderer": 0, "peer": 1, "contract": 2, "store": 3, "ca": 4}


def group_of(company: int) -> int:
    return 5000 + company


def port_of(company: int, part: str) -> int:
    return 7050 + 100 * company + _LAST_DIGITS[part]


def rules_of(company: int, way: str) -> list[str]:
    """Return the rules that drop a company's connections to the others ("out"), theirs to it ("in"), or "both"."""
    others = [other for other in COMPANIES if other != company]
    outgoing = [(company, other) for other in others if way != "in"]
    incoming = [(other, company) for other in others if way != "out"]
    return [
        f"meta skgid {group_of(source)} tcp dport {port_of(target, part)} drop"
        for source, target in (*outgoing, *incoming)
        for part in ("orderer", "peer", "store")
    ]


class Firewall:
    """The partitions of this network namespace, which may overlap."""

    def __init__(self) -> None:
        self._partitions: list[tuple[int, str]] = []

    def cut(self, company: int, way: str) -> None:
        self._partitions.append((company, way))
        self._apply()

    def heal(self, company: int, way: str) -> None:
        self._partitions.remove((company, way))
        self._apply()

    def _apply(self) -> None:
        lines = [
            "add table inet chaos",
            "add chain inet chaos output { type filter hook output priority 0; }",
            "flush chain inet chaos output",
            *(f"add rule inet chaos output {rule}" for each in self._partitions for rule in rules_of(*each)),
        ]
        subprocess.run(["nft", "--file", "-"], input="\n".join(lines), text=True, check=True)
