"""What the Python calls do with `bits`, with large models, and with tens of thousands of tensors."""

import re
import threading
from dataclasses import replace

import numpy as np
import pytest
from network_in_memory import NAMES, network_in_memory

from fabric_fl import FabricFLError, weights_of
from fabric_fl.aggregation import encode
from fabric_fl.learning import describe_mlp
from fabric_fl.ledger import client
from fabric_fl.tasks.continuation import next_task
from fabric_fl.tasks.notices import large_model_notice, quickest_settings, task_notices
from fabric_fl.tasks.taskfields import with_defaults
from fabric_fl.tasks.taskfile import read_task_file
from fl_chaincode.specification import MaskingSpec

MODEL = describe_mlp([2, 1])
UNSCORED = {"scoring": {"rule": "none"}}
NOTICES = []


@pytest.fixture(scope="module")
def network(tmp_path_factory):
    with network_in_memory(tmp_path_factory.mktemp("large"), NOTICES) as started:
        yield started


@pytest.mark.parametrize(
    ("fields", "message"),
    [
        ({"bits": 16, "masking": False}, "choose bits 8 or 32"),
        ({"bits": 8, "masking": True}, "choose bits 16 or 32"),
        ({"bits": 16, "masking": True, "max_examples": 1}, "exact totals"),
        *(({"bits": bits}, "8 bits without masking, 16 with masking, or 32") for bits in (4, 0, "8", [8])),
    ],
)
def test_bits_that_do_not_suit_a_task_are_rejected_before_it_exists(network, fields, message):
    with pytest.raises(FabricFLError, match=message):
        network["North"].create_task("wrong", MODEL, **fields)

    assert network["North"].ledger.find_task("wrong") is None


@pytest.mark.parametrize(("kind", "message"), [("logistic", "Leave out `bits`"), ("numpy-mlp", "choose bits 8")])
def test_wrong_bits_for_a_table_are_rejected_before_its_records_are_counted(network, tmp_path, kind, message):
    schema = tmp_path / "schema.yaml"
    schema.write_text("columns: [{name: age, kind: number, low: 0, high: 99}, {name: ill, kind: yes-no}]\ntarget: ill")
    before = network["North"].ledger.tasks()

    with pytest.raises(FabricFLError, match=message):
        network["North"].create_task("table", {"kind": kind}, data=str(schema), bits=16, masking=False)

    assert network["North"].ledger.tasks() == before


def test_a_task_file_has_bits_and_the_default_is_not_stored(network, tmp_path):
    (tmp_path / "schema.yaml").write_text("columns: [{name: a, kind: yes-no}, {name: b, kind: yes-no}]\ntarget: b")
    for bits, stored in (8, 8), (32, None):
        (tmp_path / "task.yaml").write_text(f"id: t\ntrainers: [North]\ndata: schema.yaml\nbits: {bits}")
        assert read_task_file(tmp_path / "task.yaml").spec.get("bits") == stored

    wide = network["North"].create_task("wide", MODEL, bits=32)

    assert "bits" not in wide.to_json()
    assert network["North"].create_task("wide", MODEL) == wide


def test_a_continued_task_keeps_narrow_updates_in_the_width_that_suits_its_masking(network):
    north = network["North"]
    north.create_task("eight", MODEL, bits=8)
    masked = north.create_task("sixteen", {"from": "eight"}, masking=True, accept=True)
    changes = {"same": {}, "plain": {"masking": False}, "full": {"bits": 32}}

    later = [north.create_task(name, {"from": "sixteen"}, accept=True, **fields) for name, fields in changes.items()]

    assert [task.bits for task in (masked, *later)] == [16, 16, 8, None]
    head, newest = north.ledger.head("sixteen"), encode(north.latest("sixteen").weights)
    assert [next_task(masked, head, newest, "next", plain=plain).spec["bits"] for plain in (False, True)] == [16, 8]


@pytest.mark.parametrize("fields", [{"bits": 8}, {"bits": 16, "masking": True}], ids=["8", "16"])
def test_a_noisy_narrow_update_is_sent_again_after_an_abort(fields, tmp_path):
    x = np.random.default_rng(0).normal(size=(300, 2))
    data = {name: (x[site::3], (x[site::3, 0] > 0).astype(int)) for site, name in enumerate(NAMES)}
    trained, journaled = [], threading.Barrier(3, action=lambda: abort(2))

    def abort(number):
        for me in network.values():
            me.ledger.vote("noisy", number, "abort", 0)
        me.ledger.abort("noisy", number)

    def after(step, _task, number):
        if step == "trained":
            trained.append(number)
        if (step, number) == ("journaled", 2):
            journaled.wait(240)

    with network_in_memory(tmp_path, [], on_step=after) as network:
        network.declare("research", data, epsilon=30)
        network["North"].create_task("noisy", MODEL, rounds=2, purpose="research", privacy={"epsilon": 8}, **fields)

        network.train("noisy", data, accept=True)

        model = network["North"].ledger.model("noisy", 2)
    assert (model.round, len(model.included), sorted(trained)) == (3, 3, [1, 1, 1, 2, 2, 2])


