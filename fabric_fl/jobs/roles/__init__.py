"""An organisation's roles in a round: trainer, validator, scorer, publisher and settler."""
