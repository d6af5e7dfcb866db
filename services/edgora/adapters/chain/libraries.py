"""web3.py and eth-account. They take a second to load, so this module is imported where they are first used."""

import sys
from contextlib import suppress
from importlib import import_module
from types import ModuleType

from edgora.adapters.chain.eth_keys_backend import use_libsecp256k1

_CURVE_ORDER = 0x73EDA753299D7D483339D80809A1D80553BDA402FFFE5BFEFFFFFFFF00000001


class _Ciphersuite:
    """py_ecc's `G2ProofOfPossession`, loaded at its first use."""

    def __getattr__(self, name: str) -> object:
        return getattr(import_module("py_ecc.bls").G2ProofOfPossession, name)


def _load_keyfile_library() -> None:
    """Import eth-keyfile without the curve BLS12-381, by lending it the two names that it takes from there.

    Only key files of Ethereum's own validators need that curve, whose tables take half of the time of these imports.
    """
    lent: dict[str, dict[str, object]] = {
        "py_ecc.bls": {"G2ProofOfPossession": _Ciphersuite()},
        "py_ecc.bls12_381": {"curve_order": _CURVE_ORDER},
    }
    if "py_ecc" in sys.modules:  # somebody else uses it
        return
    for module, names in lent.items():
        sys.modules[module] = ModuleType(module)
        vars(sys.modules[module]).update(names)
    try:
        with suppress(ImportError):  # a release that takes other names is loaded later, in the usual way
            import_module("eth_keyfile")
    finally:
        for module in lent:
            del sys.modules[module]


use_libsecp256k1()
_recursion_limit = sys.getrecursionlimit()
try:
    _load_keyfile_library()
    from eth_abi.exceptions import DecodingError, EncodingError
    from eth_account import Account
    from web3 import AsyncWeb3, Web3
    from web3.exceptions import Web3Exception
    from web3.providers import BaseProvider
    from web3.providers.async_base import AsyncJSONBaseProvider
finally:
    # py_ecc, which eth-account imports, raises the limit to 100,000. The C stack ends before that, so a deeply nested
    # JSON request would crash a node instead of being refused.
    sys.setrecursionlimit(_recursion_limit)

__all__ = [
    "Account",
    "AsyncJSONBaseProvider",
    "AsyncWeb3",
    "BaseProvider",
    "DecodingError",
    "EncodingError",
    "Web3",
    "Web3Exception",
]
