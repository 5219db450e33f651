"""The image of deploy/Dockerfile, built and run as docs/operate/docker.md says."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Iterator

import pytest
from docker_engine import Checkout, checkout_in, docker
from pages import Page, Printed
from standing import assign, creating
from waiting import wait_for

pytestmark = pytest.mark.timeout(3600)

(STEP,) = (step for step in Page.read("docker.md").steps if "-m demo" in step.text)
ENDLESS = "import pathlib, time; pathlib.Path('began').touch(); time.sleep(3600)"


@pytest.fixture(scope="module")
def checkout(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Checkout]:
    with checkout_in(tmp_path_factory.mktemp("image")) as made:
        yield made


@pytest.fixture(scope="module")
def demo(checkout: Checkout) -> Printed:
    """What the page's commands print. The image's name is the checkout's mark, so that it replaces no other."""
    return checkout.run(STEP.text.replace(" fabric-fl ", f" {checkout.mark} "))


def test_one_build_and_one_run_give_the_demo_with_a_read_only_root(checkout: Checkout, demo: Printed) -> None:
    assert "--read-only" in STEP.text
    assert demo.lacks(STEP.shown) == []
    assert "numpy" not in demo.out, "it must train with TensorFlow Federated"


@pytest.mark.usefixtures("demo")
def test_the_image_runs_the_readmes_first_program(checkout: Checkout) -> None:
    options = ("--rm", "--read-only", "--tmpfs", "/tmp", "--entrypoint", "python")

    printed = docker("run", *options, checkout.mark, "examples/digits.py")

    assert float(re.search(r"accuracy on other images: (\S+)", printed)[1]) > 0.8


@pytest.mark.usefixtures("demo")
def test_docker_stop_ends_a_standing_participant_with_its_job(checkout: Checkout) -> None:
    home = checkout.folder / ".network"
    options = ["--detach", "--read-only", "--tmpfs", "/tmp", "--network", "host", "--volume", f"{home}:{home}"]
    options += ["--user", f"{os.getuid()}:{os.getgid()}", "--workdir", str(home / "org1")]
    try:
        checkout.run("fabric-fl network up --engine devnet")
        checkout.run(f"fabric-fl participant register One --profile .network/org1; {creating('.network/org1', 'long')}")
        entry = {"program": ["python", "-c", ENDLESS], "creators": ["Org1MSP"], "privacy": "plain"}
        assign(home / "org1", json.dumps(entry))
        container = docker("run", *options, checkout.mark, "participant", "serve", "--monitor", "off", "--profile", ".")
        wait_for((home / "org1" / "began").exists, 300, 1)

        docker("stop", container)

        # Docker kills a container that has not ended within ten seconds, and reports 137.
        assert docker("inspect", "--format", "{{.State.ExitCode}}", container) == "0"
        assert "Stopped, with the programs that it has started." in checkout.run(f"docker logs {container}").errors
    finally:
        checkout.run("fabric-fl network down")


def test_a_build_fails_if_an_extra_has_nothing_for_the_processor(checkout: Checkout) -> None:
    extras = "--extra tff --python-platform aarch64-manylinux_2_34"  # uv then chooses what it does on ARM64.

    printed = checkout.run(f"docker build --file deploy/Dockerfile --build-arg 'EXTRAS={extras}' .", status=1)

    assert "The extra tff cannot be installed for this processor: it lacks tensorflow-federated" in str(printed)
