"""Who can read an update that is not masked, in the words of every warning, page and report.

fabric-fl's own store serves it only within its task (`network/store/update_readers.py`). Other stores enforce nothing.
"""

PLAIN_READERS = "the trainers, the validators and anyone who can open their buckets or shared folders"
WHO_READS_PLAIN = f"{PLAIN_READERS} can read each update"
HOW_TO_BE_PLAIN = "create the task with `masking=False` (in a file `masking: false`, in a command `--plain`)"
