"""The users of an organisation's web interface: their roles, invitations and passkeys, and a log of their actions.

`desk/people.json` lists the colleagues whom an administrator has invited, and `desk/people.log` has a line for each
action. People with a certificate of the organisation need no entry: its roles on the ledger say what they may do.
"""

from __future__ import annotations

import datetime
import hashlib
import json
import os
import secrets
import sys
import time
from collections.abc import Callable, Iterable, Iterator, Mapping
from contextlib import contextmanager
from dataclasses import asdict, dataclass, replace
from pathlib import Path
from typing import IO, Any

from fabric_fl.errors import FabricFLError
from fabric_fl.workspace.folder import Workspace
from hlf.osutil import portability
from hlf.osutil.atomic_write import PRIVATE
from hlf.osutil.json_files import read_json, write_json

READER, DATA_MANAGER, APPROVER, ANALYST, ADMINISTRATOR = ROLES = (
    "reader",
    "data manager",
    "approver",
    "asker",
    "administrator",
)
INVITATION_SECONDS = 3 * 86400
"""How long an invitation link is valid, in seconds."""
CERTIFICATE = "certificate:"
"""Begins the ID of a person who logs in with a certificate."""
_MAX_NAME_LENGTH = 80
_NOTICE_DAYS = 14
_ROLES_BY_LEDGER_ROLE = {
    "trainer": {DATA_MANAGER},
    "validator": {DATA_MANAGER},
    "coordinator": {ANALYST},
    "admin": set(ROLES),
}


def role_name(role: str) -> str:
    """Return a role's display name: "analyst" for the stored role "asker", and any other role unchanged."""
    return "analyst" if role == ANALYST else role


class PeopleError(FabricFLError):
    """The organisation's list of users cannot be read, or cannot be changed as requested."""

    code = "FL-PEOPLE"
    remedy = "`/people` lists the colleagues and their roles."


@dataclass(frozen=True)
class Actor:
    """A user's identity, as it is recorded when they add a table, request an approval or decide on a request.

    Attributes:
        name: The person's display name.
        id: The ID of the user's account, or `certificate:` and the name in their certificate. It is empty if only the
            name is known: at the command line, and in what earlier versions stored.
        linked_by: IDs of the people who could log in as this person, because they made this person's invitation link.
    """

    name: str
    id: str = ""
    linked_by: tuple[str, ...] = ()

    @classmethod
    def of(cls, who: Actor | str) -> Actor:
        """Return `who` as an `Actor`: unchanged if it is one, or else a new `Actor` with that name and no user ID."""
        return cls(who) if isinstance(who, str) else who

    @classmethod
    def from_json(cls, fields: Mapping[str, Any]) -> Actor:
        """Rebuild an `Actor` from the JSON object that `dataclasses.asdict` made of it."""
        return cls(fields["name"], fields["id"], tuple(fields["linked_by"]))

    def is_same(self, other: Actor) -> bool:
        """Return whether two actors are the same person: by ID, or by name if either has no ID."""
        return self.id == other.id if self.id and other.id else self.name.casefold() == other.name.casefold()

    def may_be(self, other: Actor) -> bool:
        """Return whether `other` is this person, or could log in as this person.

        `other` could do so if they made this person's invitation link, with which a passkey is registered. The check
        keeps one person from both requesting and giving an approval.
        """
        return self.is_same(other) or other.id in self.linked_by


@dataclass(frozen=True)
class Passkey:
    """A colleague's WebAuthn credential, for logging in and approving. The private key stays in the device.

    Attributes:
        id: The credential ID, in base64url.
        public_key: The public key in DER, as base64.
        count: The device's signature counter; 0 if it has none.
        added: Day on which it was made, in UTC.
    """

    id: str
    public_key: str
    count: int
    added: str


