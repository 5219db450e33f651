"""`fabric-fl network backup` and `restore`: save one site's part of a network, and bring it back."""

from __future__ import annotations

import datetime
from pathlib import Path

import click

from fabric_fl.cli.support.following import follow_until_done, print_progress, with_no_wait
from fabric_fl.cli.support.output import Output, with_output
from fabric_fl.cli.support.printed_commands import home_option, home_or_profile
from fabric_fl.network.directory import Home, shown


@click.command()
@click.argument("folder", type=click.Path(path_type=Path, file_okay=False))
@home_or_profile
@with_output
def backup(folder: Path, home: Path, out: Output) -> None:
    """Copy this site's keys, ledger, private folder and blobs to FOLDER, replacing the backup there.

    Your peer stops for a moment, and the other members continue. The backup is not encrypted.
    """
    from fabric_fl.network.backup import back_up

    made = back_up(folder, home, print_progress)
    out.text(
        f"{folder} holds the backup. It has your keys: keep it secret.", {"folder": str(folder), "made": made.made}
    )


@click.command()
@click.argument("folder", type=click.Path(path_type=Path, file_okay=False))
@click.option("--rewind", is_flag=True, help="Let the ledger between companies go back to the time of the backup.")
@click.option("--accept-damage", is_flag=True, help="Restore the rest of a damaged backup, and name its damaged files.")
@with_no_wait
@home_option()
@with_output
def restore(folder: Path, rewind: bool, accept_damage: bool, no_wait: bool, home: Path, out: Output) -> None:
    """Start this site from the backup in FOLDER, and catch up with the other members.

    The backup's files are checked first. The network's present folder is kept under another name, and its later
    refusals, withdrawals and erasures stay in force. Your orderer rejoins once a majority has signed that, which
    their services do automatically.
    """
    from fabric_fl.network import restore as restoring
    from fabric_fl.network.site.programs import SETTINGS_FILE

    done = restoring.restore(folder, home, print_progress, rewind=rewind, accept_damage=accept_damage)
    profiles = done.network.profiles() if done.network.plan.here else []
    waits = [line for profile in profiles for line in follow_until_done(profile, no_wait=no_wait)]
    made = datetime.datetime.fromisoformat(done.backup.made)
    lines = [f"The backup of {made:%Y-%m-%d %H:%M} UTC is restored, and the network is up."]
    if done.has_gone_back:
        lines.append(
            "The ledger is back at that time. Your jobs send nothing more in the masked tasks that were running: "
            "`fabric-fl todo` shows how to continue them. Do that before other companies' jobs start."
        )
    if (done.backup.home.root / SETTINGS_FILE).exists():
        lines.append(f"{Home.at(home).command('network', 'service', '--install')} starts the service again.")
    if waits:
        lines.append("`fabric-fl consortium follow`, or the service, completes what is still waiting.")
    out.text("\n".join(lines), {"made": done.backup.made, "kept": done.kept and shown(done.kept), "waits": waits})
