"""Simulations on real data of how fairly the scoring rules in docs/train/pay.md pay organisations for their updates."""
