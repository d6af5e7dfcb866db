import subprocess
import sys

import pytest

from edgora.adapters.chain.contract_abi import Interface

LOADING = """
import sys
import edgora.cli.use.wallet, edgora.client.sync, edgora.deploy.setup.chain, edgora.node.app, edgora.node.consensus_app
print([name for name in ("web3", "eth_account", "eth_abi") if name in sys.modules])
limit = sys.getrecursionlimit()
edgora.node.app.RpcChain("http://127.0.0.1:1", bytes(20))
print("web3" in sys.modules, "eth" in sys.modules, sys.getrecursionlimit() - limit)
"""


def test_a_call_is_encoded_like_that_of_every_erc_20_token():
    inputs = [{"name": "to", "type": "address"}, {"name": "value", "type": "uint256"}]
    token = Interface([{"type": "function", "name": "transfer", "inputs": inputs}])
    assert token.call("transfer", bytes(20), 7).hex() == "a9059cbb" + f"{0:064x}{7:064x}"


@pytest.mark.slow
def test_only_a_chain_loads_web3_which_brings_no_evm_and_no_deeper_recursion():
    """With the limit that py_ecc sets, deeply nested JSON overflows the C stack."""
    done = subprocess.run([sys.executable, "-c", LOADING], capture_output=True, text=True, check=False)
    assert done.stdout.splitlines() == ["[]", "True False 0"], done.stderr


@pytest.mark.slow
def test_the_curve_of_ethereums_validators_is_loaded_only_for_their_key_files():
    program = """
import sys, edgora.adapters.chain.libraries
from eth_keyfile import create_keyfile_json, keyfile
assert not [name for name in sys.modules if "bls12_381" in name]
made = create_keyfile_json((7).to_bytes(32), b"secret", version=4, iterations=2)
from py_ecc import bls, bls12_381
assert (made["pubkey"], keyfile.curve_order) == (bls.G2ProofOfPossession.SkToPk(7).hex(), bls12_381.curve_order)
"""
    subprocess.run([sys.executable, "-c", program], check=True)
