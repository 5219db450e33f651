"""Settings that the libraries read when they are imported. Processes that the tests start inherit them."""

import os

os.environ |= {
    "FLWR_DISABLE_UPDATE_CHECK": "1",
    "FLWR_TELEMETRY_ENABLED": "0",
    "HF_HUB_DISABLE_TELEMETRY": "1",
    "KERAS_BACKEND": "jax",
    "OMP_NUM_THREADS": "1",  # Several organisations and several files of tests share the cores.
}
