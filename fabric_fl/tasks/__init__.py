"""Create tasks: check a task file or arguments, publish the initial model, and write the task to the ledger."""
