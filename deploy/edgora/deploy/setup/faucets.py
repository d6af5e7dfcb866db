"""The accounts from which the validators of a development platform give out play money.

Each has its own, since two senders on one account would use the same nonces. Node 0 has the deployer's.
"""

from pathlib import Path

from edgora.crypto.sign import SigningKey
from edgora.deploy.setup.run_folder import write_secret
from edgora.wire.consortium.genesis import Genesis
from edgora.wire.encoding.hashing import keccak

FAUCET_KEY = "faucet.key"
"""The file in a node's home. A node that has it is a faucet."""
_BALANCE_WEI = 10**6 * 10**18


def _keys(deployer: SigningKey, genesis: Genesis) -> dict[int, SigningKey]:
    """They follow from the deployer's, so whoever funds them need not see the nodes' homes."""
    nodes = range(1, len(genesis.validators)) if genesis.is_development else ()
    return {node: SigningKey(keccak(deployer.secret + f"faucet {node}".encode())) for node in nodes}


def faucet_balances(deployer: SigningKey, genesis: Genesis) -> list[tuple[bytes, int]]:
    """Return each account's address with its starting balance."""
    return [(key.address, _BALANCE_WEI) for key in _keys(deployer, genesis).values()]


def write_faucet_keys(homes: Path, deployer: SigningKey, genesis: Genesis) -> None:
    """Give each node its key. An empty home stays empty, because a backup can be restored only into such a one."""
    for node, key in _keys(deployer, genesis).items():
        home = homes / f"node{node}"
        if (home / "signer.key").exists() and not (home / FAUCET_KEY).exists():
            write_secret(home / FAUCET_KEY, key.secret.hex().encode())
