"""Linear, logistic, Poisson and Cox regression by Newton's method (IRLS) on combined totals."""
