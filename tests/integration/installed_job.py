"""Use an installation from within its environment: load all commands, run a task, and read its page.

It runs where neither pytest nor the project's other helpers are installed.
"""

import re
import sys
import urllib.request
from pathlib import Path

import click
import numpy as np

import fabric_fl as fl
from fabric_fl.cli import main
from fabric_fl.learning import describe_mlp

sys.path.append(str(Path(__file__).parents[1] / "support"))

from coordinator_command import serving


def load(command: click.Command, context: click.Context) -> None:
    """Import a command and all below it, and format their help."""
    command.get_help(context)
    for name in command.list_commands(context) if isinstance(command, click.Group) else ():
        below = command.get_command(context, name)
        load(below, click.Context(below, context, name))


load(main, click.Context(main))

features = np.random.default_rng(0).normal(size=(300, 4))
data = {name: (features[n::3], features[n::3, 0] > 0) for n, name in enumerate(["North", "South", "East"])}
with fl.local_network(list(data)) as network:
    network["North"].create_task("signs", describe_mlp([4, 8, 1]), rounds=2)
    network.train("signs", data)
    with serving(network["North"].profile) as (_, url):
        opener = urllib.request.build_opener(urllib.request.ProxyHandler({}))
        with opener.open(f"{url}/tasks/signs", timeout=120) as page:
            print(re.sub(r"<[^>]*>", "", page.read().decode()))
