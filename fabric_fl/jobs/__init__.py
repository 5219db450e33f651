"""Run a job: one organisation's work on one task, which is to train, validate rounds and get their rewards paid."""
