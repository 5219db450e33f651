"""A program in Docker's place, for the quick tests: it writes down what it is asked, and starts nothing.

`make test-docker` uses a real engine. DOCKER_STAND_IN names this one's directory: `calls` lists every call, `images`
what was pulled or built, and `system`, `version` and `labels` replace those answers. `silent` makes it answer like a
client without an engine, and `plain` like one without Compose.
"""

import json
import os
import sys
import time
from pathlib import Path

PLACE = Path(os.environ["DOCKER_STAND_IN"])


def main(arguments):
    with (PLACE / "calls").open("a") as calls:
        calls.write(json.dumps(arguments) + "\n")
    if (PLACE / "silent").exists():
        sys.exit("Cannot connect to the Docker daemon at unix:///var/run/docker.sock. Is the docker daemon running?")
    match arguments:
        case ["info", *_]:
            print(read("system", "Debian GNU/Linux 12 (bookworm) [name=seccomp,profile=default]"))
        case ["version", *_]:
            print(read("version", "1.41 20.10.24+dfsg1"))
        case ["image", "inspect", image]:
            sys.exit(None if image in read("images").split() else f"Error response from daemon: No such image: {image}")
        case ["image", "inspect", "--format", _, _]:
            print(json.dumps({"Labels": json.loads(read("labels", "null"))}))
        case ["pull", *_, image] | ["tag", _, image] | ["build", *_, "--tag", image, _]:
            (PLACE / "images").write_text(f"{read('images')}\n{image}")
        case ["ps", *_]:
            print(*containers(), sep="\n")
        case ["volume" | "images", *_]:
            pass
        case ["inspect", *names]:
            print(json.dumps([containers()[name] for name in names]))
        case ["compose", "version", _]:
            sys.exit("docker: unknown command: docker compose" if (PLACE / "plain").exists() else None)
        case ["compose", "--project-name", _, "--file", file, "up", *_]:
            up(Path(file))
        case ["compose", *_, "down", "--timeout", _, "--remove-orphans"]:
            keep({})
        case ["compose", *_, "--tail", _, name]:
            print(read(f"{name}.log"))
        case ["compose", *_, "restart", "--timeout", _, _]:
            pass
        case _:
            sys.exit(f"the stand-in does not know {arguments}")


def read(name, usual=""):
    return (PLACE / name).read_text() if (PLACE / name).exists() else usual


def containers():
    """Return what `docker inspect` says of each container, by its name, which also serves as its ID."""
    return json.loads(read("containers.json", "{}"))


def keep(state):
    (new := PLACE / f"containers.{os.getpid()}").write_text(json.dumps(state))
    new.replace(PLACE / "containers.json")  # The service asks at any time.


def up(file):
    import yaml

    services = yaml.safe_load(file.read_text())["services"]
    for service in services.values():
        assert service["image"] in read("images").split(), f"{service['image']} was neither pulled nor built"
        for mount in service["volumes"]:
            assert Path(mount["source"]).exists(), f"{mount['source']} does not exist"
    now = time.strftime("%Y-%m-%dT%H:%M:%S.123456789Z", time.gmtime())
    state = {"Status": "running", "Pid": 1, "StartedAt": now, "Health": {"Status": "healthy"}}
    labels = {name: {"com.docker.compose.service": name} for name in services}
    keep({name: {"State": state, "RestartCount": 0, "Config": {"Labels": labels[name]}} for name in services})


if __name__ == "__main__":
    main(sys.argv[1:])
