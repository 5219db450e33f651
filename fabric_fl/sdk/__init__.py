"""The Python SDK: the code behind `Participant`'s methods, and `LocalNetwork` for trials on one computer."""
