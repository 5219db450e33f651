"""Own code with Keras 3."""

import pytest
from own_keras import OwnKerasChecks


@pytest.fixture
def keras():
    import keras

    return keras


class TestKeras3(OwnKerasChecks):
    pass
