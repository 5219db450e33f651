"""Offline reinforcement learning: decision rules from logs, by fitted Q iteration."""
