"""docs/operate/existing-channel.md as printed, on the network of bank_network/up.sh, which none of our code configures.

Nord's key is only in SoftHSM, and its first peer is killed during each task. Berg uses its own CA.
With KEEP_EXPORT=1, the run replaces tests/vectors/bank_network.tar.xz, which CI verifies.
"""

import json
import lzma
import os
import shutil
import subprocess
from contextlib import ExitStack
from pathlib import Path

import numpy as np
import pytest
from fabric_programs import needs_fabric
from node_programs import needs_node, node_environment
from pages import ROOT, Page, Shell, activated
from soft_hsm import PIN, needs_softhsm, new_token
from waiting import wait_for

import fabric_fl as fl
from fabric_fl.learning import describe_mlp
from fabric_fl.ledger import LedgerRefused
from fabric_fl.network.engine import FABRIC_PROGRAMS, find_program
from hlf.gateway.orderer import ordered_height
from hlf.osutil.ports import free_ports
from hlf.profile import ConnectionProfile

pytestmark = [
    *needs_fabric,
    needs_softhsm,
    needs_node("another application"),
    pytest.mark.tff,
    pytest.mark.timeout(1800),
]

HERE = Path(__file__).parent
BANKS = ("Nord", "See", "Berg")
ROUNDS = 4
PLAIN = {"rounds=4)": "rounds=4, masking=False)", 'records["y"]))': 'records["y"]), accept="plain-updates")'}
"""The Keras task is plain, so that there are updates which the insurer must not read."""
PAGE = Page.read("existing-channel.md").replacing({"0.0.0.0:": "127.0.0.1:"} | PLAIN)
DOCTOR = "fabric-fl doctor --profile hospital"


def steps(heading):
    found = [step.text for step in PAGE.steps if step.heading.startswith(heading)]
    assert found, heading
    return found


@pytest.fixture(scope="module")
def variables():
    if "Version: v2." in subprocess.check_output([find_program("orderer", os.environ), "version"], text=True):
        pytest.skip("a peer of Fabric 3.0 or newer is neither on PATH nor in FABRIC_BIN")
    return activated(*{find_program(name, os.environ).parent for name in FABRIC_PROGRAMS})


@pytest.fixture(scope="module")
def network(variables, tmp_path_factory):
    """The shell of the network's operator."""
    modules = node_environment(HERE / "node_shim", "another application")["NODE_PATH"]
    own = {"NODE_PATH": modules, "PORTS": " ".join(map(str, free_ports(40)))}
    with Shell(tmp_path_factory.mktemp("network"), variables | own) as shell:
        shell.run(f". '{HERE}/bank_network/up.sh'; . '{HERE}/bank_network/claims.sh'")
        yield shell


def write_records(folder, seed):
    generator = np.random.default_rng(seed)
    x = generator.normal(size=(300, 2)).astype("float32")
    y = (x[:, 0] + generator.normal(0, 0.5, 300) > 0).astype(int)
    np.savez(folder / "records.npz", x=x, y=y)
    table = np.column_stack([55 + 10 * x[:, 0], 80 + 10 * x[:, 1], y])
    np.savetxt(folder / "patients.csv", table, "%.1f,%.1f,%d", header="age,weight (kg),sick", comments="")


@pytest.fixture(scope="module")
def banks(network, variables, tmp_path_factory):
    """Each bank's shell, after steps 1 to 6."""
    (package,), (contract,), (approve, commit), (enrol, *files), (register,) = map(steps, "13456")
    with ExitStack() as stack:
        shells = {}
        for seed, name in enumerate(BANKS):
            folder, own = tmp_path_factory.mktemp(name), network.folder / name
            write_records(folder, seed)
            PAGE.save_files(folder)
            shutil.copy(own / "store/tls.pem", folder / "server.crt")
            shutil.copy(own / "store/tls.key", folder / "server.key")
            shell = shells[name] = stack.enter_context(Shell(folder, variables))
            shell.run(f". {own}/env; NAME={name} MEMBERS=NordMSP,SeeMSP,BergMSP STORES={{}}")
            shell.run(f"{package}{contract.strip()} > contract.log 2>&1 &\n{approve}")
            shell.run("".join([*(steps("Your company's own CA") if name == "Berg" else [enrol]), *files]))
        nord = shells["Nord"]
        nord.run(f"export SOFTHSM2_CONF={new_token(nord.folder)} CORE_PEER_BCCSP_PKCS11_PIN={PIN}")
        nord.run("".join([commit, *steps("A second peer"), *steps("A key in an HSM")]))
        assert not list(nord.folder.glob("hospital/msp/keystore/*"))
        for shell in shells.values():
            shell.run(register)
            shell.run(f"{steps('Serve your store')[0].strip()} > store.log 2>&1 &")
        yield shells


