"""Follows each closed pack until a quorum has certified its answers, or has shown them wrong."""

import asyncio
from collections.abc import Callable
from contextlib import suppress

from edgora.client.channels import audits
from edgora.client.channels.audits import Filed
from edgora.client.channels.native_checks import Agree, are_same, compare
from edgora.client.channels.pack import Pack
from edgora.client.channels.packs import Packs
from edgora.client.channels.proof import ChannelProof
from edgora.client.keys.trust import Untrusted, hex0x
from edgora.client.tasks.delivery import Delivery, NoResult
from edgora.foundation.stopping import cancel_and_wait
from edgora.wire.errors import EdgoraError

_DISPUTABLE_MS = 10_000
"""For so long a pack can be disputed, unless batches are more frequent."""


class Checks:
    """`fail` is told what the user must hear at its next call."""

    def __init__(self, packs: Packs, fail: Callable[[Exception], None]) -> None:
        self._packs, self._fail = packs, fail
        self.proof = ChannelProof(packs.name)
        self.keeps_proof = True
        self.agree: Agree = are_same
        self.latest: Pack | None = None
        """The last pack that has answered a call of the user."""
        self._watching: set[asyncio.Task[None]] = set()

    def fail(self, pack: Pack, error: Exception) -> None:
        self._fail(error)
        if isinstance(error, Untrusted) and (on_lie := self._packs.client.session.unchecked.on_lie):
            on_lie(pack.ticket.task, error)

    async def audit(self, pack: Pack) -> None:
        """Have other servers repeat a pack. Raises Untrusted."""
        if pack.kind.is_repeatable:
            await audits.audit(self._packs, pack)
        else:
            await compare(self._packs, pack, self.agree)

    async def native(self, pack: Pack) -> None:
        """Check a pack that the ledger cannot check, whether or not its server has filed it."""
        if not pack.kind.is_repeatable and pack.terms.is_checked:
            await self.audit(pack)

    async def filed(self, pack: Pack, delivery: Delivery) -> None:
        try:
            self._accept(Filed(pack, delivery, pack.take_filed(delivery)))
        except Untrusted as contradiction:
            self.fail(pack, contradiction)
            if not pack.kind.is_repeatable:
                return
            # A refutation spares the cost of a dispute, so it gets half of that time.
            after_s = min(_DISPUTABLE_MS, self._packs.client.session.known()[0].genesis.market.batch_ms) / 2000
            disputing = asyncio.ensure_future(audits.dispute(self._packs, pack, after_s))
            try:
                if pack.signatures:
                    await audits.audit(self._packs, pack)
            finally:
                disputing.cancel()
                await audits.dispute(self._packs, pack)

    async def unfiled(self, pack: Pack, nothing: NoResult) -> None:
        """Its server gets nothing. Another is paid for the same calls, or a liar would only have to vanish."""
        if nothing.reason == "LOST_DISPUTE":
            raise audits.wrong_answers(pack, "it is fined")
        if not self._note(pack) or not pack.kind.is_repeatable:
            return
        again = await audits.repeat(self._packs, pack, verify=pack.terms.is_checked)
        self._accept(again if again.confirms(pack) else await audits.audit(self._packs, pack, again.pack))

    def _note(self, pack: Pack) -> bool:
        if has_answered := len(pack.signatures) > pack.terms.given.is_resident:
            self.latest = pack
        return has_answered

    def _accept(self, filed: Filed) -> None:
        if self.keeps_proof:
            self.proof.add(self._packs.client.session.known()[0], filed)
        if self._note(filed.pack) and filed.pack.kind.is_repeatable and not filed.delivery.confirmed_by:
            watch = asyncio.ensure_future(self._watch(filed.pack))
            self._watching.add(watch)
            watch.add_done_callback(self._watching.discard)

    async def _watch(self, pack: Pack) -> None:
        task, server = pack.ticket.task, pack.server
        with suppress(EdgoraError):  # the nodes have forgotten it
            if await audits.is_overturned(self._packs, task):
                detail = f"auditors have not confirmed the answers of server {server} in task {hex0x(task)}"
                self.fail(pack, Untrusted(detail, field="result", fix="do not rely on them; they cost nothing"))

    async def wait_for_audits(self) -> None:
        """Wait until each certified pack stands, or has lost its audit."""
        if self._watching:
            await asyncio.wait(self._watching)

    async def close(self) -> None:
        await cancel_and_wait(*self._watching)
