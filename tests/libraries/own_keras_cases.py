"""Own code and compiled models with Keras 3."""

import pytest
from first_keras import FirstKerasChecks, train_drawn_model
from keras_programs import IN_TURN, ONE_WEIGHT_EACH, KerasProgramChecks, compiled, records_by_round
from keras_settings import FAR, KerasSettingsChecks
from network_in_memory import network_in_memory
from own_keras import OwnKerasChecks
from own_tasks import OwnTask
from soaking import times


@pytest.fixture
def keras():
    import keras

    return keras


class TestKeras3(OwnKerasChecks):
    pass


class TestFirstProgram(FirstKerasChecks, KerasProgramChecks):
    pass


class TestSettings(KerasSettingsChecks):
    pass


def test_keras_fit_trains_a_compiled_model_whose_description_would_give_other_outputs(keras, tmp_path, caplog):
    model = keras.Sequential([keras.Input((1,)), keras.layers.Dense(3, "hard_sigmoid"), keras.layers.Dense(1)])
    with network_in_memory(tmp_path, [], names=["North"]) as network:
        me = network["North"]
        described = me.create_task("described", model, loss="mse", masking=False)
        assert caplog.text.count("FL-WARN-KERAS-VERSION") == 1
        model.compile(keras.optimizers.SGD(0.1), "mse")

        task = me.create_task("task", model, rounds=1, learning_rate=0.1, masking=False)
        result = me.train("task", FAR, model=model)

        assert (described.model.kind, task.model.kind) == ("keras", "weights")
        assert caplog.text.count("FL-WARN-KERAS-VERSION") == 1
        assert result.model.predict_on_batch(FAR[0]) == pytest.approx(model.predict_on_batch(FAR[0]))
        assert me.create_task("described", model, masking=False) == described


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(2, times(3, 30)))
def test_a_drawn_model_comes_close_to_plain_fedavg_or_its_user_is_told_why_not(keras, seed, tmp_path, caplog):
    train_drawn_model(keras, seed, tmp_path, caplog)


def test_rounds_of_a_few_steps_reach_all_records_of_a_loader(keras, tmp_path):
    from torch.utils.data import DataLoader

    assert records_by_round(keras, tmp_path, DataLoader(list(zip(*ONE_WEIGHT_EACH, strict=True)), 2)) == IN_TURN


def test_whole_epochs_have_another_order_in_each_round(keras, tmp_path):
    model = compiled(
        keras, keras.layers.Dense(1), width=12, momentum=0.9
    )  # Earlier records move their weights further.
    task = OwnTask(tmp_path, model, batch_size=1)

    assert (
        task.update(ONE_WEIGHT_EACH, model=model, seed=1).delta
        != task.update(ONE_WEIGHT_EACH, model=model, seed=2).delta
    )
