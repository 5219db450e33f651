"""What tests of `participant serve` share: a small task, its data, and the monitoring port."""

import http.client
import json
from pathlib import Path

import numpy as np

import fabric_fl
from fabric_fl.learning import describe_mlp


def write_data(file: Path, seed: int = 1) -> None:
    x = np.random.default_rng(seed).uniform(-1, 1, (60, 2)).astype(np.float32)
    np.savez(file, x=x, y=(x[:, 0] > 0).astype(np.float32))


def assign(profile: Path, *entries: str) -> None:
    """Replace an organisation's assignments in one step."""
    (profile / "new.yaml").write_text(f"schema: 1\nassignments: [{', '.join(entries)}]\n")
    (profile / "new.yaml").replace(profile / "assignments.yaml")


def create(profile: Path, name: str, **fields: object) -> None:
    with fabric_fl.connect(profile) as me:
        me.create_task(name, describe_mlp([2, 4, 1], seed=1), **{"rounds": 2, "budget": 0, "patience_s": 600} | fields)


def get(port: int, path: str, host: str = "127.0.0.1", **headers: str) -> tuple[int, str]:
    """Return the status and the text of an answer; (0, "") if nothing listens."""
    connection = http.client.HTTPConnection(host, port, timeout=30)
    try:
        connection.request("GET", path, headers={name.replace("_", "-"): value for name, value in headers.items()})
        answer = connection.getresponse()
        return answer.status, answer.read().decode()
    except ConnectionError:
        return 0, ""
    finally:
        connection.close()


def health(port: int) -> dict[str, str]:
    return json.loads(get(port, "/healthz")[1] or "{}")


def metrics(port: int) -> dict[str, float]:
    lines = [line.rpartition(" ") for line in get(port, "/metrics")[1].splitlines() if not line.startswith("#")]
    return {name: float(value) for name, _, value in lines}
