"""Named settings and the user's object with Keras 2, and the batch size of a `tf.data.Dataset`."""

import pytest
from keras_settings import FAR, KerasSettingsChecks, step_counter, steps, weight
from network_in_memory import network_in_memory

from fabric_fl.learning.tff.runtime import tensorflow

pytestmark = [pytest.mark.tff, pytest.mark.filterwarnings("ignore")]  # TensorFlow's own


@pytest.fixture
def tf():
    return tensorflow()


@pytest.fixture
def keras(tf):
    return tf.keras


class TestSettings(KerasSettingsChecks):
    pass


@pytest.mark.parametrize(("own", "named", "expected"), [(32, None, 2), (100, None, 1), (32, 16, 4)])
def test_a_data_set_keeps_its_batch_size_unless_one_is_named(tf, tmp_path, caplog, own, named, expected):
    data, model = tf.data.Dataset.from_tensor_slices(FAR).batch(own), step_counter(tf.keras)
    with network_in_memory(tmp_path, [], names=["North"]) as network:
        network["North"].create_task("task", model, rounds=1, batch_size=named, masking=False)
        built_in = weight(network["North"].train("task", data).model)

    assert [built_in] == steps(tmp_path, model, data, batch_size=named) == [0.25 * expected]
    assert "FL-WARN-BATCH-SIZE" not in caplog.text


def test_a_data_set_keeps_its_batch_size_if_a_share_is_held_out(tf, tmp_path):
    data = tf.data.Dataset.from_tensor_slices(FAR).batch(64)

    assert steps(tmp_path, step_counter(tf.keras), data, holdout=0.2) == pytest.approx([0.25])
