"""The environment variables that the service gives to jobs. systemd passes on none of the shell's."""

from __future__ import annotations

from collections.abc import Mapping

from fabric_fl.network.fabric.caconfig import LIFETIME_VARIABLE

CACHES = ("XDG_CACHE_HOME", "HF_HOME", "HF_HUB_CACHE", "TORCH_HOME", "KERAS_HOME", "TRITON_CACHE_DIR")
"""These name folders in which jobs write."""
FOR_PYTHON = ("LD_LIBRARY_PATH", "PYTHONPATH")
"""The service's own Python may need these to start."""
_GPUS = ("CUDA_VISIBLE_DEVICES", "HIP_VISIBLE_DEVICES", "ROCR_VISIBLE_DEVICES")
_PROXIES = ("http_proxy", "https_proxy", "all_proxy", "no_proxy")
_KEPT = (
    *(*_PROXIES, *map(str.upper, _PROXIES), "grpc_proxy"),
    *("SSL_CERT_FILE", "REQUESTS_CA_BUNDLE", "CURL_CA_BUNDLE", "AWS_CA_BUNDLE", "AWS_PROFILE"),
    *("HOME", "XDG_STATE_HOME", LIFETIME_VARIABLE, "DOCKER_HOST", "DOCKER_CONTEXT"),
    *("FABRIC_FL_THREADS", "OMP_NUM_THREADS", "MKL_NUM_THREADS", "OPENBLAS_NUM_THREADS"),
    *("TF_NUM_INTRAOP_THREADS", "TF_NUM_INTEROP_THREADS", "TF_ENABLE_ONEDNN_OPTS"),
    *("CUDA_DEVICE_ORDER", "KERAS_BACKEND", "HF_HUB_OFFLINE", "GRPC_ENABLE_FORK_SUPPORT"),
    *(*_GPUS, *CACHES, *FOR_PYTHON),
)


def service_variables(
    saved: Mapping[str, str], shell: Mapping[str, str], given: Mapping[str, str | None]
) -> dict[str, str]:
    """Return the variables of a service. Each argument overrides those before it.

    Args:
        saved: Its variables so far.
        shell: The caller's environment, of which only well-known variables count. An empty one removes the saved
            value, unless it chooses the GPUs, because then it means none.
        given: Variables that the user has named; None removes one.
    """
    kept = {name: shell[name] if shell[name] or name in _GPUS else None for name in _KEPT if name in shell}
    return {name: value for name, value in {**saved, **kept, **given}.items() if value is not None}
