"""Federated statistics: regression, survival analysis and boosted trees on tables that cannot be pooled.

A round adds integer totals exactly (`encoding.py`). Everything else follows from the committed model, so an audit can
compute it again. Importing this package loads none of its modules.
"""