@pytest.fixture
def without_fallback(monkeypatch):
    """Create tasks as releases up to 0.10.0 did."""

    def earlier(spec, existing, newest=client.with_newest_versions):
        fields = dict(newest(spec, existing))
        return fields | {"masking": {name: value for name, value in fields["masking"].items() if name != "fallback"}}

    monkeypatch.setattr(client, "with_newest_versions", earlier)


@pytest.mark.usefixtures("without_fallback")
def test_in_an_earlier_releases_task_a_member_is_told_what_16_bits_clipped_and_the_range_then_grows(network):
    def fit(model, job):
        return {"steady": model["steady"] + 1, "sudden": model["sudden"] + (1 if job.round == 1 else 60)}

    model = {"steady": np.zeros(5, np.float32), "sudden": np.zeros(2, np.float32)}
    fields = {"masking": True, "bits": 16, "rounds": 3, "horizon_rounds": 1, **UNSCORED}
    network["North"].create_task("jump", weights_of(model), accept=True, **fields)

    result = network.train("jump", dict.fromkeys(NAMES, np.zeros(20)), model=model, fit=fit, accept=True)

    # After a change of 1, the step is 2^-10, and the range 30,000 steps.
    assert result.model["sudden"] == pytest.approx(1 + 30_000 / 1024 + 60, abs=0.02)
    assert result.model["steady"] == pytest.approx(3, abs=0.02)
    told = [notice for notice in NOTICES if "clipped" in notice]
    assert len(told) == 3
    assert "In round 2 of jump, 16 bits clipped 2 of the 7 values of your update, most of them in sudden" in told[0]


@pytest.mark.parametrize(("variance", "count"), [(0.02, 0), (50, 1)])
def test_a_member_is_told_once_if_an_array_drowns_its_neighbour_in_8_bits(network, variance, count):
    def fit(model, _job):
        return {"spread": model["spread"] + variance, "head": model["head"] + np.linspace(0.01, 0.02, 20)}

    task, model = f"drowned-{count}", {"spread": np.ones(10, np.float32), "head": np.zeros(20, np.float32)}
    network["North"].create_task(task, weights_of(model), rounds=2, bits=8, trainers=["North"], **UNSCORED)

    network["North"].train(task, np.zeros(20), model=model, fit=fit)

    told = [notice for notice in NOTICES if f"of {task}, rounding changes" in notice]
    assert [notice.partition(" by ")[0] for notice in told] == [
        f"In round 1 of {task}, rounding changes your update of head"
    ] * count


@pytest.mark.usefixtures("without_fallback")
def test_16_bits_drown_an_array_that_moves_far_less_than_the_others_but_not_one_that_has_settled(network):
    model = {name: np.zeros(50, np.float32) for name in ("steady", "settled", "slow", "idle", "last")}
    network["North"].create_task("calm", weights_of(model), accept=True, masking=True, bits=16, rounds=3, **UNSCORED)

    def fit(own, job):  # A median change of 1 makes the step about 1e-3.
        changes = {"settled": 1 if job.round < 3 else 1e-4, "slow": 1e-4, "idle": 1e-7}
        return {name: array + changes.get(name, 1) for name, array in own.items()}

    network.train("calm", dict.fromkeys(NAMES, np.zeros(20)), model=model, fit=fit, accept=True)

    told = [notice for notice in NOTICES if "of calm, rounding changes" in notice]
    assert len(told) == 3
    assert all(re.match(r"In round 2 of calm, rounding changes your update of slow by \d+%, ", each) for each in told)


def test_a_model_with_more_than_ten_thousand_tensors_trains(network):
    model = {f"layers.{index}.experts.down_proj.lora_A.weight": np.zeros(2, np.float32) for index in range(10_500)}
    network["North"].create_task("experts", weights_of(model), rounds=1, trainers=["North"], **UNSCORED)

    def fit(weights, _job):
        return {name: array + 0.5 for name, array in weights.items()}

    result = network["North"].train("experts", np.zeros(20), model=model, fit=fit)

    assert np.array(list(result.model.values())).tolist() == [[0.5, 0.5]] * 10_500


