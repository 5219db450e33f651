"""Cause one fault, and heal it."""

from __future__ import annotations

import signal
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager

from chaos.companies import Companies
from chaos.schedule import COMPANIES, Fault


@contextmanager
def caused(fault: Fault, companies: Companies) -> Iterator[None]:
    """Keep a fault in place during a `with` block."""
    affected = COMPANIES if fault.company is None else (fault.company,)
    processes = [each for each in companies.processes if each.company in affected and fault.what in ("", each.part)]
    with ExitStack() as healing:
        if fault.kind in ("kill", "power cut"):
            for process in processes:  # None may notice the end of another.
                process.send(signal.SIGKILL)
            for process in processes:
                process.hold()
                healing.callback(process.release)
        if fault.kind == "freeze":
            for process in processes:
                process.freeze()
                healing.callback(process.thaw)
        for company in affected:
            if fault.kind == "power cut":
                companies.disks[company].lose_power()
            if fault.kind == "full disk":
                companies.disks[company].fill()
                healing.callback(companies.disks[company].free)
            if fault.kind == "partition":
                companies.firewall.cut(company, fault.what)
                healing.callback(companies.firewall.heal, company, fault.what)
        yield
