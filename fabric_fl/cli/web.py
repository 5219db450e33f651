"""`fabric-fl web` and `fabric-fl login`: serve the web interface, and log in to it.

Each organisation runs its own web interface. With `--sign`, it also writes to the ledger for logged-in users, and
supervises the training jobs that they start.
"""

from __future__ import annotations

import datetime
import logging
import re
import shlex
import threading
from collections.abc import Callable, Sequence
from contextlib import suppress
from importlib.util import find_spec
from pathlib import Path
from typing import TYPE_CHECKING, Any, TypeVar

import click

from fabric_fl.cli.support import terminal
from fabric_fl.cli.support.ending import exit_before_threads
from fabric_fl.cli.support.group import CommandGroup
from fabric_fl.cli.support.output import Output, with_output
from fabric_fl.cli.support.session import open_session, with_profile
from fabric_fl.errors import FabricFLError
from fabric_fl.extras import install_command

if TYPE_CHECKING:
    from fabric_fl.cli.support.session import Session
    from fabric_fl.network.membership.members import Members
    from fabric_fl.web.queries import Finding

logger = logging.getLogger(__name__)

F = TypeVar("F", bound=Callable[..., Any])

_PORT = 8686
_UNIT = "fabric-fl-page"
_UNIT_FAILED = "FL-COORDINATOR-UNIT"
"""A path contains a line break, which a systemd unit cannot hold."""
_EXTRA = ("fastapi", "itsdangerous", "jinja2", "prometheus_client")


@click.group(cls=CommandGroup)
def web() -> None:
    """Run the web interface: questions, results, approvals, members and payments."""


def _with_address(command: F) -> F:
    """Add the options for the web interface's address and TLS certificate to a command."""
    for option in (
        click.option(
            "--public-host",
            default="",
            metavar="NAME",
            help="Host name of a TLS proxy that forwards to this server. Everyone must then log in.",
        ),
        click.option(
            "--key", type=click.Path(path_type=Path, dir_okay=False), help="The TLS certificate's key in PEM."
        ),
        click.option(
            "--certificate",
            type=click.Path(path_type=Path, dir_okay=False),
            help="TLS certificate in PEM, with its chain.",
        ),
        click.option(
            "--port", default=_PORT, show_default=True, type=click.IntRange(0, 65535), help="Port to listen on."
        ),
        click.option("--host", default="127.0.0.1", show_default=True, help="Address to listen on."),
    ):
        command = option(command)
    return command


@web.command()
@_with_address
@click.option(
    "--home",
    type=click.Path(path_type=Path, file_okay=False),
    help="The network's folder, whose processes the page Network checks. Default: the folder above the profile.",
)
@click.option("--sign", is_flag=True, help="Sign with the organisation's identity what logged-in people decide.")
@with_profile
def serve(
    host: str,
    port: int,
    certificate: Path | None,
    key: Path | None,
    public_host: str,
    home: Path | None,
    sign: bool,
    profile: Path,
) -> None:
    """Serve the web interface until it is stopped.

    On this machine, you can read without logging in. Others log in with `fabric-fl login`, behind a proxy
    (--public-host) or at another address, which needs a TLS certificate.
    """
    _require_web_packages()
    from fabric_fl._util.listening import SERVER_FOLDER
    from fabric_fl.cli.support.icon import remember_address
    from fabric_fl.cli.support.web_backend import ConnectedOrganisation
    from fabric_fl.ledger.mirror import Mirror
    from fabric_fl.web.app import create_app
    from fabric_fl.web.auth.sessions import Authenticator
    from fabric_fl.web.server import listen
    from fabric_fl.web.server import serve as serve_app
    from fabric_fl.web.state import Service
    from fabric_fl.web.views.new_question import resume_sent_questions
    from fabric_fl.web.views.participate import JobServices
    from fabric_fl.workspace.folder import Workspace
    from fabric_fl.workspace.users import UserStore
    from fl_chaincode.caller import Caller
    from hlf.profile import ConnectionProfile

    loaded = ConnectionProfile.load(profile)
    settings = loaded.participant
    listening = listen(host, port, certificate, key, public_host, loaded.folder)
    caller = Caller.from_creator(loaded.identity.serialize())
    folder = loaded.folder / SERVER_FOLDER
    with suppress(KeyboardInterrupt), open_session(profile) as session:
        health = _health(home or loaded.folder.parent)
        here = str(loaded.folder.absolute()) if listening.rules.allows_local_reading else ""
        mirror = Mirror.of(loaded.folder)  # a local SQLite copy of the contract's state
        service = Service(session.network, settings.chaincode, caller, mirror, health, here)
        people = Authenticator(
            settings.msp_id,
            folder / "session.key",
            service.channel_config,
            UserStore(Workspace(loaded.folder)),
            settings.readers,
        )
        members = _membership_manager(profile, session, home or loaded.folder.parent)
        organisation = ConnectedOrganisation(
            session,
            settings.chaincode,
            signs=sign,
            private=settings.private,
            register=settings.devices,
            members=members,
        )
        if sign and members is not None:
            from fabric_fl.network.site.following import start_following

            start_following(profile, home or loaded.folder.parent)
        workspace = Workspace(loaded.folder)
        participating = JobServices(workspace, settings)
        participating.tables.delete_broken()
        service.start()
        if sign:  # Resume analysts' questions whose preliminary record counts ended while no server ran; restart jobs.
            threading.Thread(target=resume_sent_questions, args=(service, workspace, organisation), daemon=True).start()
            participating.supervisor.start(lambda: participating.forget_ended(service.has_ended))
        try:
            public = listening.rules.public
            address = f"{public}/, through a proxy that forwards to {listening.url}" if public else listening.url
            remember_address(loaded.folder, public, listening.url if listening.rules.allows_local_reading else "")
            terminal.echo(f"{settings.msp_id}'s coordinator: {address}", err=True)
            if listening.rules.allows_local_reading:
                command = shlex.join(("fabric-fl", "login", "--open", "--profile", str(profile)))
                terminal.echo(f"Leave this running. To log in, run in another terminal:\n  {command}", err=True)
            serve_app(create_app(service, people, listening.rules, organisation, workspace, participating), listening)
        finally:
            organisation.close()
            participating.supervisor.close()
            service.close()
    exit_before_threads()


