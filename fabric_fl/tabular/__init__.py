"""Training on tables with a schema: initial counts, benefit and offline reinforcement learning."""
