"""A real Kubernetes API server accepts the chart, in namespaces that enforce the Pod Security level `restricted`.

There is no node and no controller, so nothing is started. conda-forge has the programs, in `kubernetes-server`,
`kubernetes-client`, `kubernetes-helm` and `etcd`.
"""

import json
import os
import secrets
import shutil
import subprocess
from contextlib import ExitStack

import pytest
from ccaas_tls import issue
from manifests import ALL_VALUES, CHART, RELEASED_CHART, RELEASED_VALUES, base, helm, pod_templates, rendered
from waiting import wait_for

from hlf.osutil import child_process
from hlf.osutil.ports import free_ports

pytestmark = pytest.mark.skipif(
    not all(map(shutil.which, ("kube-apiserver", "etcd", "kubectl", "helm"))),
    reason="kube-apiserver, etcd, kubectl or helm is not on PATH: no Kubernetes API server checked the chart",
)

CASES = {
    "defaults": {},
    "all values": ALL_VALUES,
    "one task and the store": {"parts": ["store"], "data": "", "networkPolicy": {"monitor": []}},
    **{f"released, {name}": values for name, values in RELEASED_VALUES.items()},
}


class Cluster:
    """Clients of the API server in `kubeconfig`, which work in one namespace."""

    def __init__(self, kubeconfig, namespace="default"):
        self.kubeconfig, self.namespace = kubeconfig, namespace

    def kubectl(self, *arguments, text=""):
        return subprocess.run(
            ["kubectl", "--kubeconfig", self.kubeconfig, "--namespace", self.namespace, *arguments],
            input=text,
            env={"PATH": os.environ["PATH"], "HOME": str(self.kubeconfig.parent)},
            capture_output=True,
            text=True,
            check=False,
        )

    def objections(self, documents):
        """Create these objects, and return the server's errors and warnings, also those about pods' templates."""
        text = "\n".join(map(json.dumps, documents))
        done = self.kubectl("create", "--validate=strict", "--warnings-as-errors", "--filename", "-", text=text)
        assert bool(done.returncode) == bool(done.stderr)
        return done.stderr

    def install(self, chart, values, *options):
        arguments = ("upgrade", "--install", "release", chart, "--namespace", self.namespace, *options)
        done = helm(*arguments, values=values, kubeconfig=self.kubeconfig)
        assert (done.returncode, done.stderr) == (0, "")
        return done.stdout

    def get(self, *what):
        return json.loads(self.kubectl("get", *what, "--output", "json").stdout)


@pytest.fixture(scope="module")
def kubeconfig(tmp_path_factory):
    folder, token = tmp_path_factory.mktemp("kubernetes"), secrets.token_hex()
    tls, (port, clients, peers) = issue(folder, "server"), free_ports(3)
    (folder / "tokens.csv").write_text(f"{token},admin,1,system:masters\n")
    server = {"server": f"https://127.0.0.1:{port}", "certificate-authority": str(tls.ca_file)}
    settings = {
        "clusters": [{"name": "test", "cluster": server}],
        "users": [{"name": "test", "user": {"token": token}}],
        "contexts": [{"name": "test", "context": {"cluster": "test", "user": "test"}}],
        "current-context": "test",
    }
    file = folder / "kubeconfig"
    file.touch(0o600)
    file.write_text(json.dumps(settings))
    programs = {
        "etcd": {
            "listen-client-urls": f"http://127.0.0.1:{clients}",
            "advertise-client-urls": f"http://127.0.0.1:{clients}",
            "listen-peer-urls": f"http://127.0.0.1:{peers}",
            "initial-advertise-peer-urls": f"http://127.0.0.1:{peers}",
            "initial-cluster": f"default=http://127.0.0.1:{peers}",
        },
        "kube-apiserver": {
            "etcd-servers": f"http://127.0.0.1:{clients}",
            "bind-address": "127.0.0.1",
            "advertise-address": "127.0.0.1",
            "endpoint-reconciler-type": "none",  # The others reject a loopback address.
            "secure-port": port,
            "tls-cert-file": tls.cert_file,
            "tls-private-key-file": tls.key_file,
            "token-auth-file": "tokens.csv",
            "authorization-mode": "RBAC",
            "service-account-issuer": "https://issuer.example",
            "service-account-key-file": tls.cert_file,
            "service-account-signing-key-file": tls.key_file,
            "service-cluster-ip-range": "10.96.0.0/24",
        },
    }
    with ExitStack() as stack:
        log, processes = stack.enter_context((folder / "log").open("wb")), []
        for program, options in programs.items():
            command = [program, *(f"--{name}={value}" for name, value in options.items())]
            processes.append(child_process.start(command, cwd=folder, env={"PATH": os.environ["PATH"]}, output=log))
            stack.callback(child_process.end, processes[-1])

        def is_ready():
            assert all(process.poll() is None for process in processes), (folder / "log").read_text()
            return Cluster(file).kubectl("get", "--raw", "/readyz").stdout == "ok"

        wait_for(is_ready, 180)
        assert Cluster(file).kubectl("create", "priorityclass", ALL_VALUES["priorityClassName"]).returncode == 0
        yield file


