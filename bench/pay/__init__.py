"""Benchmarks of the payment rules in docs/pay.md: simulated consortiums on real data, with the product's code."""
