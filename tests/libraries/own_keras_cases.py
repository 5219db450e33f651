"""Own code and compiled models with Keras 3."""

import pytest
from first_keras import FirstKerasChecks, train_drawn_model
from keras_programs import IN_TURN, ONE_WEIGHT_EACH, KerasProgramChecks, compiled, records_by_round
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
