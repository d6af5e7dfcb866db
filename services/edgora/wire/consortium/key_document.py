"""The key document: a server's addresses and public keys.

Each server serves its own document. The chain and the genesis document store its hash, and a document with a different
hash is rejected.
"""

import msgspec

from edgora.wire.encoding.codec import encode
from edgora.wire.encoding.hashing import keccak
from edgora.wire.units import Digest


class ServerMetadata(msgspec.Struct, frozen=True, array_like=True, forbid_unknown_fields=True):
    endpoint: str
    """REST address inside the consortium's network, e.g. http://node0:8000."""
    public_url: str
    """REST address for everybody else, e.g. http://127.0.0.1:8100."""
    rsa_spki: bytes
    """SPKI DER of the RSA-3072 key that inputs are sealed to."""
    link_key: bytes
    """SPKI DER of the TLS key of this server's links, which are its connections to the other nodes."""

    @property
    def hash(self) -> Digest:
        return keccak(encode(self))
