"""Tasks and their rounds: joining, updates, attestations and committed models."""
