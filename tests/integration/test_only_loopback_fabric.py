"""On a machine that has only 127.0.0.1, the error says what Fabric needs, and its remedy works."""

import subprocess
import sys

import pytest
from fabric_programs import needs_fabric

from bench.namespace import only_loopback

pytestmark = needs_fabric

PROGRAM = """
import fabric_fl as fl
from bench.namespace import add_second_address

try:
    fl.local_network(["North"], engine="fabric").close()
except fl.FabricFLError as error:
    print(error.remedy)
add_second_address()
with fl.local_network(["North"], engine="fabric"):
    print("It runs.")
"""


def test_the_error_asks_for_a_second_address_with_which_the_network_starts(pytestconfig):
    if not (namespace := only_loopback()):
        pytest.skip("this user cannot create a network namespace")

    command = [*namespace, sys.executable, "-c", PROGRAM]
    ended = subprocess.run(command, cwd=pytestconfig.rootpath, capture_output=True, text=True, check=False)

    assert "ip address add 192.0.2.1/32 dev lo" in ended.stdout, ended.stderr
    assert ended.stdout.endswith("It runs.\n"), ended.stderr
