"""A risk calculator that applies a model to one person at a time, as a page or as a standalone HTML file."""

from __future__ import annotations

from dataclasses import asdict, dataclass
from typing import ClassVar

from markupsafe import Markup
from starlette.requests import Request
from starlette.responses import HTMLResponse, Response
from starlette.routing import Route

from fabric_fl.aggregation import ModelBlob
from fabric_fl.analyses.calculator import Calculator
from fabric_fl.analyses.errors import StudyError
from fabric_fl.analyses.jobs.model_kind import committed_numbers, study_of
from fabric_fl.analyses.text.headline import analysis_in
from fabric_fl.analyses.text.validation_text import checked_by_others
from fabric_fl.errors import FabricFLError
from fabric_fl.learning import TrainingTask
from fabric_fl.ledger import FLLedger
from fabric_fl.ledger.display_names import capitalised, named
from fabric_fl.ledger.mirror import Snapshot, mirrored_ledger
from fabric_fl.reporting.best_model import number_to_use
from fabric_fl.reporting.retraction import warnings_about
from fabric_fl.web.backend import Organisation
from fabric_fl.web.frame import Pages
from fabric_fl.web.rendering import NonRefreshingPage, Page
from fabric_fl.web.standalone import embedded_json, render_standalone
from fabric_fl.web.state import Service
from fl_chaincode.records import Model, Task


@dataclass(frozen=True)
class RiskCalculator:
    """A calculator for one record at a time, with its provenance and warnings.

    Attributes:
        it: The calculator.
        task: ID of the model's task.
        number: Number of the model.
        digest: Digest of the model.
        people: Sentence about the records that it was fitted to.
        checked: Sentence about the organisations that have validated it.
        warnings: Sentences saying that the result was withdrawn or replaced, or has learnt from data that were revoked.
    """

    CAUTION: ClassVar = "It is not a certified product. Use it to inform a discussion, not to make a decision."

    it: Calculator
    task: str
    number: int
    digest: str
    people: str
    checked: str
    warnings: tuple[str, ...]

    @property
    def data(self) -> Markup:
        """The model as JSON, for calculator.js."""
        return embedded_json(asdict(self.it))

    def to_html(self) -> str:
        """Return the calculator as a standalone HTML file."""
        return render_standalone("calculator_file.html", "calculator.js", asdict(self.it), {"ward": self})


def risk_calculator(ledger: FLLedger, task: Task, model: Model, blob: ModelBlob) -> RiskCalculator:
    """Build the calculator that predicts one person's outcome with a committed model, with its warnings.

    Args:
        ledger: The ledger, or a copy of it.
        task: The model's task.
        model: The ledger's record of the model.
        blob: The model's weights.

    Raises:
        StudyError: This model has no calculator (FL-CALCULATOR); the message says why.
    """
    analysis = analysis_in(task)
    if analysis is None:
        raise StudyError(
            f"a model of the kind {task.model.kind} has no calculator: regressions and trees have one",
            code="FL-CALCULATOR",
            remedy=(
                f"`fabric-fl models predict {task.id} --data FILE --out predictions.csv` predicts for a whole table."
            ),
        )
    study, numbers = study_of(TrainingTask.from_spec(task)), committed_numbers(blob)
    it = analysis.calculator(numbers)
    people = study.report(numbers).title.rstrip(".")
    checked = checked_by_others(task, model.digest, ledger.validations(task.id))
    names = {participant.msp_id: participant.name for participant in ledger.participants()}
    warnings = tuple(named(warning, names, ids=False) for warning in warnings_about(ledger, task.id, model.j))
    return RiskCalculator(it, task.id, model.j, model.digest, f"{people}.", checked, warnings)


def current_calculator(ledger: FLLedger, organisation: Organisation, task: Task) -> RiskCalculator:
    """Build the risk calculator for a task's recommended model: the best one, or else the newest.

    Raises:
        StudyError: The task has no calculator (FL-CALCULATOR); the message says why.
    """
    number = number_to_use(ledger, task.id)
    if not number:
        raise StudyError("there is no model yet", code="FL-CALCULATOR", remedy="Try again when the task has ended.")
    return risk_calculator(ledger, task, ledger.model(task.id, number), organisation.model(task, number))


@dataclass(frozen=True, kw_only=True)
class CalculatorPage(NonRefreshingPage):
    """The page on which a user enters one person's values, and a task's model predicts that person's outcome."""

    template = "calculator.html"

    task: str
    """The task's ID."""
    ward: RiskCalculator | None = None
    """The calculator; None if the task has none."""
    why: str = ""
    """Why it has none."""


def calculator_routes(service: Service, pages: Pages, organisation: Organisation) -> list[Route]:
    """Return the routes that show a task's risk calculator, and that download it as a standalone HTML file."""

    def made(snapshot: Snapshot, name: str) -> RiskCalculator:
        ledger = mirrored_ledger(snapshot)
        return current_calculator(ledger, organisation, ledger.task(name))

    def answer(snapshot: Snapshot, request: Request) -> Page:
        name = request.path_params["task"]
        try:
            calculator = made(snapshot, name)
        except FabricFLError as error:
            if error.code != "FL-CALCULATOR":
                raise
            return CalculatorPage(task=name, why=f"{capitalised(error.message)}.")
        return CalculatorPage(task=name, ward=calculator)

    def download(request: Request) -> Response:
        name = request.path_params["task"]
        with service.snapshot() as snapshot:
            text = made(snapshot, name).to_html()
        return HTMLResponse(text, headers={"Content-Disposition": f'attachment; filename="{name}-calculator.html"'})

    return [
        pages.route("/tasks/{task}/calculator", answer),
        Route("/tasks/{task}/calculator.html", download),
    ]
