"""docs/operate/test-network.md and docs/operate/existing-channel.md as printed, on the test network of fabric-samples.

Its peers are unchanged; only `network.sh` waits longer. The tests build on each other, in the order of this file.
"""

from __future__ import annotations

import json
import os
import re
import shutil
from collections.abc import Iterator
from contextlib import ExitStack
from pathlib import Path

import numpy as np
import pytest
from docker_engine import PROGRAMS, SAMPLES, Checkout, checkout_in, docker, has_test_network
from pages import Page, Shell, output_of
from waiting import wait_for

from fabric_fl.network.engine import find_program
from hlf.osutil.ports import free_ports

pytestmark = pytest.mark.timeout(1800)

UPGRADE = """
fabric-fl network attach "$SAMPLES/test-network" --host "$host" --port 9993
! fabric-fl doctor --profile .test-network/org1
for n in 1 2; do (. .test-network/org$n/contract.env && exec fl-chaincode) 2> /dev/null & done
fabric-fl models latest cancer --profile .test-network/org2
"""
ENROL_STORE = """
fabric-ca-client register -u "$CA_URL" --tls.certfiles "$CA_TLS" --id.name store --id.secret storepw
fabric-ca-client enroll -u "${CA_URL/:\\/\\//://store:storepw@}" --tls.certfiles "$CA_TLS" -M "$PWD/store" \
  --enrollment.profile tls --csr.hosts localhost
cp store/signcerts/* server.crt; cp store/keystore/* server.key
"""


@pytest.fixture(scope="module")
def checkout(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Checkout]:
    """A checkout whose variable SAMPLES names a copy of the test network, beside Fabric's release."""
    assert not has_test_network(), "`network.sh down` would remove what is there"
    top = tmp_path_factory.mktemp("samples")
    samples = top / "fabric-samples"
    shutil.copytree(SAMPLES / "test-network", samples / "test-network")
    with (samples / "test-network" / "network.config").open("a") as settings:
        settings.write("\nCLI_DELAY=12\n")  # network.sh asks the new orderer only once, by default after three seconds.
    (samples / "config").symlink_to(find_program("peer", os.environ).parents[1] / "config")
    (samples / "bin").mkdir()
    for name in PROGRAMS:
        (samples / "bin" / name).symlink_to(find_program(name, os.environ))
    with checkout_in(top) as made:
        made.variables |= {"SAMPLES": str(samples)}
        try:
            yield made
        finally:
            docker("compose", "--project-name", "compose", "down", "--volumes")  # network.sh can leave volumes.
            made.run("./network.sh down", samples / "test-network")


def test_the_test_networks_page_leads_to_an_audited_task(checkout: Checkout) -> None:
    *steps, stop = Page.read("test-network.md").steps

    with Shell(checkout.folder, checkout.variables) as shell:
        shell.run("set +u")  # as in a reader's terminal
        printed = shell.follow(steps)
        upgraded = shell.run(UPGRADE).out
        shell.run(stop.text)

    assert "ok       anchor peers\n" in output_of("doctor", printed).out
    task = output_of("audit", printed).out
    (digest,) = set(re.findall(r"^Org[12]MSP: model 2, (\w{64})$", task, re.MULTILINE))
    assert task.count(" identical\n") == 2
    assert f'"digest":"{digest}"' in task
    assert "problem  contract's process: your peer gets no answer" in upgraded
    assert digest in upgraded


def administrator(checkout: Checkout, number: int, ports: dict[int, list[int]]) -> dict[str, str]:
    """Return the variables that existing-channel.md asks for, given each organisation's ports of contract and store."""
    samples = Path(checkout.variables["SAMPLES"])
    organisations, domain = samples / "test-network" / "organizations", f"org{number}.example.com"
    own, other = organisations / "peerOrganizations" / domain, 3 - number
    gateway = docker("network", "inspect", "fabric_test", "--format", "{{(index .IPAM.Config 0).Gateway}}")
    return checkout.variables | {
        "PATH": f"{samples / 'bin'}{os.pathsep}{checkout.variables['PATH']}",
        "FABRIC_CFG_PATH": str(samples / "config"),
        "FABRIC_CA_CLIENT_HOME": str(own),
        "CORE_PEER_TLS_ENABLED": "true",
        "CORE_PEER_LOCALMSPID": f"Org{number}MSP",
        "CORE_PEER_ADDRESS": f"localhost:{5051 + 2000 * number}",
        "CORE_PEER_MSPCONFIGPATH": str(own / "users" / f"Admin@{domain}" / "msp"),
        "CORE_PEER_TLS_ROOTCERT_FILE": str(own / "tlsca" / f"tlsca.{domain}-cert.pem"),
        "CHANNEL": "existing",
        "ORDERER_ADDRESS": "localhost:7050",
        "ORDERER_CA": str(organisations / "ordererOrganizations/example.com/tlsca/tlsca.example.com-cert.pem"),
        "MEMBERS": "Org1MSP,Org2MSP",
        "CONTRACT_ADDRESS": f"{gateway}:{ports[number][0]}",
        "NAME": f"Hospital {number}",
        "CA_URL": f"https://localhost:{6054 + 1000 * number}",
        "CA_TLS": str(organisations / "fabric-ca" / f"org{number}" / "ca-cert.pem"),
        "STORES": json.dumps({f"Org{other}MSP": f"https://localhost:{ports[other][1]}"}),
    }


