"""Benchmark a complete federated training on Fashion-MNIST, with fabric-fl and with other frameworks.

Run it with `python -m bench.fashion`.
"""
