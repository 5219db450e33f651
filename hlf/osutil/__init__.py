"""Helpers for files, ports, processes and HTTP."""
