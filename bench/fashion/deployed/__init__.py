"""The Keras job as a consortium would deploy it: a process for each organisation, TLS, and servers that run already."""
