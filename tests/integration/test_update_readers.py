"""A served store gives a plain update only to its task's trainers and validators, and to its sender's readers."""

import json
from concurrent.futures import ThreadPoolExecutor
from contextlib import ExitStack

import numpy as np
import pytest
from click.testing import CliRunner
from served_store import serving

import fabric_fl as fl
from fabric_fl.cli import main
from fabric_fl.learning import describe_mlp
from fabric_fl.testing import Network

NAMES = ("org1", "org2", "org3", "org4", "org5")
TRAINER, OWNER, VALIDATOR, READER, OTHER = NAMES


def change_settings(network, name, **changes):
    file = network.organization(name) / "participant.json"
    file.write_text(json.dumps(json.loads(file.read_text()) | changes))


@pytest.fixture(scope="module")
def trained(tmp_path_factory):
    """A network with a finished plain task, and the store of `OWNER`, which has trained and validated."""
    features = np.random.default_rng(0).normal(size=(20, 2))
    with Network(len(NAMES), command=None) as network, ExitStack() as stack:
        members = {name: stack.enter_context(fl.connect(network.organization(name))) for name in NAMES}
        members[TRAINER].ledger.init_consortium()
        for name, me in members.items():
            me.register(name)
        fields = {"rounds": 1, "trainers": [TRAINER, OWNER], "validators": [OWNER, VALIDATOR], "masking": False}
        members[OTHER].create_task("plain", describe_mlp([2, 1]), min_updates=2, **fields)
        data = {TRAINER: (features, features[:, 0] > 0), OWNER: (-features, features[:, 1] > 0), VALIDATOR: None}
        with ThreadPoolExecutor(len(data)) as pool:
            list(pool.map(lambda name: members[name].train("plain", data[name], accept="plain-updates"), data))
        change_settings(network, OWNER, readers=["Org4MSP"])
        yield members, stack.enter_context(serving(network, tmp_path_factory.mktemp("store")))


def served_to(store, digest):
    answers = {name: store.ask(name, "GET", f"/{digest}")[0] for name in NAMES}
    assert set(answers.values()) <= {200, 403}
    return {name for name, status in answers.items() if status == 200}


def test_a_named_reader_gets_no_copy_and_every_member_gets_the_model(trained):
    members, store = trained
    ledger = members[OWNER].ledger
    digests = {each.reveal.participant: each.reveal.digest for each in ledger.updates("plain", 1)}

    assert served_to(store, digests["Org2MSP"]) == {TRAINER, OWNER, VALIDATOR, READER}
    assert served_to(store, digests["Org1MSP"]) == {TRAINER, OWNER, VALIDATOR}
    assert served_to(store, ledger.latest_model("plain").digest) == set(NAMES)
    assert store.ask(OTHER, "HEAD", f"/{digests['Org2MSP']}")[0] == 403
    assert store.ask(OTHER, "GET", f"/{digests['Org2MSP']}", FL_Packing="1")[0] == 403


def test_a_creator_outside_its_task_learns_the_cause_and_its_audit_checks_no_round(trained):
    _, store = trained
    folder = store.network.organization(OTHER)
    change_settings(store.network, OTHER, stores={f"Org{number}MSP": store.url for number in (1, 2, 3)})

    with fl.connect(folder) as me, pytest.raises(fl.FabricFLError, match="neither trains nor validates plain") as error:
        me.updates("plain", 1)[OWNER]
    audit = CliRunner().invoke(main, ["audit", "plain", "--profile", str(folder)])

    assert "add Org5MSP to `readers`" in error.value.remedy
    assert audit.exit_code == 3, audit.output
    assert "plain is not fully checked: 0 of 1" in audit.output
