"""Survival analysis: Kaplan-Meier curves, life tables and risk sets."""
