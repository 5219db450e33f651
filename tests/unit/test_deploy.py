"""The Kubernetes manifests and Helm chart in deploy/: valid, least privilege, and equal to each other.

In tests/integration, `test_deploy_api_server.py` gives them to Kubernetes, and `test_deploy_processes.py` runs them.
"""

import json
import re
import subprocess
import sys
import tarfile
import tomllib
from fnmatch import fnmatch
from pathlib import Path

import jsonschema
import kubernetes_validate
import pytest
import yaml
from manifests import (
    ALL_VALUES,
    CHART,
    RELEASED_CHART,
    RELEASED_VALUES,
    ROOT,
    base,
    containers,
    helm,
    needs_helm,
    pod_templates,
    rendered,
)
from release_variants import FOLDERS

from fabric_fl import __version__

DEPLOY = ROOT / "deploy"
VALUES = yaml.safe_load((CHART / "values.yaml").read_text())
SCHEMA = json.loads((CHART / "values.schema.json").read_text())


def test_the_manifests_are_valid_by_kubernetes_own_schemas():
    for document in base().values():
        kubernetes_validate.validate(document, "1.33", strict=True)


@needs_helm
def test_the_chart_is_the_manifests_with_values():
    assignments = base()["ConfigMap", "org1-assignments"]["data"]["assignments.yaml"]

    assert rendered({"assignments": assignments, "parts": ["store", "contract"]}) == base()


@needs_helm
@pytest.mark.parametrize("values", [{}, ALL_VALUES, RELEASED_VALUES["every value"]])
def test_helm_lint_passes(values):
    done = helm("lint", "--strict", CHART, values=values)

    assert done.returncode == 0, done.stdout


@needs_helm
@pytest.mark.parametrize("name", RELEASED_VALUES)
def test_released_values_give_the_manifests_of_the_released_chart(name):
    assert rendered(RELEASED_VALUES[name]) == rendered(RELEASED_VALUES[name], RELEASED_CHART)


def test_all_values_of_the_last_released_chart_are_still_valid():
    with tarfile.open(FOLDERS[-1] / "chart.tgz") as chart:
        released = yaml.safe_load(chart.extractfile("fabric-fl/values.yaml"))

    assert released.keys() <= VALUES.keys()
    jsonschema.validate(VALUES | released, SCHEMA)


def test_the_schema_and_the_tests_have_every_value():
    assert set(SCHEMA["properties"]) - {"global", "run"} == set(VALUES) == set(ALL_VALUES)
    for values in (VALUES, ALL_VALUES, *RELEASED_VALUES.values()):
        jsonschema.validate(VALUES | values, SCHEMA)


@pytest.mark.parametrize(
    "mistake",
    [
        {"parts": ["blob"]},
        {"run": "cancer"},
        {"organisation": "Org1MSP"},
        {"storage": "50 GB"},
        {"replicas": 2},
        {"imagePullSecrets": ["registry"]},
        {"env": {"https_proxy": "http://proxy.example"}},
        {"resources": {"memory": "1Gi"}},
        {"companyCA": {"key": "ca.crt"}},
        {"store": {"port": 443}},
        {"podLabels": {"app": "another"}},
        {"networkPolicy": {"enabled": True}},
    ],
    ids=str,
)
def test_values_schema_rejects_invalid_values(mistake):
    with pytest.raises(jsonschema.ValidationError):
        jsonschema.validate(VALUES | mistake, SCHEMA)


