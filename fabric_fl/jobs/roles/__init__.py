"""An organisation's roles in a round: training, validating, scoring updates, publishing models and paying rewards."""
