"""What is the matter with a network, and what to do about it."""

from fabric_fl.network.doctor.finding import Finding
from fabric_fl.network.doctor.run_checks import Check, examine

__all__ = ["Check", "Finding", "examine"]
