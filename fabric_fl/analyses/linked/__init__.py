"""Linked analyses (vertical federated learning): a regression on columns that different organisations keep private.

The code implements the four-party secure computation of `fabric-fl docs crossing-protocol`, byte for byte.
"""
