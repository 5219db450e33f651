"""Contribution scores, and the payments that follow from them."""
