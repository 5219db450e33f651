"""Change consortium.yaml for the operator, and bring the running network into line with it."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from contextlib import contextmanager

from fabric_fl.network import lifecycle
from fabric_fl.network.consortium import Consortium
from fabric_fl.network.consortiumfile import load_consortium, read_consortium
from fabric_fl.network.directory import Home, shown
from fabric_fl.network.membership.consortium_writer import render_consortium
from fabric_fl.network.plan import load_requested, save_without
from hlf.osutil import portability
from hlf.osutil.atomic_write import write_atomically
from hlf.osutil.textfile import edit_text, read_text


@contextmanager
def locked_for_changes(home: Home) -> Iterator[None]:
    """Hold a file lock, so that only one command, web request or service at a time changes members or orderers."""
    with (home.root / ".members").open("w") as file:
        portability.lock(file, wait=True)
        yield


def reconfigure(home: Home, change: Callable[[str], str], notify: Callable[[str], None]) -> None:
    """Apply a change to the text of consortium.yaml, and run `network up` as before, but approve no upgrade.

    If the file is missing, it is generated from the network's saved settings. If it describes another network, it is
    left unchanged, and the change applies only to those settings. If `up` rejects the change, the file is put back.
    """
    requested = load_requested(home)
    file = home.consortium_file
    before = file.read_bytes() if file.exists() else render_consortium(requested.consortium).encode()
    if not file.exists():
        text = change(render_consortium(requested.consortium))
        file.parent.mkdir(exist_ok=True)
        write_atomically(file, text)
    elif load_consortium(file) == requested.consortium:
        text = change(read_text(file))
        write_atomically(file, edit_text(before, change))
    else:
        text = change(render_consortium(requested.consortium))
        notify(f"{shown(file)} is not this network's and stays as it is. Change the file that is.")
    try:
        _up_again(home, read_consortium(text), notify)
    except BaseException:
        if load_requested(home).consortium == requested.consortium and file.read_bytes() != before:
            write_atomically(file, before)
        raise


def continue_without(home: Home, msp_id: str, notify: Callable[[str], None]) -> None:
    """Stop a dismissed member's processes in a network in one folder. Its files and consortium.yaml stay unchanged."""
    save_without(home, msp_id)
    _up_again(home, load_requested(home).consortium, notify)


def _up_again(home: Home, consortium: Consortium, notify: Callable[[str], None]) -> None:
    requested = load_requested(home)
    lifecycle.up(
        consortium,
        home=home.root,
        engine=requested.engine,
        memory=requested.memory,
        chaincodes=requested.chaincodes,
        here=requested.here,
        upgrade=False,
        only_own_nodes=True,
        tell=notify,
    )
