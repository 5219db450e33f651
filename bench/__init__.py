"""Benchmarks of speed and memory: `python -m bench` writes `bench/results.json`, and `--table` prints it."""
