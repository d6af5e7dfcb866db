"""Ask a neural network on an edge server what a photo shows."""

import sys

from edgora import Client

with Client() as edge:
    for label, score in edge.classify(sys.argv[1], top=3):
        print(f"{score:4.0%}  {label}")