@dataclass(frozen=True)
class Colleague:
    """A user account of the web interface, which an administrator has created by inviting a colleague.

    Attributes:
        id: A permanent ID, which does not change with the name.
        name: The name as the administrator wrote it.
        roles: The person's roles, from `ROLES`.
        passkeys: The person's passkeys; none before the first visit.
        invited: The SHA-256 of the token in an unused invitation link; "" if there is none.
        until: The time at which that link expires, in seconds since 1970.
        linked_by: IDs of the people who made this person's invitation link, and so could have made the passkey.
        link_makers: IDs of the person who made the unused invitation link, and of anyone who could log in as that
            person. They become `linked_by` when the link is used.
    """

    id: str
    name: str
    roles: tuple[str, ...]
    passkeys: tuple[Passkey, ...] = ()
    invited: str = ""
    until: int = 0
    linked_by: tuple[str, ...] = ()
    link_makers: tuple[str, ...] = ()

    @property
    def can_approve(self) -> bool:
        """Whether this colleague is an approver and has a passkey."""
        return APPROVER in self.roles and bool(self.passkeys)

    @property
    def actor(self) -> Actor:
        """This user as an `Actor`, which records who added a table, or made or decided an approval request."""
        return Actor(self.name, self.id, self.linked_by)


def expired_link_error() -> PeopleError:
    """Return the error for an invitation link that was used or has expired."""
    return PeopleError("the link was used before, or is too old", remedy="Ask your administrator for a new one.")


def roles_of(ledger_roles: Iterable[str]) -> frozenset[str]:
    """Return the roles in the web interface that follow from a certificate's roles on the ledger."""
    return frozenset({READER}.union(*(_ROLES_BY_LEDGER_ROLE.get(role, set()) for role in ledger_roles)))


