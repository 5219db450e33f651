"""The manifests in deploy/base, and those that Helm renders from the chart."""

import json
import os
import shutil
import subprocess
import tempfile
from pathlib import Path

import pytest
import yaml

ROOT = Path(__file__).parents[2]
CHART = ROOT / "deploy" / "chart"
RELEASED_CHART = ROOT / "tests" / "released" / "dd02d903" / "chart.tgz"

RELEASED_VALUES = {
    "only an image": {"image": "registry.example/fabric-fl:0.3.0"},
    "every value": {
        "image": "registry.example/fabric-fl:0.3.0",
        "organisation": "hospital",
        "run": ["sugar", "--data", "/data/sugar.csv", "--holdout", "0.2"],
        "data": "tables",
        "storage": "5Gi",
        "parts": ["blobs", "contract"],
    },
}
"""Values files for the released chart."""

ALL_VALUES = yaml.safe_load(r"""
image: registry.example/fabric-fl:1
imagePullPolicy: Always
imagePullSecrets: [{name: registry}]
organisation: hospital
assignments: "# {{ not a template }}\nsize: 1000000\n  \"Größe\": 1e-5\n"
data: tables
storage: 5Gi
storageClass: encrypted
parts: [store, contract, blobs]
resources: {limits: {memory: 1Gi, nvidia.com/gpu: 1}}
extraVolumes: [{name: scans, persistentVolumeClaim: {claimName: scans}}]
extraVolumeMounts: [{name: scans, mountPath: /scans, readOnly: true}]
monitorCertificate: monitor
env: [{name: https_proxy, value: "http://proxy.example:3128"}]
envFrom: [{secretRef: {name: bucket}}]
companyCA: {configMap: authorities, key: bundle.pem}
store:
  resources: {limits: {memory: 300Mi}}
  service:
    type: LoadBalancer
    port: 443
    annotations: {lb.example/scheme: tcp}
    loadBalancerSourceRanges: [192.0.2.0/24]
contract:
  image: registry.example/fabric-fl:0
  resources: {limits: {memory: 400Mi}}
annotations: {owner.example/team: research}
podAnnotations: {backup.example/volumes: state}
podLabels: {cost-centre: "42"}
nodeSelector: {kubernetes.io/arch: amd64}
tolerations: [{key: dedicated, operator: Exists}]
affinity:
  nodeAffinity:
    requiredDuringSchedulingIgnoredDuringExecution:
      nodeSelectorTerms: [{matchExpressions: [{key: zone, operator: In, values: [a]}]}]
priorityClassName: research
serviceAccountName: buckets
podSecurityContext: {runAsUser: 1000, fsGroup: 2000}
networkPolicy:
  store: [{ipBlock: {cidr: 192.0.2.0/24}}]
  monitor: [{namespaceSelector: {matchLabels: {kubernetes.io/metadata.name: monitoring}}}]
  contract: [{podSelector: {matchLabels: {app: peer}}}]
""")

needs_helm = pytest.mark.skipif(shutil.which("helm") is None, reason="helm is not on the PATH")


def helm(*arguments, values=None, kubeconfig=os.devnull):
    """Run Helm without the user's settings, so that it can reach only the cluster in `kubeconfig`."""
    with tempfile.TemporaryDirectory() as home:
        return subprocess.run(
            ["helm", *arguments, "--values", "-"],
            input=json.dumps(values or {}),
            env={"PATH": os.environ["PATH"], "HOME": home, "KUBECONFIG": str(kubeconfig)},
            capture_output=True,
            text=True,
            check=False,
        )


def rendered(values, chart=CHART):
    """Return the chart's manifests by kind and name."""
    done = helm("template", "release", chart, values=values)
    assert done.returncode == 0, done.stderr
    return _by_kind_and_name(done.stdout)


def base():
    """Return the manifests of deploy/base by kind and name."""
    return _by_kind_and_name("---\n".join(path.read_text() for path in sorted(ROOT.glob("deploy/base/*.yaml"))))


def pod_templates(manifests):
    """Return the workloads' templates of pods, by the workload's name."""
    return {
        name: each["spec"]["template"] for (_, name), each in manifests.items() if "template" in each.get("spec", ())
    }


def containers(template):
    """Return a pod's containers by name, starting with its init containers."""
    return {
        each["name"]: each for each in (*template["spec"].get("initContainers", ()), *template["spec"]["containers"])
    }


def _by_kind_and_name(text):
    return {(each["kind"], each["metadata"]["name"]): each for each in yaml.safe_load_all(text) if each}
