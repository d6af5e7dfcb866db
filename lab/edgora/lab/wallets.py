"""Wallets for the many users of an experiment or a benchmark."""

import os

from edgora.client import Wallet
from edgora.crypto.keys import SealingKey
from edgora.crypto.sign import SigningKey


def new_wallets(count: int) -> list[Wallet]:
    """Return `count` wallets with random signing keys and one shared sealing key, because an RSA key is slow to make."""
    sealing = SealingKey.generate()
    return [Wallet(SigningKey(os.urandom(32)), sealing) for _ in range(count)]