@needs_helm
def test_each_value_arrives_where_kubernetes_reads_it():
    given, manifests = ALL_VALUES, rendered(ALL_VALUES)
    pods = pod_templates(manifests)
    by_name = containers(pods["hospital-participant"]) | containers(pods["hospital-contract"])
    volumes = pods["hospital-participant"]["spec"]["volumes"]
    (claim,) = manifests["StatefulSet", "hospital-participant"]["spec"]["volumeClaimTemplates"]
    service = manifests["Service", "hospital-store"]

    for kind, name in (("StatefulSet", "hospital-participant"), ("Deployment", "hospital-contract")):
        assert manifests[kind, name]["metadata"]["annotations"] == given["annotations"]
        labels = {"app": name, "cost-centre": "42"}
        assert pods[name]["metadata"] == {"labels": labels, "annotations": given["podAnnotations"]}
        pod = pods[name]["spec"]
        for field in (
            "imagePullSecrets",
            "nodeSelector",
            "tolerations",
            "affinity",
            "priorityClassName",
            "serviceAccountName",
        ):
            assert pod[field] == given[field]
        assert [pod["securityContext"].get(field) for field in ("runAsUser", "runAsGroup", "fsGroup")] == [
            1000,
            None,
            2000,
        ]
    for name, part in {
        "folder": given,
        "participant": given,
        "store-profile": given["store"],
        "store": given["store"],
        "contract": given["contract"],
    }.items():
        assert (by_name[name]["image"], by_name[name]["imagePullPolicy"]) == (
            part.get("image", given["image"]),
            "Always",
        )
        assert by_name[name]["resources"] == part["resources"]
    for container in (by_name["participant"], by_name["store"]):
        assert container["env"][-2:] == [{"name": "SSL_CERT_FILE", "value": "/company-ca/ca.crt"}, *given["env"]]
        assert container["envFrom"] == given["envFrom"]
        assert {"name": "company-ca", "mountPath": "/company-ca", "readOnly": True} in container["volumeMounts"]
    authorities = {"name": "authorities", "items": [{"key": "bundle.pem", "path": "ca.crt"}]}
    assert {"name": "company-ca", "configMap": authorities} in volumes
    assert volumes[-1:] == given["extraVolumes"]
    assert by_name["participant"]["volumeMounts"][-1:] == given["extraVolumeMounts"]
    assert claim["spec"]["storageClassName"] == "encrypted"
    assert manifests["ConfigMap", "hospital-assignments"]["data"] == {"assignments.yaml": given["assignments"]}
    assert service["metadata"]["annotations"] == {"lb.example/scheme": "tcp"}
    assert (service["spec"]["type"], service["spec"]["ports"][0]["port"]) == ("LoadBalancer", 443)
    assert service["spec"]["loadBalancerSourceRanges"] == ["192.0.2.0/24"]


@needs_helm
def test_a_cache_and_shared_memory_in_the_values_replace_the_charts():
    cache, memory = {"name": "XDG_CACHE_HOME", "value": "/models"}, {"name": "shm", "mountPath": "/dev/shm"}
    values = {"env": [cache], "extraVolumeMounts": [memory], "extraVolumes": [{"name": "shm", "emptyDir": {}}]}

    (pod,) = pod_templates(rendered({"assignments": "", **values})).values()

    participant = containers(pod)["participant"]
    assert [each for each in participant["env"] if each["name"] == cache["name"]] == [cache]
    assert [each for each in participant["volumeMounts"] if each["mountPath"] == "/dev/shm"] == [memory]


def test_the_store_mounts_only_its_profile_its_keys_and_the_blobs():
    mounts = containers(pod_templates(base())["org1-participant"])["store"]["volumeMounts"]

    assert {(each["name"], each.get("subPath"), each["readOnly"]) for each in mounts} == {
        ("store-profile", None, True),
        ("store-identity", None, True),
        ("store-tls", None, True),
        ("state", ".served", True),
    }


@pytest.mark.parametrize(
    ("script", "status"),
    [("exit 3", 3), ("kill -KILL $$", 137), ("trap 'exit 5' TERM; echo; while :; do sleep 0.1; done", 5)],
    ids=["failed", "killed", "stopped"],
)
def test_the_first_process_passes_on_sigterm_and_the_exit_status(script, status):
    command = [sys.executable, CHART / "files" / "first_process.py", "sh", "-c", script]

    with subprocess.Popen(command, stdout=subprocess.PIPE) as first:
        if first.stdout.readline():
            first.terminate()

    assert first.returncode == status


@needs_helm
def test_other_assignments_do_not_restart_the_pod_even_if_they_are_empty():
    assert pod_templates(rendered({"assignments": "a: 1"})) == pod_templates(rendered({"assignments": ""}))


