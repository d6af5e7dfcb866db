"""The member document: a node's public keys and addresses, signed with the node's own key.

Each member generates its keys on its own machine and hands out this document. The genesis document is built from the
documents of all members. Each member also signs the genesis document before the consortium starts.
"""

from edgora.wire.consortium.genesis import Genesis, GenesisServer, GenesisValidator
from edgora.wire.consortium.key_document import ServerMetadata
from edgora.wire.encoding.codec import B20, B32
from edgora.wire.encoding.eip712 import Domain, Typed
from edgora.wire.units import Digest

_DOMAIN = Domain("EdgoraMember", chain_id=0, salt=bytes(32))
"""This domain belongs to no consortium, because member documents are signed before the genesis document exists."""


class MemberDocument(Typed, frozen=True):
    TYPE = "Member(address signer,bytes linkKey,bytes sealingKey,string links,string networkUrl,string publicUrl)"

    signer: B20
    """The address that signs votes, transactions and this document. It is also the node's account on the chain."""
    link_key: bytes
    """SPKI DER of the TLS key for the node's links, its connections to the other nodes."""
    sealing_key: bytes
    """SPKI DER of the RSA key that UEs seal (encrypt) their inputs to."""
    links: str
    """The host:port at which the other nodes connect to this node."""
    network_url: str
    """REST address for the other nodes."""
    public_url: str
    """REST address for everybody else."""

    @property
    def signing_digest(self) -> Digest:
        return self.digest(_DOMAIN)

    @property
    def key_document(self) -> ServerMetadata:
        return ServerMetadata(self.network_url, self.public_url, self.sealing_key, self.link_key)

    @property
    def genesis_validator(self) -> GenesisValidator:
        return GenesisValidator(self.signer, self.link_key)

    def genesis_server(self, index: int) -> GenesisServer:
        """Return the member's server entry for the genesis document."""
        return GenesisServer(index, self.signer, self.key_document.hash)


class GenesisAgreement(Typed, frozen=True):
    """The statement that a member signs to take part in a new consortium."""

    TYPE = "Agreement(bytes32 genesis)"

    genesis: B32

    @classmethod
    def signing_digest(cls, genesis: Genesis) -> Digest:
        return cls(genesis.id).digest(genesis.ledger_domain())
