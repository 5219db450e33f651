"""Own code and compiled models with Keras 3."""

import pytest
from first_keras import FirstKerasChecks, train_drawn_model
from own_keras import OwnKerasChecks
from soaking import times


@pytest.fixture
def keras():
    import keras

    return keras


class TestKeras3(OwnKerasChecks):
    pass


class TestFirstProgram(FirstKerasChecks):
    pass


@pytest.mark.soak
@pytest.mark.parametrize("seed", range(2, times(3, 30)))
def test_a_drawn_model_comes_close_to_plain_fedavg_or_its_user_is_told_why_not(keras, seed, tmp_path, caplog):
    train_drawn_model(keras, seed, tmp_path, caplog)
