"""Training with PyTorch."""

KIND = "torch"
