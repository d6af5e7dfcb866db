"""Decides for whose tasks this server may use a module, and to which servers it gives one (protocol.md 3).

Kernels and the builds of runtimes are public. From version 11 of the rules on, every other module is private.

Rule 1: a private module is run or handed out only for an account that has brought it. Either the account uploaded it
        here, or this server fetched it for a task of that account. So a module that is here for one account is fetched
        again for another. The source's check alone would not do, since anybody can be the source of their own task.
Rule 2: a private module goes only to a server that is to run, check or audit such a task.
Rule 3: an account that named a module while all were public counts as having brought it. Its unfinished tasks could
        otherwise not be audited once version 11 begins, and their executors would be fined.
"""

from contextlib import suppress

from edgora import kernels
from edgora.crypto.sign import recover
from edgora.market.duties import may_fetch_input
from edgora.market.model.records import UNFINISHED
from edgora.node.data.quota import Owner
from edgora.node.data.storage import Storage, grant_key
from edgora.node.view.follower import AppliedBlock
from edgora.node.view.member import Member, wait_at_most
from edgora.ports.blobs import StorageArea
from edgora.wire.errors import TooMany
from edgora.wire.market.events import TaskOpened
from edgora.wire.market.transactions import Offer, OfferFlag
from edgora.wire.tasks.module import module_digest
from edgora.wire.tasks.peer import Download

_DUTY_WAIT_S = 2.0
"""This node may be a few blocks behind the server that asks."""


class ModuleAccess:
    """That an account has brought a module is stored as a grant, an empty blob beside the module."""

    def __init__(self, member: Member, storage: Storage) -> None:
        self._member, self._storage = member, storage
        digests = (digest for name in kernels.names() for digest in kernels.load(name).digests)
        self._public = frozenset({module_digest(b""), *digests})
        for task in member.market.tasks(*UNFINISHED):
            self.inherit(task.offer)
        member.follower.listen(self._on_block)

    @property
    def is_enforced(self) -> bool:
        return self._member.market.rules.private_modules

    def is_public(self, digest: bytes) -> bool:
        return digest in self._public or not self.is_enforced

    def may_use(self, digest: bytes, account: bytes) -> bool:
        """Whether a copy of the module, compiled or not, may serve the tasks of this account."""
        return self.is_public(digest) or self._is_granted(digest, account)

    def _is_granted(self, digest: bytes, account: bytes) -> bool:
        key = grant_key(digest, account)
        self._storage.touch(StorageArea.MODULES, key)
        return digest in self._public or self._storage.has(StorageArea.MODULES, key)

    async def grant(self, digest: bytes, account: bytes, owner: Owner) -> None:
        """Note that `account` has brought the module, and charge the note to `owner`. Raises TooMany."""
        if not self._is_granted(digest, account):
            await self._storage.put(StorageArea.MODULES, grant_key(digest, account), b"", owner)

    def inherit(self, offer: Offer, owner: Owner | None = None) -> None:
        """Apply rule 3 to an offer. The note is charged to `owner`, or else to the offer's account."""
        if not self.is_enforced and not self._is_granted(offer.module_digest, offer.ue):
            with suppress(TooMany, OSError):
                self._storage.put_empty(
                    StorageArea.MODULES, grant_key(offer.module_digest, offer.ue), offer.ue if owner is None else owner
                )

    def _on_block(self, applied: AppliedBlock) -> None:
        for item in applied.events:
            if isinstance(item.event, TaskOpened):
                self.inherit(item.event.offer)

    # ---- requests of other servers

    def download_query(self, offer_id: bytes, holder: int) -> str:
        """Return the query with which this server asks `holder` for a task's module over HTTP."""
        member = self._member
        signature = member.signer.sign(Download(offer_id, holder).digest(member.genesis.ledger_domain()))
        return f"?task=0x{offer_id.hex()}&signature=0x{signature.hex()}"

    def downloader(self, offer_id: bytes, signature: bytes) -> int | None:
        """Return the server that has signed such a query for this one, if any has."""
        member = self._member
        signer = recover(Download(offer_id, member.index).digest(member.genesis.ledger_domain()), signature)
        server = member.market.server_of(signer)
        return None if server is None else server.id

    async def may_read(self, digest: bytes, server: int | None, offer_id: bytes | None) -> bool:
        """Whether the module is public, or `server` needs it for that task."""
        if self.is_public(digest):
            return True
        if server is None or offer_id is None:
            return False
        await wait_at_most(_DUTY_WAIT_S, self._duty(server, offer_id))
        return self._needs(digest, server, offer_id)

    async def _duty(self, server: int, offer_id: bytes) -> None:
        while not may_fetch_input(self._member.market, offer_id, server):
            await self._member.follower.wait_for_block()

    def _needs(self, digest: bytes, server: int, offer_id: bytes) -> bool:
        market = self._member.market
        task = market.task(offer_id)
        if task is None or task.offer.module_digest != digest or not may_fetch_input(market, offer_id, server):
            return False
        # Its admission may have ended since the ledger chose it.
        is_excluded = task.offer.flags & OfferFlag.MEMBERS and not market.execution.is_trusted(server)
        return not is_excluded and self._is_granted(digest, task.offer.ue)