@pytest.fixture
def cluster(kubeconfig):
    """A new namespace that enforces `restricted`, with the service accounts that the pods name."""
    cluster = Cluster(kubeconfig, f"test-{secrets.token_hex(4)}")
    labels = {f"pod-security.kubernetes.io/{mode}": "restricted" for mode in ("enforce", "warn")}
    needed = [resource("Namespace", cluster.namespace, labels=labels)]
    needed += [resource("ServiceAccount", name) for name in ("default", ALL_VALUES["serviceAccountName"])]
    assert cluster.objections(needed) == ""
    return cluster


def resource(kind, name, **metadata):
    return {"apiVersion": "v1", "kind": kind, "metadata": {"name": name, **metadata}}


def pods_of(manifests):
    """Return the pods that Kubernetes' controllers would create. Pod Security is enforced only on pods."""
    pods = []
    for name, template in pod_templates(manifests).items():
        claims = manifests.get(("StatefulSet", name), {}).get("spec", {}).get("volumeClaimTemplates", ())
        volumes = [{"name": each["metadata"]["name"], "persistentVolumeClaim": {"claimName": name}} for each in claims]
        spec = template["spec"] | {"volumes": template["spec"]["volumes"] + volumes}
        pods.append(resource("Pod", name, **template["metadata"]) | {"spec": spec})
    return pods


@pytest.mark.parametrize("case", [*CASES, "deploy/base"])
def test_the_server_accepts_the_manifests_and_their_pods_without_a_warning(cluster, case):
    manifests = rendered(CASES[case]) if case in CASES else base()

    assert cluster.objections([*manifests.values(), *pods_of(manifests)]) == ""
    assert len(cluster.get("pods")["items"]) == len(pod_templates(manifests)) > 0


def test_the_server_rejects_a_misspelt_field(cluster):
    manifests = rendered({"tolerations": [{"operator": "Exists", "efect": "NoSchedule"}]})

    assert 'unknown field "spec.template.spec.tolerations[0].efect"' in cluster.objections(manifests.values())


def test_the_server_rejects_a_pod_that_runs_as_root(cluster):
    manifests = rendered({"podSecurityContext": {"runAsUser": 0}})

    assert 'Warning: would violate PodSecurity "restricted' in cluster.objections(manifests.values())
    assert 'forbidden: violates PodSecurity "restricted' in cluster.objections(pods_of(manifests))


def test_a_released_installation_is_upgraded_unchanged_and_then_to_the_standing_participant(cluster):
    workload = ("statefulset", "hospital-participant")
    cluster.install(RELEASED_CHART, RELEASED_VALUES["every value"])
    released = cluster.get(*workload)

    notes = cluster.install(CHART, {}, "--reuse-values")

    assert "hospital takes part only in the task sugar" in notes
    assert cluster.get(*workload)["spec"] == released["spec"]

    values = {name: value for name, value in RELEASED_VALUES["every value"].items() if name != "run"}
    notes = cluster.install(CHART, values | {"assignments": "", "parts": ["store", "contract"]})

    standing = cluster.get(*workload)
    assert "hospital takes part in the tasks that it has agreed to" in notes
    assert standing["metadata"]["uid"] == released["metadata"]["uid"]
    commands = [each["command"][-2:] for each in standing["spec"]["template"]["spec"]["containers"]]
    assert commands == [["participant", "serve"], ["store", "serve"]]