@needs_helm
def test_assignments_and_one_task_cannot_both_be_set():
    done = helm("template", "release", CHART, values=RELEASED_VALUES["every value"] | {"assignments": ""})

    assert done.returncode == 1
    assert "`assignments` replaces `run`, but both are set" in done.stderr


@needs_helm
def test_the_pod_needs_no_claim_for_data():
    (pod,) = pod_templates(rendered({"assignments": "", "data": ""})).values()

    assert "data" not in json.dumps(pod["spec"])


@needs_helm
def test_a_network_policy_opens_only_the_ports_that_it_names():
    members = ALL_VALUES["networkPolicy"]["store"]

    manifests = rendered(ALL_VALUES | {"networkPolicy": {"store": members, "monitor": []}})

    assert manifests["NetworkPolicy", "hospital-contract"]["spec"]["ingress"] == []
    assert manifests["NetworkPolicy", "hospital-participant"]["spec"] == {
        "podSelector": {"matchLabels": {"app": "hospital-participant"}},
        "policyTypes": ["Ingress"],
        "ingress": [{"from": members, "ports": [{"port": port}]} for port in ("http", "store")],
    }


def test_pods_run_with_least_privilege():
    pods = pod_templates(base()).values()

    assert len(pods) == 2
    for pod in pods:
        assert pod["spec"]["automountServiceAccountToken"] is False
        assert pod["spec"]["securityContext"]["runAsNonRoot"]
        assert "shareProcessNamespace" not in pod["spec"], "/proc/PID/root would show the other containers' files"
        for container in containers(pod).values():
            assert container["securityContext"] == {
                "allowPrivilegeEscalation": False,
                "readOnlyRootFilesystem": True,
                "capabilities": {"drop": ["ALL"]},
            }


def test_only_one_participant_runs():
    assert base()["StatefulSet", "org1-participant"]["spec"]["replicas"] == 1


def test_versions_are_the_projects():
    about = yaml.safe_load((DEPLOY / "chart" / "Chart.yaml").read_text())
    assert {about["version"], about["appVersion"], VALUES["image"].partition(":")[2]} == {__version__}


def copied(dockerfile: Path) -> set[str]:
    """Return what an image takes from the project's folder."""
    lines = re.findall(r"^COPY (?!--from)(.+) \S+$", dockerfile.read_text(), re.MULTILINE)
    return {name for line in lines for name in line.split()}


def test_docker_context_has_only_the_copied_files_and_no_keys():
    names = copied(DEPLOY / "Dockerfile") | copied(ROOT / "chaincode" / "Dockerfile")
    lines = (ROOT / ".dockerignore").read_text().splitlines()
    ignored, *patterns = [line for line in lines if not line.startswith("#")]
    let_in = {pattern.removeprefix("!") for pattern in patterns if pattern.startswith("!")}

    assert ignored == "*"
    assert let_in == {name for name in names if Path(name).parent.as_posix() not in names}
    assert all((ROOT / name).exists() for name in names)
    assert not any(fnmatch(".network", name) for name in let_in)


def test_the_participants_image_has_every_distribution_and_extras_that_exist():
    dockerfile = DEPLOY / "Dockerfile"
    project = tomllib.loads((ROOT / "pyproject.toml").read_text())

    extras = set(re.findall(r"--extra (\w+)", dockerfile.read_text()))

    assert extras
    assert extras <= set(project["project"]["optional-dependencies"])
    assert set(project["tool"]["uv"]["workspace"]["members"]) <= copied(dockerfile)


@needs_helm
@pytest.mark.parametrize("name", ["no", "null"])
def test_a_name_that_yaml_knows_stays_text(name):
    manifests = rendered({"organisation": name, "assignments": "", "parts": ["store", "contract"]})

    volumes = pod_templates(manifests)[f"{name}-participant"]["spec"]["volumes"]
    assert {each["secret"]["secretName"] for each in volumes if "secret" in each} == {name, f"{name}-store"}
