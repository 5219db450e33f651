"""What a site runs beside its nodes: the standing participant, its monitoring port, and the renewal of certificates."""
