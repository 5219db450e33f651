"""Store the analyses that analysts are still drafting: their form entries, and the task files made from them.

`drafts/ID/task.yaml` and the `schema.yaml` beside it can also be passed to `fabric-fl task create`.
"""

from __future__ import annotations

import datetime
import secrets
import shutil
from collections.abc import Mapping
from contextlib import suppress
from dataclasses import asdict, dataclass, field, replace
from pathlib import Path
from typing import Any

from fabric_fl.analyses.questions.form import QuestionForm
from fabric_fl.errors import FabricFLError
from fabric_fl.workspace.folder import Workspace
from fabric_fl.workspace.users import Actor
from hlf.osutil.atomic_write import PRIVATE, write_atomically
from hlf.osutil.json_files import read_json, write_json

_DRAFT, TASK, SCHEMA = "draft.json", "task.yaml", "schema.yaml"


class DraftMissing(FabricFLError):  # noqa: N818 -- what it is
    """A draft analysis does not exist, or another person has written it."""

    code = "FL-DRAFT-UNKNOWN"
    remedy = "Add the table again."


@dataclass(frozen=True)
class Draft:
    """An analysis that an analyst prepares in the web interface, to send it to other organisations.

    Attributes:
        file: The ID of the analyst's data table in the workspace.
        name: The table's display name.
        person: The name of the author, who is the only one to see the table's records.
        since: When the draft was begun, in UTC.
        said: What the author has entered in the form.
        asked: MSP ids of the invited organisations; empty until they are chosen.
        until: The last day on which an organisation can join.
        message: The author's message to the other organisations.
        task: The ID of the analysis's task once the draft has been sent; "" until then.
        person_id: The author's ID; empty for a draft that an earlier version stored.
    """

    id: str
    file: str
    name: str
    person: str
    since: str
    said: QuestionForm = field(default_factory=QuestionForm)
    asked: tuple[str, ...] = ()
    until: str = ""
    message: str = ""
    task: str = ""
    person_id: str = ""

    @property
    def owner(self) -> Actor:
        """The draft's author."""
        return Actor(self.person, self.person_id)


class Drafts:
    """Stores the analyses that analysts prepare in the web interface, in one organisation's workspace."""

    def __init__(self, workspace: Workspace) -> None:
        """Use the drafts in this workspace."""
        self._workspace = workspace

    def create(self, file: str, name: str, person: Actor | str, form: QuestionForm | None = None) -> Draft:
        """Create and save a draft analysis of a stored table, optionally with a form that is already filled in."""
        now = datetime.datetime.now(datetime.UTC)
        owner, since = Actor.of(person), f"{now:%Y-%m-%d %H:%M}"
        draft = Draft(secrets.token_hex(8), file, name, owner.name, since, form or QuestionForm(), person_id=owner.id)
        self.folder(draft.id).mkdir(mode=0o700)
        self.save(draft)
        return draft

    def find(self, draft_id: str) -> Draft:
        """Return the draft with this ID; raise `DraftMissing` if there is none."""
        if len(draft_id) == 16 and draft_id.isalnum() and draft_id.isascii():  # an id, never a path
            file = self.folder(draft_id) / _DRAFT
            if file.exists():
                remedy = "Restore it from a backup, or ask the question again."
                return read_json(file, _draft_from_json, error=DraftMissing, remedy=remedy)
        raise DraftMissing("this draft does not exist, or was deleted")

    def of(self, person: Actor, draft_id: str) -> Draft:
        """Return the draft with this ID, only if `person` is its author. Use this for IDs from HTTP requests.

        Raises:
            DraftMissing: There is no draft with this ID, or another person is its author.
        """
        draft = self.find(draft_id)
        if not draft.owner.is_same(person):
            raise DraftMissing("another person added this table", code="FL-PAGE-ROLE", remedy="Add your own table.")
        return draft

    def all(self) -> list[Draft]:
        """Return all draft analyses, including those already sent to other organisations, the newest first."""
        drafts = []
        for folder in self._workspace.drafts.iterdir():
            with suppress(DraftMissing):
                drafts.append(self.find(folder.name))
        return sorted(drafts, key=lambda draft: (draft.since, draft.id), reverse=True)

    def save(self, draft: Draft) -> None:
        """Write a draft analysis to its JSON file in the workspace."""
        write_json(self.folder(draft.id) / _DRAFT, asdict(draft), ensure_ascii=False, indent=1)

    def write_task(self, draft: Draft, task: str, schema: str) -> Path:
        """Write a draft's task file and schema file, and return the path of the task file."""
        folder = self.folder(draft.id)
        write_atomically(folder / SCHEMA, schema, mode=PRIVATE)
        write_atomically(folder / TASK, task, mode=PRIVATE)
        return folder / TASK

    def keep_sent(self, task: str, person: Actor, files: Mapping[str, bytes]) -> None:
        """Store the files of a training task that waits for its initial counts, as a sent draft without a table."""
        draft = self.create("", task, person)
        for name, content in files.items():
            write_atomically(self.folder(draft.id) / name, content, mode=PRIVATE)
        self.save(replace(draft, task=task))

    def delete(self, draft_id: str) -> None:
        """Delete a draft analysis and its task files, if it exists."""
        with suppress(DraftMissing):
            shutil.rmtree(self.folder(self.find(draft_id).id), ignore_errors=True)

    def folder(self, draft_id: str) -> Path:
        """Return the folder of the draft with the ID `draft_id`."""
        return self._workspace.drafts / draft_id


def _draft_from_json(fields: dict[str, Any]) -> Draft:
    parsed: dict[str, Any] = {"said": QuestionForm.from_json(fields["said"]), "asked": tuple(fields["asked"])}
    return Draft(**fields | parsed)
