"""Statistical building blocks: tests, confidence intervals and power."""
