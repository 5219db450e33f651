"""The pages about the consortium as a whole: its health, what there is to do, tokens and purposes."""

from __future__ import annotations

from dataclasses import dataclass

from starlette.requests import Request
from starlette.routing import Route

from fabric_fl.explain.purpose import PurposeReport, purpose_report
from fabric_fl.ledger.mirror import Reading, mirrored_ledger
from fabric_fl.pages import reports
from fabric_fl.pages.rendering import Page
from fabric_fl.pages.service import Service
from fabric_fl.pages.site import Pages


@dataclass(frozen=True, kw_only=True)
class OverviewPage(Page):
    """Whether everything is all right."""

    template = "overview.html"

    it: reports.Overview
    """Running tasks, and the findings about the network."""
    steps: tuple[reports.Step, ...]
    """What any organisation should do next."""


@dataclass(frozen=True, kw_only=True)
class TodoPage(Page):
    """What there is to do or to decide."""

    template = "todo.html"

    it: tuple[reports.Duty, ...]
    """This organisation's duties."""
    steps: tuple[reports.Step, ...]
    """What any organisation should do next."""


@dataclass(frozen=True, kw_only=True)
class TokensPage(Page):
    """Tokens and the market."""

    template = "tokens.html"

    it: reports.Market
    """Balances, prices, orders and offers."""


@dataclass(frozen=True, kw_only=True)
class PurposePage(Page):
    """One purpose of data."""

    template = "purpose.html"

    it: PurposeReport
    """Its tasks, declarations and privacy budgets."""


def network_routes(service: Service, pages: Pages) -> list[Route]:
    """Return the addresses of these pages."""
    caller = service.caller

    def overview(reading: Reading, _: Request) -> Page:
        it = reports.overview(reading, caller, service.following, service.findings)
        return OverviewPage(it=it, steps=reports.steps(reading, caller))

    def todo(reading: Reading, _: Request) -> Page:
        return TodoPage(it=reports.duties(reading, caller), steps=reports.steps(reading, caller))

    def tokens(reading: Reading, _: Request) -> Page:
        return TokensPage(it=reports.market(reading))

    def purpose(reading: Reading, request: Request) -> Page:
        return PurposePage(it=purpose_report(mirrored_ledger(reading, caller), request.path_params["purpose"]))

    return [
        pages.route("/network", overview),
        pages.route("/todo", todo),
        pages.route("/tokens", tokens),
        pages.route("/purposes/{purpose}", purpose),
    ]
