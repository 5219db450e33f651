"""Statistical building blocks: distributions, tests, confidence intervals and power."""