def write_patients(file: Path, seed: int) -> None:
    generator = np.random.default_rng(seed)
    ages, weights = generator.uniform(20, 90, 300), generator.uniform(50, 110, 300)
    sick = ages + generator.normal(0, 10, 300) > 55
    rows = (
        f"{age:.1f},{weight:.1f},{int(is_sick)}\n" for age, weight, is_sick in zip(ages, weights, sick, strict=True)
    )
    file.write_text("".join(["age,weight (kg),sick\n", *rows]))


def test_an_existing_channel_runs_with_fabrics_builder_the_contracts_image_and_stores(
    checkout: Checkout, tmp_path: Path
) -> None:
    checkout.run('cd "$SAMPLES/test-network" && ./network.sh createChannel -c existing')
    page = Page.read("existing-channel.md").steps
    package, _, approve, commit, *folder, register, create, take_part = (
        step.text for step in page if step.heading[0].isdigit()
    )
    (contract,) = (step.text for step in Page.read("docker.md").steps if "chaincode/Dockerfile" in step.text)
    build, start = contract.replace("fabric-fl-chaincode", checkout.mark).split("\n", 1)
    (upgrade,) = (step.text for step in page if step.heading == "Upgrade the contract")
    checkout.run(build)
    ports = {number: free_ports(2) for number in (1, 2)}
    variables = {number: administrator(checkout, number, ports) for number in ports}
    name = f"{checkout.mark}-$CORE_PEER_LOCALMSPID"  # Both organisations use one engine.
    start = start.replace(f"--name {checkout.mark}", f"--name {name}")
    restart = f"docker rm --force {name}\n{start}"

    with ExitStack() as stack:
        shells = {}
        for number in ports:
            (tmp_path / str(number)).mkdir()
            write_patients(tmp_path / str(number) / "patients.csv", number)
            shell = shells[number] = stack.enter_context(Shell(tmp_path / str(number), variables[number]))
            shell.run(package)
            shell.run(start + approve + "".join(folder) + ENROL_STORE)
            serve = f"store serve --tls-cert server.crt --tls-key server.key --listen localhost:{ports[number][1]}"
            shell.run(f"fabric-fl {serve} --profile hospital > store.log 2>&1 &")
        peers = "--peerAddresses {CORE_PEER_ADDRESS} --tlsRootCertFiles {CORE_PEER_TLS_ROOTCERT_FILE}"
        shells[1].run(f"PEERS=({' '.join(map(peers.format_map, variables.values()))})\n{commit}")
        for shell in shells.values():
            shell.run(register)
        draft, create = create.splitlines()
        shells[1].run(f"{draft}; echo 'rounds: 2' >> task.yaml")  # The test network's blocks are slow.
        shells[1].run(f"{create} --plain > created.log 2>&1 & creating=$!")  # Masks need three organisations.
        for shell in shells.values():
            shell.start(f"{take_part.strip()} --accept-only plain-updates")
        for shell in shells.values():
            shell.finish()
        shells[1].run("wait $creating || { cat created.log; false; }")

        assert " identical\n" in shells[2].run("fabric-fl audit sick --profile hospital").out
        shells[1].run("fabric-fl doctor --profile hospital")

        shells[2].run(
            f"CONTRACT_ADDRESS=${{CONTRACT_ADDRESS%:*}}:{free_ports(1)[0]}; rm -r contract/fl.json contract-tls"
        )
        shells[2].run(package + approve + restart)
        wait_for(lambda: "problem" not in shells[2].run("fabric-fl doctor --profile hospital || true").out, 120, 2)

        checkout.set_release("9.0.0")
        checkout.run(build)
        for shell in shells.values():
            shell.run(upgrade)
        shells[1].run(commit.replace("--sequence 1", "--sequence 2"))
        for shell in shells.values():
            shell.run(restart)
        wait_for(lambda: "problem" not in shells[1].run("fabric-fl doctor --profile hospital || true").out, 120, 2)
        assert "Version: 9.0.0+" in shells[1].run('peer lifecycle chaincode querycommitted -C "$CHANNEL"').out
        assert " identical\n" in shells[2].run("fabric-fl audit sick --profile hospital").out
    for number in ports:
        wait_for(lambda number=number: f"Org{3 - number}MSP" in (tmp_path / str(number) / "store.log").read_text())
