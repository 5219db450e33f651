"""The pods' commands and probes work as plain processes on devnet, with the files that kubernetes.md asks for.

org1 runs in the pod. org2 can read org1's updates only from the pod's store.
"""

import json
import re

import numpy as np
import pytest
from click.testing import CliRunner
from manifests import ROOT, base, needs_helm, pod_templates, rendered
from pod_stand_in import Pod, secret_of
from waiting import wait_for

from fabric_fl import Participant
from fabric_fl.cli import main
from fabric_fl.learning import NumpyTrainer, describe_mlp
from fabric_fl.testing import Network

PAGE = (ROOT / "docs/operate/kubernetes.md").read_text()
TOKEN = re.search(r"`/(\S+/metrics.token)`", PAGE)[1]
X = np.random.default_rng(1).uniform(-1, 1, (40, 2)).astype(np.float32)
Y = (X[:, 0] > 0).astype(np.float32)


@pytest.fixture
def network():
    with Network(2) as network:
        yield network


def participant_pod(manifests, network, root):
    """Return org1's pod, with its Secrets, its ConfigMaps and its data."""
    folder, tls = network.organization("org1"), next(network.directory.rglob("organizations/org1/tls"))
    settings = json.loads(re.search(r"```json\n(.*?)```", PAGE, re.DOTALL)[1].replace('"/state', f'"{root}/state'))
    settings |= {"channel": network.channel, "stores": {"Org2MSP": str(network.organization("org2") / "blobs")}}
    sources = {name: each["data"] for (kind, name), each in manifests.items() if kind == "ConfigMap"}
    sources["org1"] = secret_of(folder) | {"participant.json": json.dumps(settings)}
    sources["org1-store"] = {"tls.crt": (tls / "server.crt").read_text(), "tls.key": (tls / "server.key").read_text()}
    pod = Pod(pod_templates(manifests)["org1-participant"], root, sources)
    np.savez(pod.volume("data") / "patients.npz", x=X, y=Y)
    return pod


def open_store(pod, network):
    """Start the store, register org1 and publish its address, which is all that org2 knows of that store."""
    pod.initialise()
    pod.start("store")
    pod.execute("participant", "fabric-fl", "consortium", "init")
    pod.execute("participant", "fabric-fl", "participant", "register", "Hospital 1")
    pod.execute("participant", "fabric-fl", "store", "move", f"https://localhost:{pod.ports['store']}")
    file = network.organization("org2") / "participant.json"
    file.write_text(json.dumps(json.loads(file.read_text()) | {"stores": {}}))
    pod.wait_until_ready("store")


def train_as_org2(network):
    """Create a task whose round needs both organisations, and take part until it has ended."""
    with Participant.connect(network.organization("org2"), trainer=NumpyTrainer((X, Y))) as me:
        me.register("Hospital 2")
        me.create_task("cancer", describe_mlp([2, 1], seed=1), rounds=1, min_updates=2, q=2, masking=False)
        me.run("cancer")
        assert me.ledger.latest_model("cancer").j == 1


@needs_helm
def test_the_job_for_one_task_trains(network, tmp_path):
    manifests = rendered({"run": ["cancer", "--data", "/data/patients.npz"], "parts": ["store"]})
    with participant_pod(manifests, network, tmp_path) as pod:
        open_store(pod, network)
        pod.start("participant")

        train_as_org2(network)

        assert "Org2MSP 'user.org2' from 127.0.0.1: GET" in pod.log("store")
        wait_for(lambda: "Model 1 of cancer" in pod.log("participant"))


def test_the_standing_participant_follows_new_assignments_and_survives_a_restart(network, tmp_path):
    rule = {"creators": ["Org2MSP"], "privacy": "plain", "data": str(tmp_path / "data" / "patients.npz")}
    token = tmp_path / TOKEN
    with participant_pod(base(), network, tmp_path) as pod:
        open_store(pod, network)
        pod.start("participant")
        pod.wait_until_ready("participant")
        first_token = token.read_text()

        pod.update("org1-assignments", {"assignments.yaml": json.dumps({"schema": 1, "assignments": [rule]})})
        train_as_org2(network)

        assert "Org2MSP 'user.org2' from 127.0.0.1: GET" in pod.log("store")
        assert (pod.stop("participant"), pod.stop("store")) == (0, 0)

        network.kill("devnet")  # The probes must not restart a pod that only waits for its peer.
        pod.initialise()
        pod.start("participant")
        pod.wait_until_ready("participant")

        assert token.read_text() == first_token


@needs_helm
def test_with_a_certificate_the_probes_pass_and_the_token_opens_the_metrics(network, tmp_path):
    manifests = rendered({"assignments": "{schema: 1, assignments: []}", "monitorCertificate": "org1-store"})
    with participant_pod(manifests, network, tmp_path) as pod:
        pod.initialise()
        pod.start("participant")
        pod.wait_until_ready("participant")

        token = (tmp_path / TOKEN).read_text()
        assert pod.get("/metrics", "monitor", "HTTPS", Authorization=f"Bearer {token}") == 200


def test_the_organisations_folder_follows_its_secret(network, tmp_path):
    with participant_pod(base(), network, tmp_path) as pod:
        pod.initialise()

        pod.update("org1", pod.sources["org1"] | {"cert.pem": "renewed"})

        assert pod.execute("participant", "sh", "-c", "cat $FABRIC_FL_PROFILE/msp/signcerts/cert.pem") == "renewed"


def test_a_guests_pinned_block_arrives_in_its_folder(network, tmp_path):
    with participant_pod(base(), network, tmp_path) as pod:
        pod.update("org1", pod.sources["org1"] | {"pinned.block": "a block"})
        pod.initialise()

        assert pod.execute("participant", "sh", "-c", "cat $FABRIC_FL_PROFILE/pinned.block") == "a block"


def test_the_store_gets_any_folder_of_blobs_but_no_secret_of_the_profile(network, tmp_path):
    with participant_pod(base(), network, tmp_path) as pod:
        secret = pod.sources["org1"]
        settings = json.loads(secret["participant.json"])
        settings |= {"store": "files", "store_options": {"Org2MSP": {"secret": "of a bucket"}}}
        connection = json.loads(secret["connection.json"])
        for organisation in connection["organizations"].values():
            organisation["adminPrivateKey"] = {"pem": "of the administrator"}
        pod.update(
            "org1", secret | {"participant.json": json.dumps(settings), "connection.json": json.dumps(connection)}
        )
        pod.initialise()

        pod.execute("participant", "sh", "-c", "touch $FABRIC_FL_PROFILE/files/blob")

        assert pod.execute("store", "ls", "-A", "/blobs/") == "blob\n"
        seen = pod.execute("store", "sh", "-c", "cat $FABRIC_FL_PROFILE/*.json")
        assert "enrollSecret" in secret["connection.json"]
        assert not re.search("enrollSecret|of a bucket|of the administrator", seen)


def test_the_contracts_process_passes_its_probe(tmp_path):
    arguments = ["network", "package", str(tmp_path / "contract"), "--address", "org1-contract:9999"]
    secret = {"package-id": CliRunner().invoke(main, arguments).stdout.strip(), "consortium": "Org1MSP,Org2MSP"}
    secret |= {file.name: file.read_text() for file in (tmp_path / "contract-tls").iterdir()}

    with Pod(pod_templates(base())["org1-contract"], tmp_path / "pod", {"org1-contract": secret}) as pod:
        pod.start("contract")
        pod.wait_until_ready("contract")

        assert pod.stop("contract") == 0
