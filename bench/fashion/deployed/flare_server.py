"""The server's side of the job for NVIDIA FLARE."""

from __future__ import annotations

import json
from pathlib import Path

from nvflare.app_common.abstract.fl_model import FLModel, ParamsType
from nvflare.app_common.workflows.fedavg import FedAvg
from nvflare.job_config.api import FedJob
from nvflare.job_config.script_runner import FrameworkType, ScriptRunner

from bench.fashion.deployed import site
from bench.fashion.runs import Run

_POLL_S = 0.2  # By default, clients ask for a task every 2 s, and the server looks for results every 0.5 s.


class Controller(FedAvg):
    """FLARE's FedAvg, which starts from the run's first weights, and has the last model evaluated, too."""

    def load_model(self) -> FLModel:
        """Return the first weights, under names that sort in their order."""
        first = {f"{index:02}": array for index, array in enumerate(site.arrays())}
        return FLModel(params=first, params_type=ParamsType.FULL)

    def save_model(self, model: FLModel) -> None:
        """Keep and report a round's model."""
        self._newest = model
        site.report(site.AGGREGATED)

    def run(self) -> None:
        """Train all rounds, and end the measurement."""
        super().run()
        self.send_model_and_wait(task_name="validate", data=self._newest)
        site.finish([array for _, array in sorted(self._newest.params.items())])


def export() -> None:
    """Write the job into the folder `fashion`: FedAvg at the server, and the Client API in each client's process."""
    run = Run.from_environment()
    sizes = {"num_clients": run.organisations, "num_rounds": run.rounds}
    job = FedJob(name="fashion", min_clients=run.organisations)
    job.to_server(Controller(**sizes, persistor_id=""))
    job.to_clients(ScriptRunner(str(Path(__file__).with_name("flare_client.py")), framework=FrameworkType.NUMPY))
    job.export_job(".")
    (file,) = Path().glob("fashion/*/config/config_fed_server.json")
    config = json.loads(file.read_text())
    config["server"] = {"task_request_interval": _POLL_S}
    config["workflows"][0]["args"] |= sizes | {"task_check_period": _POLL_S}
    file.write_text(json.dumps(config))
