#!/usr/bin/env -S python -I -S
"""healthy PORT [PATH]: a container's health check. It passes if the port is open, and PATH answers with 200."""

import sys
from http.client import HTTPConnection

connection = HTTPConnection("127.0.0.1", int(sys.argv[1]), timeout=5)
connection.connect()
for path in sys.argv[2:]:
    connection.request("GET", path)
    if (status := connection.getresponse().status) != 200:
        sys.exit(f"{path} answers with {status}")
