"""Invite, admit and dismiss the organisations of a network."""
