"""Differential privacy (DP-SGD), and the organisation's secret keys."""
