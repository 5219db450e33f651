"""The device client: train on one machine's local data, and send the updates to its organisation.

It needs Python 3.9, numpy and the standard library, so that it runs on small machines.
"""
