"""Linear, logistic, Poisson and Cox regression by iteratively reweighted least squares (IRLS) on combined totals."""