def train_while_a_peer_dies(network, banks, task, command):
    def newest_model():
        try:
            return see.ledger.latest_model(task).j
        except LedgerRefused:  # The initial counts come first.
            return 0

    for shell in banks.values():
        shell.start(command)
    with fl.connect(banks["See"].folder / "hospital") as see:
        wait_for(lambda: newest_model() >= ROUNDS // 2, 400, 0.2)
        network.run("kill_peer Nord/peer0")
        assert newest_model() < ROUNDS
        network.run(f"claim offer {task}")
        for shell in banks.values():
            assert PIN not in str(shell.finish())
        assert newest_model() == ROUNDS
        return see.ledger.task(task)


@pytest.fixture(scope="module")
def trained(network, banks):
    """The masked task and the Keras task, both finished. Nord's first peer stays down."""
    (create, take_part), see = steps("7"), banks["See"]
    draft, create = create.splitlines()
    see.run(f"{draft}; echo 'rounds: {ROUNDS}' >> task.yaml; {create} > created.log 2>&1 &")
    masked = train_while_a_peer_dies(network, banks, "sick", take_part)
    network.run("start_peer Nord/peer0")
    see.run("python create.py")
    wait_for(lambda: not complaints(banks["Nord"]), 120, 1)
    return masked, train_while_a_peer_dies(network, banks, "risk", "python train.py")


def complaints(shell, doctor=DOCTOR):
    printed = shell.run(f"{doctor} || true").out
    assert printed
    return [line for line in printed.splitlines() if line.startswith(("problem", "warning"))]


def test_a_masked_task_and_a_keras_task_outlive_a_peer(trained):
    masked, keras = trained
    assert masked.masking
    assert "keras" in keras.model.kind


@pytest.mark.parametrize("task", ["sick", "risk"])
def test_the_audit_and_the_models_proof_hold(network, banks, trained, task):
    nord, folder = banks["Nord"], network.folder
    nord.run(f"cat {folder}/{{Group,Berg,Insurer,Ordering}}/ca.pem > roots.pem")
    nord.run(f"cat {folder}/{{Nord,See,Berg}}/ca.pem > members.pem")
    nord.run(f"fabric-fl audit export {task} {task}.tar --profile hospital")
    nord.run(f"fabric-fl models export {task} --out {task}.npz --profile hospital")

    audit = json.loads(nord.run(f"fabric-fl audit verify {task}.tar --roots roots.pem --json").out)
    proof = json.loads(nord.run(f"fabric-fl models verify {task}.npz --roots members.pem --json").out)

    assert (audit["holds"], audit["recomputed"], len(audit["rounds"]), proof["holds"]) == (True, True, ROUNDS, True)
    assert {each["chaincode"]: each["transactions"] for each in audit["unjudged"]}["claims"] == 7
    if os.environ.get("KEEP_EXPORT") and task == "sick":
        nord.run("fabric-fl audit export sick short.tar --until-task-end --profile hospital")
        (ROOT / "tests/vectors/bank_network.tar.xz").write_bytes(
            lzma.compress((nord.folder / "short.tar").read_bytes())
        )


def test_the_insurer_registers_and_can_neither_train_nor_create_a_task_nor_read_an_update(
    network, variables, banks, trained, tmp_path
):
    _, *files = steps("5")
    enrol = steps("Your company's own CA")[0].replace("OU=client", "OU=Client/OU=client")  # Its MSP has the first.
    write_records(tmp_path, 9)
    with Shell(tmp_path, variables) as shell:
        shell.run(f". {network.folder}/Insurer/env; STORES={{}}")
        shell.run("".join([enrol, *files]))
        registered = shell.run("fabric-fl participant register Insurer --profile hospital").out
    model = describe_mlp([2, 1])

    assert "has no rights until a majority runs `fabric-fl consortium vote add InsurerMSP`" in registered
    with fl.connect(banks["See"].folder / "hospital") as see, fl.connect(tmp_path / "hospital") as insurer:
        wait_for(lambda: len(see.ledger.participants()) == 4)
        assert see.create_task("next", model, masking=False).trainers == ("BergMSP", "NordMSP", "SeeMSP")
        with pytest.raises(fl.FabricFLError, match=r"FL-TASK-OUTSIDE|FL-PARTICIPANT-INACTIVE|neither"):
            insurer.train("next", tmp_path / "records.npz", wait=True)
        see.ledger.cancel_task("next")
        with pytest.raises(fl.FabricFLError, match="the consortium is closed"):
            insurer.create_task("own", model, masking=False)
        with pytest.raises(fl.FabricFLError, match="FL-BLOB-REFUSED"):
            insurer.updates("risk", ROUNDS)["See"]
        assert see.updates("risk", ROUNDS)["Berg"]


def test_the_pages_profile_lets_a_store_ask_the_orderer(banks, trained):
    assert ordered_height(ConnectionProfile.load(banks["See"].folder / "hospital")) > ROUNDS


def test_doctor_names_the_dead_peer_and_goes_on(banks, trained):
    printed = banks["Nord"].run(DOCTOR).out

    assert printed.startswith("warning  your peer: peer0 does not return the configuration")
    assert printed.count("warning") == 1
    assert "ok       blob stores" in printed


def test_doctor_names_what_a_folder_lacks(banks, trained):
    nord, doctor = banks["Nord"], "fabric-fl doctor --profile lacking"
    nord.run("cp -r hospital lacking; rm -r lacking/reader")
    assert "your key is in an HSM, and TLS needs one in a file" in "".join(complaints(nord, doctor))

    nord.run("jq 'del(.client.tlsCerts)' hospital/connection.json > lacking/connection.json")
    assert "client.tlsCerts.client" in nord.run(f"! {doctor}").out


def test_doctor_names_a_peer_without_history(network, banks, trained):
    network.run("CORE_LEDGER_HISTORY_ENABLEHISTORYDATABASE=false start_peer Nord/peer0")

    wait_for(lambda: "history: peer0 returns no history" in "".join(complaints(banks["Nord"])), 60, 1)

    network.run("kill_peer Nord/peer0")
