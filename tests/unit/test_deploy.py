"""The Kubernetes manifests and Helm chart in deploy/: valid, least privilege, and equal to each other."""

import json
import re
import shutil
import subprocess
import tomllib
from fnmatch import fnmatch
from pathlib import Path

import click
import jsonschema
import kubernetes_validate
import pytest
import yaml

from fabric_fl import __version__
from fabric_fl.cli.participant import run

ROOT = Path(__file__).parents[2]
DEPLOY = ROOT / "deploy"
VALUES = yaml.safe_load((DEPLOY / "chart" / "values.yaml").read_text())
PARTS = {"blobs", "contract"}


def base():
    return [
        document for path in sorted(DEPLOY.glob("base/*.yaml")) for document in yaml.safe_load_all(path.read_text())
    ]


def pods():
    return [document["spec"]["template"]["spec"] for document in base() if "template" in document["spec"]]


def rendered(template, values):
    """Return what Helm makes of a template that only has values, JSON of values, and parts that may be left out."""
    parts = re.split(r'^\{\{- (?:if has "(\w+)" \.Values\.parts|end) \}\}\n', template, flags=re.MULTILINE)
    text = "".join(
        text
        for text, part in zip(parts[::2], [None, *parts[1::2]], strict=True)
        if part is None or part in values["parts"]
    )
    text = re.sub(r"\{\{ toJson \.Values\.(\w+) \}\}", lambda match: json.dumps(values[match[1]]), text)
    text = re.sub(r"\{\{ \.Values\.(\w+) \}\}", lambda match: values[match[1]], text)
    assert "{{" not in text
    return [document for document in yaml.safe_load_all(text) if document]


def chart(values):
    return [
        document
        for path in sorted(DEPLOY.glob("chart/templates/*.yaml"))
        for document in rendered(path.read_text(), values)
    ]


def test_the_manifests_are_valid_by_kubernetes_own_schemas():
    for document in base():
        kubernetes_validate.validate(document, "1.33", strict=True)


def test_the_chart_is_the_manifests_with_values():
    assert chart({**VALUES, "parts": sorted(PARTS)}) == base()
    alone = chart(VALUES)
    assert [document["kind"] for document in alone] == ["StatefulSet"]
    assert [container["name"] for container in alone[0]["spec"]["template"]["spec"]["containers"]] == ["participant"]
    kubernetes_validate.validate(alone[0], "1.33", strict=True)


@pytest.mark.skipif(shutil.which("helm") is None, reason="helm is not on the PATH")
def test_helm_makes_the_same_of_the_chart():
    command = ["helm", "template", "org1", DEPLOY / "chart", "--set", f"parts={{{','.join(sorted(PARTS))}}}"]
    made = subprocess.run(command, capture_output=True, text=True, check=True).stdout
    documents = {(each["kind"], each["metadata"]["name"]): each for each in yaml.safe_load_all(made) if each}
    assert documents == {(each["kind"], each["metadata"]["name"]): each for each in base()}


def test_values_schema_rejects_invalid_values():
    schema = json.loads((DEPLOY / "chart" / "values.schema.json").read_text())
    jsonschema.validate(VALUES, schema)
    mistakes = {"parts": ["blob"], "run": "cancer", "organisation": "Org1MSP", "storage": "50 GB", "replicas": 2}
    for name, value in mistakes.items():
        with pytest.raises(jsonschema.ValidationError):
            jsonschema.validate({**VALUES, name: value}, schema)


def test_pods_run_with_least_privilege():
    assert len(pods()) == 2
    for pod in pods():
        assert pod["automountServiceAccountToken"] is False
        assert pod["securityContext"]["runAsNonRoot"]
        for container in pod["containers"]:
            assert container["securityContext"] == {
                "allowPrivilegeEscalation": False,
                "readOnlyRootFilesystem": True,
                "capabilities": {"drop": ["ALL"]},
            }


def test_one_participant_runs_a_command_that_exists():
    participant = next(document for document in base() if document["kind"] == "StatefulSet")
    assert participant["spec"]["replicas"] == 1
    container = participant["spec"]["template"]["spec"]["containers"][0]
    assert 'fabric-fl participant run --wait "$@"' in container["command"][2]
    with run.make_context("run", ["--wait", *container["args"], "--profile", "/organisation"]) as context:
        assert isinstance(context, click.Context)
        assert (context.params["task"], context.params["wait"]) == ("cancer", True)


def test_versions_are_the_projects():
    about = yaml.safe_load((DEPLOY / "chart" / "Chart.yaml").read_text())
    assert {about["version"], about["appVersion"], VALUES["image"].partition(":")[2]} == {__version__}


def copied(dockerfile: Path) -> set[str]:
    """Return what an image takes from the project's folder."""
    lines = re.findall(r"^COPY (?!--from)(.+) \S+$", dockerfile.read_text(), re.MULTILINE)
    return {name for line in lines for name in line.split()}


@pytest.mark.parametrize("folder", ["deploy", "chaincode"])
def test_docker_context_has_only_the_copied_files_and_no_keys(folder):
    names = copied(ROOT / folder / "Dockerfile")
    lines = (ROOT / folder / "Dockerfile.dockerignore").read_text().splitlines()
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
