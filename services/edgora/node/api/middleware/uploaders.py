"""Identifies the uploader of an input, a module or a file from the URL, before the body is read.

    PUT /v1/modules/{digest}?signature=...            the signature covers Upload(module digest)
    PUT /v1/files/{id}?signature=...                  the signature covers Upload(file id)
    PUT /v1/inputs/{digest}?offer=...&signature=...   the signature covers Upload(id of the offer in the body)

A client that does not sign counts as a stranger until its task is on the ledger. Strangers share a small quota.
"""

import re
from typing import Any, NamedTuple
from urllib.parse import parse_qs

from starlette.types import Scope

from edgora.crypto.sign import recover
from edgora.node.data.quota import Owner
from edgora.node.view.follower import Follower
from edgora.wire.encoding.eip712 import Domain
from edgora.wire.market.transactions import Upload

_UPLOAD_PATH = re.compile("/v1/(?:inputs|modules|files)/0x([0-9a-f]{64})")
_HASH, _SIGNATURE = re.compile("0x[0-9a-f]{64}"), re.compile("0x[0-9a-f]{130}")
_SCOPE_KEY = "edgora.uploader"


class Uploader(NamedTuple):
    """The sender of a request.

    `address` is the client's network address. If the upload is signed, `signer` has signed `signed_digest`. `account`
    is that signer if the ledger knows it.
    """

    address: str
    account: bytes | None = None
    signed_digest: bytes = b""
    signer: bytes | None = None

    @property
    def owner(self) -> Owner:
        """The account or network address whose quota is charged while the body arrives."""
        return self.address if self.account is None else self.account

    def owner_of(self, digest: bytes) -> Owner:
        """Return the owner to charge for storing `digest`: the account if it signed that digest, else the address."""
        return self.owner if digest == self.signed_digest else self.address

    def signer_of(self, digest: bytes) -> bytes | None:
        """Return who has signed `digest`. A new account uploads its first module before its deposit."""
        return self.signer if digest == self.signed_digest else None


class UploadAuthenticator:
    """Checks the signatures of uploads against the accounts that the ledger knows."""

    def __init__(self, domain: Domain, follower: Follower) -> None:
        self._domain, self._follower = domain, follower

    def identify(self, scope: Scope, address: str) -> Uploader:
        """Identify the sender of a request, and store the result in `scope` for `uploader_of`."""
        uploader = scope[_SCOPE_KEY] = self._identify(scope, address)
        return uploader

    def _identify(self, scope: Scope, address: str) -> Uploader:
        path = _UPLOAD_PATH.fullmatch(scope["path"]) if scope["method"] == "PUT" and scope["query_string"] else None
        if path is None:
            return Uploader(address)
        query = {name: values[-1] for name, values in parse_qs(scope["query_string"].decode("latin-1")).items()}
        digest = query.get("offer", f"0x{path[1]}")  # an input's offer id, or else the digest in the path
        signature = query.get("signature", "")
        if not (_HASH.fullmatch(digest) and _SIGNATURE.fullmatch(signature)):
            return Uploader(address)
        signed = bytes.fromhex(digest[2:])
        signer = recover(Upload(signed).digest(self._domain), bytes.fromhex(signature[2:]))
        return Uploader(address, signer if self._follower.executor.knows(signer) else None, signed, signer)


def uploader_of(scope: Scope) -> Uploader:
    """Return the sender that `identify` found for this request."""
    uploader: Uploader = scope[_SCOPE_KEY]
    return uploader


def _parameter(name: str, pattern: str, description: str) -> dict[str, Any]:
    schema = {"type": "string", "pattern": pattern}
    return {"name": name, "in": "query", "required": False, "description": description, "schema": schema}


UPLOADER_PARAMETERS = {
    "signature": _parameter(
        "signature",
        "^0x[0-9a-f]{130}$",
        "an account's signature of Upload(bytes32 content) in the ledger's domain; unsigned uploads share a small quota",
    ),
    "offer": _parameter("offer", "^0x[0-9a-f]{64}$", "the offer's id, which is the digest that the signature is for"),
}
"""The OpenAPI definitions of the query parameters that identify an uploader."""
