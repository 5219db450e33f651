"""Measure whether the global model predicts better than models that each organisation trains on its own data."""
