"""The ServerApp: the strategy, its settings, and what happens to the final model."""

import numpy as np
from flwr.app import ArrayRecord, ConfigRecord, Context
from flwr.serverapp import Grid, ServerApp
from flwr.serverapp.strategy import FedAvg

from . import task

app = ServerApp()


@app.main()
def main(grid: Grid, context: Context) -> None:
    """Train with federated averaging, and save the final model."""
    result = FedAvg().start(
        grid,
        ArrayRecord(task.initial_weights()),
        num_rounds=context.run_config["num-server-rounds"],
        train_config=ConfigRecord({"learning-rate": context.run_config["learning-rate"]}),
    )
    np.savez("final_model.npz", *result.arrays.to_numpy_ndarrays())