def test_the_creator_of_a_large_model_is_told_what_a_round_needs(network):
    small = network["North"].create_task("tune", MODEL, rounds=20, horizon_rounds=5, masking=False)
    large = replace(small, model=replace(small.model, size=320 * 10**6))

    assert large_model_notice(small) == ""
    assert task_notices(large)[-2:] == (
        "The model of tune has 320 MB as float32. In addition to its model, its training and two copies of its largest "
        "array, a trainer needs up to 1.16 GB of memory, or 1.48 GB if it also scores. In each round, up to 640 MB are "
        "fetched from a trainer's store, and a validator downloads up to 640 MB and stores 1.92 GB, which makes 9.6 GB "
        "within the horizon (`horizon_rounds` is 5). fabric-fl's own store packs the updates, so that a validator "
        "usually downloads only about 320 MB.",
        "With `bits` set to 8, a round would wait for 162 MB on one line "
        "instead of about 320 MB, if lines are equally fast in both directions.",
    )
    narrow = large_model_notice(replace(large, bits=8, validators=("Org9MSP",)))
    assert (
        "81.2 MB are fetched from a trainer's store, and a validator downloads up to 244 MB and stores 1.2 GB" in narrow
    )
    assert "packs" not in narrow + large_model_notice(replace(large, masking=MaskingSpec(1)))
    assert "`bits`" not in quickest_settings(replace(large, bits=8))
    assert "or more if it also scores" in large_model_notice(replace(large, masking=MaskingSpec(1)))
    assert "scores" not in large_model_notice(replace(large, scoring=replace(large.scoring, rule="none")))


@pytest.mark.parametrize(
    ("count", "changes", "advice"),
    [
        (
            10,
            {},
            "8 and all ten trainers as `validators`, a round would wait for 731 MB on one line "
            "instead of about 1.76 GB",
        ),
        (
            10,
            {"bits": 8},
            "With all ten trainers as `validators`, a round would wait for 731 MB on one line instead of about 1.05 GB",
        ),
        (10, {"bits": 8, "k": 2}, "would wait for 731 MB on one line instead of about 889 MB"),
        (20, {}, "With `bits` set to 8, a round would wait for 1.86 GB on one line instead of about 3.36 GB"),
        (20, {"bits": 8}, "fewer trainers in each round (`k`)"),
    ],
)
def test_the_creator_of_a_large_model_learns_the_quickest_settings_for_its_members(network, count, changes, advice):
    """An update travels in 81.25 MB with 8 bits, and else in 160 MB. Non-validators also get the model of 320 MB."""
    task, members = (
        network["North"].create_task("tune", MODEL, masking=False),
        tuple(f"Org{number}MSP" for number in range(count)),
    )
    fields = {
        "model": replace(task.model, size=320 * 10**6),
        "trainers": members,
        "validators": members[:7],
        "k": count,
    }

    assert advice in quickest_settings(replace(task, **fields | changes))


def test_the_advice_removes_no_validator_and_counts_the_servers_state(network):
    """Under FedAdam, a masked trainer with 16 bits that does not validate also downloads 1.92 GB of state."""
    task = network["North"].create_task("adaptive", MODEL, server={"step": "fedadam"})
    task = replace(task, model=replace(task.model, size=320 * 10**6))
    members = tuple(f"Org{number}MSP" for number in range(20))

    def masked(count):
        fields = {"trainers": members[:count], "validators": members[:7], "k": count}
        return quickest_settings(replace(task, masking=MaskingSpec(1), **fields))

    for validators in (("Org9MSP",), members[:7]):
        assert "`validators`" not in quickest_settings(replace(task, validators=validators))
    assert "16, a round would wait for 5.28 GB on one line instead of about 6.4 GB" in masked(20)
    assert "16 and all eight trainers as `validators`, a round would wait for 1.12 GB" in masked(8)
    assert masked(8).endswith("and no trainer is a guest.")


@pytest.mark.parametrize(("fields", "horizon"), [({}, 5), ({"bits": 8}, 8), ({"server": {"step": "fedadam"}}, 3)])
def test_the_default_horizon_counts_the_width_of_updates_and_the_servers_state(fields, horizon):
    given = {"trainers": ["Org1MSP", "Org2MSP", "Org3MSP"], "model": {"kind": "weights", "size": 320 * 10**6}}

    assert with_defaults(given | fields)["horizon_rounds"] == horizon  # A round leaves 1.92, 1.2 or 3.2 GB.


def test_repeating_the_call_returns_a_task_with_an_earlier_default_horizon(network, monkeypatch):
    stored = network["North"].create_task("earlier", MODEL)
    monkeypatch.setattr("fabric_fl.tasks.taskfields.round_bytes", lambda *_: 10**10)

    assert network["North"].create_task("earlier", MODEL) == stored
    assert (stored.horizon_rounds, network["North"].create_task("later", MODEL).horizon_rounds) == (20, 2)
