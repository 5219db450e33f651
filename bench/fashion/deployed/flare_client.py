"""An organisation's script for NVIDIA FLARE. It evaluates each model that it receives, and then trains it."""

import nvflare.client as flare

from bench.fashion.deployed import site

flare.init()
number = int(flare.get_site_name().removeprefix("site-")) - 1
while flare.is_running() and (received := flare.receive()) is not None:
    names = sorted(received.params)
    weights = [received.params[name] for name in names]
    metrics, _ = site.evaluate(number, weights)
    if flare.is_evaluate():
        flare.send(flare.FLModel(metrics=metrics))
    else:
        trained, count = site.train(number, weights)
        meta = {"NUM_STEPS_CURRENT_ROUND": count}  # FedAvg weights each update by this.
        flare.send(flare.FLModel(params=dict(zip(names, trained, strict=True)), metrics=metrics, meta=meta))
