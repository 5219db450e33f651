"""Print the HTTP status of a URL, or the kind of error, for a caller with or without a Fabric identity.

python store_caller.py URL [MSP_DIRECTORY]
"""

from __future__ import annotations

import http.client
import ssl
import sys
from pathlib import Path
from urllib.parse import urlsplit

url = urlsplit(sys.argv[1])
context = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
context.check_hostname, context.verify_mode = False, ssl.CERT_NONE
for folder in map(Path, sys.argv[2:]):
    context.load_cert_chain(next(folder.glob("signcerts/*")), next(folder.glob("keystore/*")))
connection = http.client.HTTPSConnection(url.netloc, context=context, timeout=20)
try:
    connection.request("GET", url.path)
    print(connection.getresponse().status)
except OSError as error:
    print(type(error).__name__)
