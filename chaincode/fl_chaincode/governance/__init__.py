"""The consortium: participants, motions, data declarations and privacy budgets."""
