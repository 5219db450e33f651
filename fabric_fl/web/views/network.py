"""The pages about the whole consortium: network health, to-do list, token market, and data use by purpose."""

from __future__ import annotations

from dataclasses import dataclass

from starlette.requests import Request
from starlette.routing import Route

from fabric_fl.jobs.supervisor import JobStore
from fabric_fl.ledger.mirror import Snapshot, mirrored_ledger
from fabric_fl.reporting.purpose import PurposeReport, purpose_report
from fabric_fl.web import queries
from fabric_fl.web.frame import Pages
from fabric_fl.web.queries.votes import TOKENS, OpenVote, open_votes
from fabric_fl.web.rendering import Page
from fabric_fl.web.state import Service


@dataclass(frozen=True, kw_only=True)
class OverviewPage(Page):
    """The page with the network's status: health checks, running tasks and recommended next steps."""

    template = "overview.html"

    it: queries.Overview
    """Running tasks, and the findings about the network."""
    steps: tuple[queries.Step, ...]
    """What any organisation should do next."""


@dataclass(frozen=True, kw_only=True)
class TodoPage(Page):
    """The page that lists this organisation's pending actions, and the next steps recommended to any organisation."""

    template = "todo.html"

    it: tuple[queries.Duty, ...]
    """This organisation's duties."""
    steps: tuple[queries.Step, ...]
    """What any organisation should do next."""


@dataclass(frozen=True, kw_only=True)
class TokensPage(Page):
    """Tokens and the market."""

    template = "tokens.html"

    it: queries.Market
    """Balances, prices, orders and offers."""
    votes: tuple[OpenVote, ...]
    """The undecided votes on new tokens, orders and offers."""


@dataclass(frozen=True, kw_only=True)
class PurposePage(Page):
    """The page about one purpose of data use (as in the GDPR): its tasks, data declarations and privacy budgets."""

    template = "purpose.html"

    it: PurposeReport
    """Its tasks, declarations and privacy budgets."""


def network_routes(service: Service, pages: Pages, jobs: JobStore | None = None) -> list[Route]:
    """Return the routes /network, /todo, /tokens and /purposes/PURPOSE."""
    caller = service.caller

    def paused(_: Request) -> tuple[str, ...]:
        return () if jobs is None else tuple(jobs.paused_jobs())

    def overview(snapshot: Snapshot, request: Request) -> Page:
        it = queries.overview(snapshot, caller, service.following, service.findings)
        return OverviewPage(it=it, steps=queries.steps(snapshot, caller, paused(request)))

    def todo(snapshot: Snapshot, request: Request) -> Page:
        return TodoPage(it=queries.duties(snapshot, caller), steps=queries.steps(snapshot, caller, paused(request)))

    def tokens(snapshot: Snapshot, _: Request) -> Page:
        return TokensPage(it=queries.market(snapshot), votes=open_votes(snapshot, caller.msp_id, TOKENS))

    def purpose(snapshot: Snapshot, request: Request) -> Page:
        return PurposePage(it=purpose_report(mirrored_ledger(snapshot, caller), request.path_params["purpose"]))

    return [
        pages.route("/network", overview, paused),
        pages.route("/todo", todo, paused),
        pages.route("/tokens", tokens),
        pages.route("/purposes/{purpose}", purpose),
    ]
