"""`PUT /files`: receive a data table from the browser, and stream it to the organisation's local storage."""

from __future__ import annotations

from starlette.concurrency import run_in_threadpool
from starlette.requests import ClientDisconnect, Request
from starlette.responses import JSONResponse, Response
from starlette.routing import Route

from fabric_fl.web.auth.middleware import TABLES_PATH
from fabric_fl.web.auth.roles import for_role
from fabric_fl.web.frame import person
from fabric_fl.workspace.folder import Workspace
from fabric_fl.workspace.table_store import FileRefused, TableStore
from fabric_fl.workspace.users import ANALYST, DATA_MANAGER

_STATUS = {"FL-FILE-SIZE": 413, "FL-FILE-BUSY": 409, "FL-FILE-FULL": 507}


def files_route(workspace: Workspace) -> Route:
    """Return the route `PUT /files`, which streams a user's table into the workspace.

    The middleware has already checked the session and the CSRF token.
    """
    files = TableStore(workspace)

    async def take(request: Request) -> Response:
        who = person(request)
        assert who is not None  # checked by the middleware
        length = request.headers.get("content-length", "")
        try:
            if length.isascii() and length.isdigit() and len(length) < 20:
                await run_in_threadpool(files.require_room, int(length))
            with files.receive(request.query_params.get("name", ""), who.actor) as writer:
                async for piece in request.stream():
                    await run_in_threadpool(writer.write, piece)
        except FileRefused as error:
            problem = {"code": error.code, "message": error.message, "remedy": error.remedy}
            return JSONResponse(problem, _STATUS.get(error.code, 422))
        except ClientDisconnect:  # the client has gone
            return Response(status_code=400)
        assert writer.file is not None
        return JSONResponse({"id": writer.file.id, "name": writer.file.name, "bytes": writer.file.size}, 201)

    return Route(TABLES_PATH, for_role((DATA_MANAGER, ANALYST), take), methods=["PUT"])
