"""Download routes: a task's payments as CSV or Excel, its best model, and its manuscript as a ZIP file."""

from __future__ import annotations

import io
import zipfile
from collections.abc import Iterator
from decimal import Decimal
from itertools import chain

from starlette.concurrency import run_in_threadpool
from starlette.requests import Request
from starlette.responses import Response, StreamingResponse
from starlette.routing import Route

from fabric_fl.data.formats.export import XLSX, csv_line, write_workbook
from fabric_fl.learning.models.model_file import SUFFIX, SavedModel
from fabric_fl.ledger.newer_tasks import read_task
from fabric_fl.models import CommittedModels
from fabric_fl.reporting.round_scores import scores_of_round
from fabric_fl.web.backend import Organisation
from fabric_fl.web.paper import paper_of
from fabric_fl.web.queries import number_to_use
from fabric_fl.web.queries.records import records_under, require_json, require_record
from fabric_fl.web.state import Service
from fl_chaincode.records import Participant, Settlement, Task


def pay_tables(service: Service) -> list[Route]:
    """Return the routes that download a task's scores and payments as CSV and as an Excel workbook."""

    def rows(task: str) -> Iterator[list[tuple[object, ...]]]:
        with service.snapshot() as snapshot:
            names = {participant.msp_id: participant.name for participant in records_under(snapshot, Participant)}
            yield [("round", "organisation", "name", "score", "paid")]
            record = require_record(snapshot, Task, task)
            for settled in records_under(snapshot, Settlement, task):
                scores = {who: work.mark for who, work in scores_of_round(record, settled).items()}
                yield [
                    (
                        settled.round,
                        who,
                        names.get(who, ""),
                        _score_as_decimal(scores.get(who)),
                        settled.payments.get(who, 0),
                    )
                    for who in sorted({*scores, *settled.payments})
                ]

    def attachment(request: Request, suffix: str) -> tuple[str, dict[str, str]]:
        task = request.path_params["task"]
        with service.snapshot() as snapshot:
            require_json(snapshot, Task, task)
        return task, {"Content-Disposition": f'attachment; filename="{task}-pay.{suffix}"'}

    def as_csv(request: Request) -> Response:
        task, headers = attachment(request, "csv")
        lines = ("".join(csv_line(*row) for row in some) for some in rows(task))
        marked = chain(["\ufeff"], lines)  # tells Excel that it is UTF-8
        return StreamingResponse(marked, media_type="text/csv; charset=utf-8", headers=headers)

    def as_workbook(request: Request) -> Response:
        task, headers = attachment(request, "xlsx")
        write_workbook(file := io.BytesIO(), {"payments": chain.from_iterable(rows(task))})
        return Response(file.getvalue(), media_type=XLSX, headers=headers)

    return [Route("/tasks/{task}/pay.csv", as_csv), Route("/tasks/{task}/pay.xlsx", as_workbook)]


def _score_as_decimal(score: int | None) -> Decimal | str:
    return "" if score is None else Decimal(score).scaleb(-6)


def model_route(service: Service, organisation: Organisation) -> Route:
    """Return the route that downloads a task's best model, or its newest if no loss was measured."""

    def model(name: str) -> Response:
        with service.snapshot() as snapshot:
            record = require_json(snapshot, Task, name)
            task, number = read_task(record), number_to_use(snapshot, record)
        saved = SavedModel(task, number, organisation.model(task, number))
        headers = {"Content-Disposition": f'attachment; filename="{file_name(name, number)}"'}
        return Response(saved.to_bytes(), media_type="application/octet-stream", headers=headers)

    async def endpoint(request: Request) -> Response:
        return await run_in_threadpool(model, request.path_params["task"])

    return Route("/tasks/{task}/model", endpoint)


def paper_route(organisation: Organisation) -> Route:
    """Return the route that downloads an analysis's manuscript, tables and figures as one ZIP file."""

    def download(request: Request) -> Response:
        name, own = request.path_params["task"], organisation.connected
        paper = paper_of(own.ledger, name, lambda task: CommittedModels(own.ledger, own.reader, task))
        write_workbook(workbook := io.BytesIO(), paper.sheets())
        with zipfile.ZipFile(packed := io.BytesIO(), "w", zipfile.ZIP_DEFLATED) as archive:
            archive.writestr(f"{name}-paper/tables.xlsx", workbook.getvalue())
            for file, content in paper.contents().items():
                archive.writestr(f"{name}-paper/{file}", content)
        headers = {"Content-Disposition": f'attachment; filename="{name}-paper.zip"'}
        return Response(packed.getvalue(), media_type="application/zip", headers=headers)

    return Route("/tasks/{task}/paper.zip", download)


def file_name(task: str, number: int) -> str:
    """Return the file name of a task's model."""
    return f"{task}-{number}{SUFFIX}"