class UserStore:
    """The organisation's users, their roles and the log of their actions. Several processes may use it at once."""

    def __init__(self, workspace: Workspace) -> None:
        """Use the users of this workspace."""
        self._workspace = workspace

    def colleagues(self) -> tuple[Colleague, ...]:
        """Return all colleagues in the order of their invitation; raise `PeopleError` if people.json is unreadable."""
        return read_json(
            self._people_file,
            lambda fields: tuple(map(_colleague_from_json, fields["people"])),
            missing=(),
            error=PeopleError,
            remedy="Restore it from a backup. Or delete it, and invite all colleagues again.",
        )

    @property
    def is_new(self) -> bool:
        """Whether the organisation's users are not set up yet: people.json, which lists them, does not exist.

        The file is first written when a colleague is invited or an administrator decides about approvals.
        """
        return not self._people_file.exists()

    def mark_set_up(self) -> None:
        """Record that the organisation's first-time set-up is done, by creating people.json if it is missing."""
        with self._edit_colleagues():
            pass

    def colleague(self, id_: str) -> Colleague | None:
        """Return the colleague with this ID, or None if there is none."""
        return next((colleague for colleague in self.colleagues() if colleague.id == id_), None)

    def invite(self, name: str, roles: Iterable[str], by: Actor | str) -> tuple[Colleague, str]:
        """Invite a colleague. Return the colleague and the link's token, which is valid once, for three days.

        Raises:
            PeopleError: The name is empty or taken, or there is no such role.
        """
        name = checked_name(name)
        invited, token = self._with_new_invitation(
            Colleague(secrets.token_hex(8), name, _checked_roles(roles)), Actor.of(by)
        )
        with self._edit_colleagues() as people:
            if name.casefold() in (other.name.casefold() for other in people.values()):
                raise PeopleError(f"{name} has already been invited", remedy="Give a new link, or another name.")
            people[invited.id] = invited
        self.notify(by, f"invited {name} as {', '.join(map(role_name, invited.roles))}")
        return invited, token

    def invite_again(self, id_: str, by: Actor | str) -> tuple[Colleague, str]:
        """Make a new invitation link for a colleague, as after a lost passkey; return the colleague and its token."""
        token = ""

        def linked(colleague: Colleague) -> Colleague:
            nonlocal token
            invited, token = self._with_new_invitation(colleague, Actor.of(by))
            return invited

        colleague = self._update_colleague(id_, linked)
        self.notify(by, f"gave {colleague.name} a new link")
        return colleague, token

    def find_invited(self, token: str) -> Colleague | None:
        """Return the colleague whose invitation link has this token; None if it is unknown, used or expired."""
        digest, now = _token_sha256(token), time.time()
        for colleague in self.colleagues():
            if colleague.invited and secrets.compare_digest(colleague.invited, digest) and colleague.until > now:
                return colleague
        return None

    def replace_token(self, token: str) -> str:
        """Replace an invitation link's token by a new one, and return the new token; "" if the old one is not valid.

        Links made by earlier releases had the token in the query string, where a proxy may have logged it.
        """
        colleague, new = self.find_invited(token), secrets.token_urlsafe(24)
        if colleague is None:
            return ""
        self._update_colleague(
            colleague.id, lambda now: replace(now, invited=_token_sha256(new)) if now == colleague else now
        )
        return new

    def accept(self, token: str, passkey: Passkey) -> Colleague:
        """Register an invited colleague's passkey in place of any earlier ones, and invalidate the invitation link.

        Raises:
            PeopleError: The link was used, or is too old.
        """
        colleague = self.find_invited(token)
        if colleague is None:
            raise expired_link_error()

        def accepted(now: Colleague) -> Colleague:
            if now.invited != _token_sha256(token):
                raise expired_link_error()
            return replace(now, invited="", until=0, passkeys=(passkey,), linked_by=now.link_makers, link_makers=())

        colleague = self._update_colleague(colleague.id, accepted)
        self.log(colleague.name, "made a passkey")
        return colleague

    def set_signature_count(self, id_: str, passkey: str, count: int) -> None:
        """Store a passkey's signature counter.

        Raises:
            PeopleError: The counter has not increased, so the passkey may have been copied.
        """

        def counted(colleague: Colleague) -> Colleague:
            keys = []
            for key in colleague.passkeys:
                if key.id == passkey:
                    if (count or key.count) and count <= key.count:
                        message = "this passkey's signature counter has gone backwards: it may have been copied"
                        raise PeopleError(message, remedy="Ask your administrator for a new link.")
                    key = replace(key, count=count)  # noqa: PLW2901 -- the same key, one signature later
                keys.append(key)
            return replace(colleague, passkeys=tuple(keys))

        self._update_colleague(id_, counted)

    def set_roles(self, id_: str, roles: Iterable[str], by: Actor | str) -> None:
        """Replace a colleague's roles, and log the change for the approvers.

        Raises:
            PeopleError: Administrators cannot make themselves approvers.
        """
        given = _checked_roles(roles)

        def changed(now: Colleague) -> Colleague:
            if APPROVER in given and APPROVER not in now.roles and Actor.of(by).may_be(now.actor):
                raise PeopleError(
                    f"making {now.name} an approver takes a second person",
                    remedy=f"Ask an administrator who did not get their link from {now.name}.",
                )
            return replace(now, roles=given)

        colleague = self._update_colleague(id_, changed)
        self.notify(by, f"made {colleague.name} {', '.join(map(role_name, given))}")

    def remove(self, id_: str, by: Actor | str) -> None:
        """Remove a colleague. Their sessions end at once, and their actions stay in the log."""
        with self._edit_colleagues() as people:
            colleague = people.pop(id_, None)
        if colleague is not None:
            self.notify(by, f"removed {colleague.name}")

    def log(self, who: str, did: str, **more: str) -> None:
        """Append an entry to the organisation's log of user actions: the time, who acted, and what they did."""
        now = datetime.datetime.now(datetime.UTC).isoformat(timespec="seconds")
        with open_private(self._workspace.root / "people.log") as file:
            file.write(json.dumps({"at": now, "who": who, "did": did, **more}, ensure_ascii=False) + "\n")

    def notify(self, who: Actor | str, did: str) -> None:
        """Log a change of users, roles or approval settings, so that approvers see it on their home page."""
        self.log(Actor.of(who).name, did, about="people")

    def notices(self) -> list[dict[str, str]]:
        """Return the last two weeks' log entries that approvers are shown, such as changes of roles, newest first."""
        since = (datetime.datetime.now(datetime.UTC) - datetime.timedelta(days=_NOTICE_DAYS)).isoformat()
        return [line for line in self.log_entries(sys.maxsize) if line.get("about") == "people" and line["at"] > since]

    def log_entries(self, newest: int) -> list[dict[str, str]]:
        """Return the last `newest` entries of the log of user actions, the newest first."""
        file = self._workspace.root / "people.log"
        lines = file.read_bytes().splitlines() if file.exists() else []
        entries = []
        for line in reversed(lines[-newest:]):
            try:
                entries.append(json.loads(line))
            except ValueError as error:
                remedy = "Restore the file from a backup, or delete that line."
                raise PeopleError(f"line {lines.index(line) + 1} of {file} is damaged", remedy=remedy) from error
        return entries

    @property
    def _people_file(self) -> Path:
        return self._workspace.root / "people.json"

    @property
    def _approver_mark(self) -> Path:
        """The marker file that shows that the organisation has ever had an approver with a passkey."""
        return self._workspace.root / "had-an-approver"

    def _with_new_invitation(self, colleague: Colleague, by: Actor) -> tuple[Colleague, str]:
        """Return a copy of a colleague's entry with a new invitation link, and that link's secret token.

        The entry records who made the link (`by`). That person could use the link to log in as the colleague, so the
        two do not count as separate people when one requests an approval and the other gives it.

        The maker is not recorded if they have logged in with a certificate and the organisation has never had an
        approver: someone has to make the first links, and without an approver that administrator may approve their own
        requests anyway.
        """
        token, until = secrets.token_urlsafe(24), int(time.time()) + INVITATION_SECONDS
        is_founding = not self._approver_mark.exists() and not any(each.can_approve for each in self.colleagues())
        is_recorded = by.id and not (is_founding and by.id.startswith(CERTIFICATE))
        makers = tuple(dict.fromkeys((by.id, *by.linked_by))) if is_recorded else ()
        return replace(colleague, invited=_token_sha256(token), until=until, link_makers=makers), token

    def _update_colleague(self, id_: str, change: Callable[[Colleague], Colleague]) -> Colleague:
        """Apply a function to one colleague's entry under the lock, save the result, and return it."""
        with self._edit_colleagues() as people:
            if id_ not in people:
                raise PeopleError("no colleague has this ID")
            people[id_] = change(people[id_])
            return people[id_]

    @contextmanager
    def _edit_colleagues(self) -> Iterator[dict[str, Colleague]]:
        """Yield all colleagues by ID, under a lock. Changes are saved if the block ends without an error."""
        with open_private(self._workspace.root / "people.lock") as lock:
            portability.lock_if_possible(lock, wait=True)
            people = {colleague.id: colleague for colleague in self.colleagues()}
            if any(each.can_approve for each in people.values()):
                self._approver_mark.touch(PRIVATE)
            yield people
            fields = {"people": [asdict(person) for person in people.values()]}
            write_json(self._people_file, fields, durable=True, indent=1, ensure_ascii=False)


