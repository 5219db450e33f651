"""Benchmarks of fabric-fl's speed, memory use, accuracy and privacy.

`python -m bench` writes `bench/results.json`, and `--table` prints it.
"""
