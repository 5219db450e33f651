"""The server process of the cross-device benchmark: it runs a round on request and reports its time and memory."""

from __future__ import annotations

import json
import sys
import time
from pathlib import Path

from bench.usage import peak_memory
from fabric_fl.devices import DeviceTrainer
from fabric_fl.learning import TrainingTask, describe_mlp


def main() -> None:
    """Run the server of the cross-device benchmark: one training round for each line of JSON on stdin.

    It first prints the port on which devices can connect, and then each round's duration, CPU time and peak memory.
    """
    folder, widths, devices = Path(sys.argv[1]), json.loads(sys.argv[2]), int(sys.argv[3])
    described = describe_mlp(widths)
    task = TrainingTask(described.kind, described.architecture, described.loss, "sgd", "0.1", 1, 16, 10**6, id="bench")
    trainer = DeviceTrainer(folder, "127.0.0.1:0", enough=100, least=devices)
    print(trainer.address[1], flush=True)
    for line in sys.stdin:
        began, before = time.monotonic(), time.process_time()
        trainer.train(task, described.initial, json.loads(line)["seed"])
        usage = {"seconds": time.monotonic() - began, "processor": time.process_time() - before}
        print(json.dumps(usage | {"peak_mb": peak_memory() / 1e6}), flush=True)
    trainer.close()


if __name__ == "__main__":
    main()
