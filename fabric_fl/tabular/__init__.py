"""Training on tables: column counts before a task, comparison with local models, and offline reinforcement learning."""
