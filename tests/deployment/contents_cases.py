"""The images' real contents run the demo, the README's program, the contract and the chart's pod.

This needs neither systemd nor a Docker engine. The ledger is devnet's.
"""

from __future__ import annotations

import json
import re
import subprocess
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest
from images import ROOT, Image, Images, Mount, scratch_folder
from machines import Machine, machines
from manifests import pod_templates, rendered
from pod_stand_in import PodInImage, secret_of
from private_keys import secrets_seen
from torch_program import CREATE, IMAGE, PAGE, assignments, await_report, torch_image

from fl_chaincode.release import rules_digest

pytestmark = pytest.mark.timeout(2400)

COMMAND = str(Path(sys.executable).with_name("fabric-fl"))


@pytest.fixture
def machine() -> Iterator[Machine]:
    with scratch_folder() as folder, machines(folder, ["site"]) as (made,):
        yield made


@pytest.fixture
def site(machine: Machine) -> Iterator[Machine]:
    """A machine with a network, on which org1 validates, and reads the store of org2's pod."""
    machine.run(COMMAND, "network", "up", "--engine", "devnet", "--orgs", "2")
    for name in ("org1", "org2"):
        machine.run(COMMAND, "participant", "register", name, "--profile", f".network/{name}")
    profile = machine.folder / ".network" / "org1"
    settings = json.loads((profile / "participant.json").read_text())
    (profile / "participant.json").write_text(json.dumps(settings | {"stores": {"Org2MSP": "https://localhost:7053"}}))
    (profile / "assignments.yaml").write_text(assignments({"tasks": ["pod"]}))
    with machine.start(COMMAND, "participant", "serve", "--monitor", "off", "--profile", str(profile)) as validator:
        try:
            yield machine
        finally:
            validator.terminate()
            print(*validator.communicate())
            machine.run(COMMAND, "network", "down")


def run_in(image: Image, machine: Machine, *command: str) -> str:
    """Run a command as `docker run --read-only --tmpfs /tmp` does, and return its output."""
    (temporary := machine.folder / "tmp").mkdir(exist_ok=True)
    temporary.chmod(0o1777)
    mounts = [Mount(temporary, "/tmp"), Mount(machine.folder / "hosts", "/etc/hosts", is_read_only=True)]
    words = [*machine.in_network, *image.container(command, {}, mounts)]
    done = subprocess.run(words, stdin=subprocess.DEVNULL, capture_output=True, text=True, check=False)
    assert done.returncode == 0, done.stdout + done.stderr
    return done.stdout


def whole_image(images: Images) -> Image:
    return images.build("fabric-fl", ROOT / "deploy" / "Dockerfile", ROOT)


def test_the_image_runs_the_demo_with_tensorflow_federated(machine: Machine, images: Images) -> None:
    printed = run_in(whole_image(images), machine, "python", "-m", "demo", "--output", "/tmp")

    assert re.search(r"holds: \d+ blocks checked, 6 rounds recomputed bit for bit", printed), printed
    assert "numpy" not in printed


def test_the_image_runs_the_readmes_first_program(machine: Machine, images: Images) -> None:
    printed = run_in(whole_image(images), machine, "python", "examples/digits.py")

    assert float(re.search(r"accuracy on other images: (\S+)", printed)[1]) > 0.8


def test_the_contracts_image_has_the_present_rules(machine: Machine, images: Images) -> None:
    image = images.build("fabric-fl-chaincode", ROOT / "chaincode" / "Dockerfile", ROOT)
    ask = "from fl_chaincode.release import rules_digest; print(rules_digest())"

    assert "CHAINCODE_ID" in run_in(image, machine, *image.entrypoint, "--help")
    assert run_in(image, machine, "/opt/chaincode/bin/python", "-c", ask).strip() == rules_digest()
    assert run_in(image, machine, "/opt/chaincode/bin/python", "--version").startswith("Python 3.15.")


def test_the_pod_runs_the_program_and_its_store_sees_no_other_key(site: Machine, images: Images) -> None:
    torch_image(images)
    network = site.folder / ".network"
    settings = json.loads(re.search(r"```json\n(.*?)```", PAGE, re.DOTALL)[1]) | {"msp_id": "Org2MSP"}
    (tls,) = network.rglob("organizations/org2/tls")
    sources = {
        "org2": secret_of(network / "org2") | {"participant.json": json.dumps(settings)},
        "org2-store": {"tls.crt": (tls / "server.crt").read_text(), "tls.key": (tls / "server.key").read_text()},
        "org2-assignments": {"assignments.yaml": assignments({"program": ["python", "../app/train.py"]})},
    }
    values = {"image": IMAGE, "organisation": "org2", "assignments": "", "parts": ["store"]}
    values["env"] = [{"name": "WARD", "value": "8"}, {"name": "OMP_NUM_THREADS", "value": "1"}]
    template = pod_templates(rendered(values))["org2-participant"]

    with scratch_folder() as root, PodInImage(template, root, sources, images, site) as pod:
        pod.initialise()
        pod.start("store")
        pod.start("participant")
        pod.wait_until_ready("participant")
        pod.execute("participant", "python", "-c", CREATE, "pod", "Org1MSP", "Org2MSP")

        state = pod.volume("state")
        report = await_report(state / "work" / "pod.json", lambda: pod.log("participant"))
        assert (report["variables"]["WARD"], report["cache"]) == ("8", "/state/cache/torch/hub")
        assert "Uid:\t65532" in report["status"]
        assert (state / "cache/torch/hub/checkpoints/published.pt").exists()
        assert (state / "work" / "pod.pt").exists()
        assert '"finished"' in pod.execute("participant", "fabric-fl", "task", "show", "pod", "--format", "json")
        assert "Org1MSP 'user.org1' from 127.0.0.1: GET" in pod.log("store")
        seen = secrets_seen(lambda *command: pod.execute("store", *command), state / "private", network / "org2")
        assert seen == {"/identity/keystore/priv_sk", "/tls/tls.key"}
        assert (pod.stop("participant"), pod.stop("store")) == (0, 0)
