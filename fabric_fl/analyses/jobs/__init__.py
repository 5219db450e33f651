"""The parts of an organisation's job that only analyses need: trainers, roles and checks."""
