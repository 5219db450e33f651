"""Checks for tables that can be parsed but are probably wrong."""
