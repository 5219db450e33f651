"""The calls of a training job that `Participant` offers, and a network for trying them on one computer."""
