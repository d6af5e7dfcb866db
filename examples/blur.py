"""Blur a photo on the edge servers, and keep the proof that `edgora verify` checks."""

import sys
from pathlib import Path

from edgora import Client

with Client() as edge:
    result = edge.run("blur", Path(sys.argv[1]), options={"radius": 3}, max_cost="0.001 ether").check()

result.save("blurred.png")
result.save_proof("blurred.proof.json")
print(f"blurred.png, for {result.cost / 10**9:,.0f} gwei")
