"""Federated statistics: regression, survival analysis and boosted trees on tables that cannot be pooled.

A round adds integer totals exactly (`encoding.py`); everything else follows from the committed model. The computations
need only numpy and `fabric_fl.data`, so that an audit can repeat them.
"""