@web.command()
@_with_address
@with_profile
@with_output
def service(
    host: str,
    port: int,
    certificate: Path | None,
    key: Path | None,
    public_host: str,
    profile: Path,
    out: Output,
) -> None:
    """Write a systemd unit that starts the web interface with the machine. It signs for logged-in people.

    Jobs that were started in the browser continue when the web interface stops, and restart after a reboot.
    """
    from fabric_fl.network.directory import shown
    from hlf.osutil.atomic_write import write_atomically
    from hlf.osutil.systemd import unit, unit_name
    from hlf.profile import ConnectionProfile

    folder = ConnectionProfile.load(profile).folder.absolute()
    # Unlike `web`, this name also works after a return to an earlier release.
    words = ["-m", "fabric_fl.cli", "coordinator", "serve", "--profile", str(folder), "--sign"]
    address = {"host": host, "port": port, "certificate": certificate, "key": key, "public-host": public_host}
    for name, value in address.items():
        if value not in (None, ""):
            words += [f"--{name}", str(value.absolute() if isinstance(value, Path) else value)]
    path = folder / f"{_UNIT}-{folder.name}.service"  # Reused if it exists, because it may be installed.
    if not (re.fullmatch(r"[\w.-]+", path.name, re.ASCII) and path.exists()):
        path = folder / unit_name(_UNIT, folder)
    try:
        # Jobs are separate processes, which keep running when the web interface stops.
        after = "network-online.target fabric-fl.service"
        text = unit(f"Page of {folder.name}", folder, words, "KillMode=process", after=after)
    except ValueError as error:
        raise FabricFLError(str(error), code=_UNIT_FAILED, remedy="Rename the folder or file.") from error
    write_atomically(path, text)
    install = [f"sudo cp {shlex.quote(shown(path))} /etc/systemd/system/", f"sudo systemctl enable --now {path.name}"]
    lines = [f"The unit is {shown(path)}. These commands start the web interface after each reboot:"]
    out.text("\n".join([*lines, *(f"  {command}" for command in install)]), {"unit": str(path), "install": install})


@click.command()
@click.argument("url", required=False)
@click.option(
    "--ca",
    type=click.Path(path_type=Path, dir_okay=False),
    help="PEM file of the authority that issued the server's TLS certificate.",
)
@click.option("--open", "opens", is_flag=True, help="Open the link in this machine's browser.")
@click.option(
    "--icon", is_flag=True, help="Add an icon to your programs menu that logs in and opens the web interface."
)
@with_profile
@with_output
def login(url: str | None, ca: Path | None, opens: bool, icon: bool, profile: Path, out: Output) -> None:
    """Log in to the web interface at URL with the profile's identity, and print a link for the browser.

    The default URL is that of the web interface that was last started with this profile.
    """
    import webbrowser

    from fabric_fl.cli.support.icon import forwarding_file, saved_address, write_icon
    from fabric_fl.web.auth.login_client import log_in
    from hlf.profile import ConnectionProfile

    loaded = ConnectionProfile.load(profile)
    if icon:
        file = write_icon(loaded.msp_id, loaded.folder.absolute(), url, ca)
        out.text(f"{file}: an icon that logs in and opens the page of {loaded.msp_id}.", {"icon": str(file)})
        return
    session = log_in(url or saved_address(loaded.folder), loaded.identity, ca)
    if opens:
        webbrowser.open(forwarding_file(loaded.folder, session.link))
    until = datetime.datetime.fromtimestamp(session.until).astimezone()
    text = f"Open this in your browser within a minute; the session lasts until {until:%H:%M}:\n{session.link}"
    out.text(text, {"link": session.link, "token": session.token, "until": session.until})


def _require_web_packages() -> None:
    if any(find_spec(name) is None for name in _EXTRA):
        message = "the web interface needs packages that are not installed"
        raise FabricFLError(message, code="FL-COORDINATOR-EXTRA", remedy=f"Install it: {install_command('web')}")


def _membership_manager(profile: Path, session: Session, home: Path) -> Members | None:
    if not (home / "network.json").exists():
        return None
    from fabric_fl.network.membership.members import Members

    return Members(profile, session.ledger, home, notify=logger.info)


def _health(home: Path) -> Callable[[], Sequence[Finding]] | None:
    """Return a function that runs `doctor` on the network in `home`, or None if no network was started there."""
    if not (home / "network.json").exists():
        return None
    from fabric_fl.network.doctor import examine
    from fabric_fl.web.queries import Finding

    def findings() -> list[Finding]:
        listed = []
        for check in examine(home):
            problems = [Finding(check.name, finding.problem, finding.remedy) for finding in check.findings]
            listed += problems or [Finding(check.name)]
        return listed

    return findings
