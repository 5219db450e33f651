"""Where modules are now whose earlier paths a released program may import.

A program written against an earlier version goes on running. A line for a package holds for all that is in it.
"""

from __future__ import annotations

MOVED = {
    "fabric_fl.addedkinds": "fabric_fl.analyses.added",
    "fabric_fl.aggregation.server": "fabric_fl.aggregation.steps",
    "fabric_fl.calls": "fabric_fl.ledger.calls",
    "fabric_fl.coordinator.figures": "fabric_fl.pages.figures",
    "fabric_fl.coordinator.login": "fabric_fl.pages.tickets",
    "fabric_fl.coordinator.marks": "fabric_fl.explain.marks",
    "fabric_fl.coordinator.masked": "fabric_fl.explain.masked",
    "fabric_fl.coordinator.mirror": "fabric_fl.ledger.mirror",
    "fabric_fl.coordinator.paper": "fabric_fl.pages.paper",
    "fabric_fl.coordinator.pay": "fabric_fl.explain.pay",
    "fabric_fl.coordinator.pay_sentences": "fabric_fl.explain.pay_sentences",
    "fabric_fl.coordinator.proposals": "fabric_fl.pages.proposals",
    "fabric_fl.coordinator.reports": "fabric_fl.pages.reports",
    "fabric_fl.coordinator.tables": "fabric_fl.pages.tables",
    "fabric_fl.coordinator.web": "fabric_fl.pages",
    "fabric_fl.coordinator.web.pages": "fabric_fl.pages.site",
    "fabric_fl.crossing": "fabric_fl.analyses.linked",
    "fabric_fl.data.problem": "fabric_fl.data.errors",
    "fabric_fl.desk.looking": "fabric_fl.data.looking",
    "fabric_fl.devnet": "hlf.devnet",
    "fabric_fl.fabric": "hlf",
    "fabric_fl.gateway": "hlf.gateway",
    "fabric_fl.journal": "fabric_fl.jobs.journal",
    "fabric_fl.learning.outcome": "fabric_fl.explain.outcome",
    "fabric_fl.learning.tff_runtime": "fabric_fl.learning.tff.runtime",
    "fabric_fl.machine": "hlf.machine",
    "fabric_fl.market_calls": "fabric_fl.ledger.market",
    "fabric_fl.member_calls": "fabric_fl.ledger.members",
    "fabric_fl.millionths": "fabric_fl.aggregation.millionths",
    "fabric_fl.network.processstatus": "fabric_fl.network.program",
    "fabric_fl.record_calls": "fabric_fl.ledger.records",
    "fabric_fl.roles": "fabric_fl.jobs",
    "fabric_fl.statistics": "fabric_fl.analyses",
    "fabric_fl.statistics.coefficients": "fabric_fl.analyses.first.regression",
    "fabric_fl.statistics.regression": "fabric_fl.analyses.first.regression",
    "fabric_fl.statistics.summary": "fabric_fl.analyses.first.summary",
    "fabric_fl.statistics.survival": "fabric_fl.analyses.first.survival",
    "fabric_fl.stores": "fabric_fl.jobs.stores",
    "fabric_fl.task_status": "fabric_fl.ledger.status",
    "fabric_fl.tasks": "fabric_fl.questions",
    "fabric_fl.token_calls": "fabric_fl.ledger.tokens",
}
"""Where each module or package is now, by the path that it had in an earlier version."""
