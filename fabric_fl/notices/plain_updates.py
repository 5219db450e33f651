"""Who can read an update that is not masked, in the words of every warning, page and report.

Validators fetch the updates, but a store knows nothing of tasks: it serves all whom `ledger/admission.py` admits.
"""

PLAIN_READERS = "all members of the consortium and any other readers of their stores"
WHO_READS_PLAIN = f"{PLAIN_READERS} can read each update"
