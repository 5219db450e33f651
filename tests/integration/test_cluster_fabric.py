"""Three companies on Hyperledger Fabric, of which North follows cluster.md with a node that cannot see its server."""

import json
import shutil
from contextlib import ExitStack

import companies_tutorial
import numpy as np
import pytest
from fabric_programs import needs_fabric
from machines import machines, why_not
from pages import Page, Shell, activated
from waiting import wait_for

_WHY_NOT = why_not()
pytestmark = [
    *needs_fabric,
    pytest.mark.skipif(bool(_WHY_NOT), reason=f"several machines were not tried: {_WHY_NOT}"),
    pytest.mark.tff,
    pytest.mark.timeout(1200),
]
GUIDE = Page.read("cluster.md")
ROUNDS = 5
CREATE = f"""python - <<'END'
import fabric_fl as fl
from tensorflow import keras
model = keras.Sequential([keras.Input((4,)), keras.layers.Dense(1, "sigmoid")])
model.compile("sgd", "binary_crossentropy")
with fl.connect() as me:
    me.create_task("masked", model, rounds={ROUNDS})
END"""


@pytest.fixture(scope="module")
def shells(tmp_path_factory):
    names = (*companies_tutorial.HOSPITALS, "Node")
    founding = Page(Page.read("tutorial-companies.md").text.partition("## 5.")[0])
    with ExitStack() as stack:
        hosts = stack.enter_context(machines(tmp_path_factory.mktemp("m"), [f"{n.lower()}.example" for n in names]))
        shells = {}
        for seed, (name, machine) in enumerate(zip(names, hosts, strict=True)):
            variables = activated(HOME=str(machine.folder), XDG_STATE_HOME="")
            stack.callback(machine.run, "fabric-fl", "network", "down", check=False, **variables)
            shells[name] = stack.enter_context(Shell(machine.folder, variables, machine.command()))
            GUIDE.save_files(machine.folder)
            x = np.random.default_rng(seed).normal(size=(200, 4)).astype(np.float32)
            np.savez(machine.folder / "data.npz", x=x, y=(x[:, 0] > 0).astype(int))
        companies_tutorial.follow(founding, {name: shells[name] for name in names[:3]}, first=2)
        yield shells


@pytest.fixture(scope="module")
def node(shells):
    server, node = shells["North"], shells["Node"]
    settings = server.folder / ".network/north/participant.json"
    (setting,) = GUIDE.blocks("json")
    settings.write_text(settings.read_text().replace("{", "{" + setting.text + ",", 1))
    server.follow([step for step in GUIDE.steps if step.who == "the server"])
    shutil.move(server.folder / "north", node.folder)
    node.run(f"test ! -e {settings}")
    shells["South"].run(CREATE)
    return node


def test_the_nodes_folder_passes_doctor_and_has_no_secret_of_the_server(node, shells):
    server = shells["North"].folder / ".network/north"
    authorities = json.loads((server / "connection.json").read_text())["certificateAuthorities"].values()
    secrets = [registrar["enrollSecret"].encode() for each in authorities for registrar in each.get("registrar", ())]
    secrets += [key.read_bytes() for key in server.glob("**/keystore/*")]
    stored = b"".join(file.read_bytes() for file in (node.folder / "north").rglob("*") if file.is_file())

    assert [secret in stored for secret in secrets] == [False] * 3
    assert "warning" not in node.run("fabric-fl doctor --profile ~/north").out


def test_every_model_has_the_nodes_update_although_its_job_is_killed(node, shells):
    task = "masked"
    log = node.folder / f"{task}.log"
    for name in ("South", "East"):
        shells[name].start(f"python job.py {task}")
    node.run(f"touch {log}; bash job.sh {task} > {log} 2>&1 &")
    wait_for(lambda: "Model 1" in log.read_text() or "Traceback" in log.read_text(), 400)
    node.run("kill -KILL $!; wait")
    assert f"Model {ROUNDS}" not in log.read_text()

    printed = node.run(f"bash job.sh {task}")

    assert f"Model {ROUNDS}" in printed.out
    assert "FL-WARN-UNDELIVERED" not in printed.errors
    models = json.loads(shells["East"].run(f"fabric-fl models list {task} --json").out)
    assert [len(model["included"]) for model in models[1:]] == [3] * ROUNDS
    shells["South"].run(f"fabric-fl audit export {task} --out {task}.tar; fabric-fl audit verify {task}.tar")


def test_the_node_frees_the_servers_blobs(node, shells):
    blobs = shells["North"].folder / ".network/north/blobs"
    before = len(list(blobs.glob("?" * 64)))

    node.run("fabric-fl store free --all --yes --profile ~/north")

    assert len(list(blobs.glob("?" * 64))) <= before - 2 * ROUNDS


def test_doctor_on_a_copy_of_the_whole_network_says_where_it_runs_and_that_nobody_reads_the_copy(node, shells):
    ignored = shutil.ignore_patterns("*.sock", "data", "logs")
    shutil.copytree(shells["North"].folder / ".network", node.folder / ".network", symlinks=True, ignore=ignored)

    said = node.run("fabric-fl doctor").out

    assert "The network runs on another machine" in said
    assert "does not serve" in said
