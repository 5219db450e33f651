"""A job's part in the score exchange of a masked task. `fabric_fl.scoring.exchange` has the protocol itself."""
