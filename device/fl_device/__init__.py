"""The device client: train on one machine's local data, and send the updates to its organisation.

It needs only Python 3.9 and numpy, so that it runs on small machines. From Python 3.10, chardet finds encodings.
"""
