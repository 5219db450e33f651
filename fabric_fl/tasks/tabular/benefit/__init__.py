"""Measure whether the federated model predicts better than models that each organisation trains on its own data."""
