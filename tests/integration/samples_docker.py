"""Stands in for `docker` in fabric-samples' network.sh: it runs the services of the Compose files as processes.

It is meant for a network namespace that has only loopback, in which GATEWAY and the containers' names lead here.
"""

import os
import re
import shlex
import subprocess
import sys
from pathlib import Path

import yaml

GATEWAY = "172.18.0.1"


def start(name, service, samples):
    """Start a service, with the paths of its container translated into those of this machine."""
    data = samples / "containers" / name
    data.mkdir(parents=True)
    mounts = {
        "/var/hyperledger/production": data,
        "/opt/hyperledger/ccaas_builder": samples / "builders" / "ccaas",
    }
    for volume in service["volumes"]:
        outside, _, inside = volume.partition(":")
        if outside.startswith("."):
            mounts[inside] = (samples / "test-network" / "compose" / outside).resolve()
    paths = re.compile("|".join(map(re.escape, sorted(mounts, key=len, reverse=True))))

    def translated(text):
        return paths.sub(lambda match: str(mounts[match[0]]), text)

    variables = dict(translated(variable).split("=", 1) for variable in service["environment"])
    variables.pop("CORE_VM_ENDPOINT", None)  # There is no Docker daemon, and no peer may look for one.
    for file in Path(variables.get("FABRIC_CFG_PATH", samples / "config")).glob("*.yaml"):
        settings = yaml.safe_load(translated(file.read_text()))
        settings.pop("vm", None)
        (data / file.name).write_text(yaml.safe_dump(settings))
    variables |= {"FABRIC_CFG_PATH": str(data), "PATH": os.environ["PATH"]}
    with (data / "log").open("w") as log:
        subprocess.Popen(shlex.split(service["command"]), cwd=data, env=variables, stdout=log, stderr=log)


def up(files):
    services = {}
    for file in files:
        for name, service in yaml.safe_load(Path(file).read_text())["services"].items():
            merged = services.setdefault(name, {})
            for key, value in service.items():
                merged[key] = merged.get(key, []) + value if isinstance(value, list) else value
    for name, service in services.items():
        start(name, service, Path.cwd().parent)


def main(arguments):
    match arguments:
        case ["compose", *options, "up", "-d"]:
            up(options[1::2])
        case ["run", "--rm", _, program, "version"]:
            subprocess.run([program, "version"], check=True)
        case ["network", "inspect", "fabric_test", *_]:
            print(GATEWAY)
        case ["info"] | ["ps", *_]:
            pass
        case _:
            sys.exit(f"the stand-in does not know docker {shlex.join(arguments)}")


if __name__ == "__main__":
    main(sys.argv[1:])
