"""Own code with Keras 3. `tests/integration/test_libraries.py` runs this where Keras 3 is installed."""

import pytest
from own_keras import OwnKerasChecks


@pytest.fixture
def keras():
    import keras

    return keras


class TestKeras3(OwnKerasChecks):
    pass
