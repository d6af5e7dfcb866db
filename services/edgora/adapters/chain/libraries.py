"""web3.py and eth-account. They take a second to load, so this module is imported where they are first used."""

import sys

from edgora.adapters.chain.eth_keys_backend import use_libsecp256k1

use_libsecp256k1()
_recursion_limit = sys.getrecursionlimit()
try:
    from eth_abi.exceptions import DecodingError
    from eth_account import Account
    from web3 import AsyncWeb3, Web3
    from web3.exceptions import Web3Exception
    from web3.providers import BaseProvider
    from web3.providers.async_base import AsyncJSONBaseProvider
finally:
    # py_ecc, which eth-account imports, raises the limit to 100,000. The C stack ends before that, so a deeply nested
    # JSON request would crash a node instead of being refused.
    sys.setrecursionlimit(_recursion_limit)

__all__ = ["Account", "AsyncJSONBaseProvider", "AsyncWeb3", "BaseProvider", "DecodingError", "Web3", "Web3Exception"]
