"""Regression, survival analysis and boosted trees over tables that nobody may pool.

A round adds up whole numbers exactly (`sums`); everything else follows from the committed model. Importing this loads
numpy and `fabric_fl.data` alone, so that an audit can compute it again.
"""
