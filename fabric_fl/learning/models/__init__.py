"""Describe, save and export models, and predict with them."""