def open_private(path: Path) -> IO[str]:
    """Open a file for appending. A new file is readable only by its owner."""
    return os.fdopen(os.open(path, os.O_WRONLY | os.O_CREAT | os.O_APPEND, PRIVATE), "a", encoding="utf-8")


def _token_sha256(token: str) -> str:
    """Return the SHA-256, in hex, of an invitation link's token, which is stored instead of the token itself."""
    return hashlib.sha256(token.encode()).hexdigest()


def checked_name(name: str) -> str:
    """Return a colleague's name with single spaces.

    Raises:
        PeopleError: The name is empty, too long, or not printable.
    """
    name = " ".join(name.split())
    if not name or len(name) > _MAX_NAME_LENGTH or not name.isprintable():
        raise PeopleError("a colleague needs a name", remedy=f"Enter one of up to {_MAX_NAME_LENGTH} characters.")
    return name


def _checked_roles(roles: Iterable[str]) -> tuple[str, ...]:
    """Return the given user roles in their standard order, with `reader` added; reject an unknown role."""
    given = set(roles)
    unknown = given - set(ROLES)
    if unknown:
        raise PeopleError(f"there is no role {min(unknown)!r}", remedy=f"Choose of {', '.join(ROLES)}.")
    return tuple(role for role in ROLES if role in given | {READER})


def _colleague_from_json(entry: dict[str, Any]) -> Colleague:
    passkeys = tuple(Passkey(**key) for key in entry["passkeys"])
    lists = {name: tuple(entry.get(name, ())) for name in ("linked_by", "link_makers")}
    parsed: dict[str, Any] = lists | {"roles": tuple(entry["roles"]), "passkeys": passkeys}
    return Colleague(**entry | parsed)
