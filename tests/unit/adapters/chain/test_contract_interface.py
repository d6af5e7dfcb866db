import os
import subprocess
import sys

CALL = """
from edgora.adapters.chain.contract_abi import Interface
inputs = [{"name": "to", "type": "address"}, {"name": "value", "type": "uint256"}]
print(Interface([{"type": "function", "name": "transfer", "inputs": inputs}]).call("transfer", bytes(20), 7).hex())
"""


def test_calls_are_encoded_without_a_library_for_hashes():
    """Node images have none of those that eth_utils could use. The selector is the one of every ERC-20 token."""
    environment = {**os.environ, "ETH_HASH_BACKEND": "none"}
    done = subprocess.run([sys.executable, "-c", CALL], env=environment, capture_output=True, text=True, check=False)
    assert done.stdout.strip() == "a9059cbb" + f"{0:064x}{7:064x}", done.stderr
