"""`python -m fabric_fl.extras EXTRA…`: install optional dependencies into the current environment."""

from __future__ import annotations

import subprocess
import sys

import click

from fabric_fl.extras import EXTRAS, install_command, pip_arguments
from hlf.osutil.pip_hint import package_argv


@click.command()
@click.argument("extras", nargs=-1, required=True, type=click.Choice(EXTRAS))
def main(extras: tuple[str, ...]) -> None:
    """Install the packages of each extra into this environment."""
    # TensorFlow Federated comes last, because it needs older versions than pip would choose for the others.
    for extra in sorted(extras, key=lambda extra: extra == "tff"):
        click.echo(install_command(extra), err=True)
        try:
            status = subprocess.call(package_argv(*pip_arguments(extra)))
        except FileNotFoundError:
            raise click.ClickException("there is neither pip nor uv here. Run `python -m ensurepip` first.") from None
        if status:
            sys.exit(status)


if __name__ == "__main__":
    main()
