"""Tokens, allowances, and the markets for compute and for tokens."""
