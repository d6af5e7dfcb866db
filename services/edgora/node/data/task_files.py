"""The files of the ledger's tasks: those that an offer names, and results that are too large for an envelope."""

import asyncio
from collections.abc import AsyncIterator, Callable, Sequence
from contextlib import ExitStack, asynccontextmanager
from functools import partial
from itertools import islice

from edgora.crypto.files import SealedBytes
from edgora.crypto.results import referenced_file
from edgora.crypto.seal import Envelope
from edgora.foundation.stopping import cancel_and_wait
from edgora.market.model.records import FINISHED, UNFINISHED
from edgora.node.data.directory import Directory
from edgora.node.data.downloads import Downloads
from edgora.node.data.file_reader import HeldFiles
from edgora.node.data.files import Files
from edgora.node.data.model_files import ModelFiles
from edgora.node.view.follower import AppliedBlock
from edgora.node.view.member import Member
from edgora.ports.files import ChunkStore, PeerApi
from edgora.wire.errors import Refused, RuleRefused, TooLarge
from edgora.wire.market.events import TaskOpened
from edgora.wire.market.transactions import Offer
from edgora.wire.tasks.files import MAX_RUN_CHUNKS

_HOLD_WAIT_S = 2.0
"""How long a request to hold a result waits for its download. It must be answered before the call times out."""


class TaskFiles:
    def __init__(
        self,
        member: Member,
        directory: Directory,
        disk: ChunkStore,
        http: PeerApi,
        quota_bytes: int,
        delays_ms: Sequence[float] = (),
    ) -> None:
        self._member, self._directory = member, directory
        self._http = http
        self.kept = Files(disk, quota_bytes, member.clock, self)
        self.downloads = Downloads(self.kept, self._http, self._url_of, member.clock, delays_ms)
        self._holds: dict[tuple[bytes, int], tuple[Envelope, asyncio.Task[None]]] = {}
        """Results that are being fetched from their executors, by offer id and executor."""
        self._named = frozenset[bytes]()
        """The files of unfinished tasks, as of `_named_height`."""
        self._named_height = -1
        self.models = ModelFiles(self.kept.has_whole)
        member.follower.listen(self._on_block)

    async def close(self) -> None:
        holds = [download for _, download in self._holds.values()]
        await cancel_and_wait(*holds)
        await self._http.close()
        await asyncio.to_thread(self.kept.close)

    def _url_of(self, server: int) -> str | None:
        document = self._directory.get(server)
        return None if document is None else document.endpoint

    # ---- what the ledger needs

    def _on_block(self, applied: AppliedBlock) -> None:
        for item in applied.events:
            if isinstance(item.event, TaskOpened):
                self.models.task_opened(item.event.offer)
                for named in item.event.offer.files:
                    self.kept.task_opened(named.id, item.event.offer.ue)

    def names_file(self, file_id: bytes) -> bool:
        height = self._member.follower.height
        if self._named_height != height:
            tasks = self._member.market.tasks(*UNFINISHED)
            self._named = frozenset(named.id for task in tasks for named in task.offer.files)
            self._named_height = height
        return file_id in self._named

    def is_unfinished(self, task: bytes) -> bool:
        record = self._member.market.task(task)
        return record is not None and record.state not in FINISHED

    def is_pack(self, task: bytes) -> bool:
        record = self._member.market.task(task)
        return record is not None and record.offer.is_channel

    # ---- the files that an offer names

    async def require(self, offer: Offer) -> None:
        """Raise RuleRefused unless all of an offer's files are on disk. They then stay until it is on the ledger."""
        with ExitStack() as pins:
            files = []
            for named in offer.files:
                file = await self.kept.find(named.id)
                if file is None or not file.complete:
                    raise RuleRefused(
                        f"this source does not have all of file 0x{named.id.hex()}",
                        rule="FILE_UNKNOWN",
                        field="offer.long.files",
                        fix=f"PUT /v1/files/0x{named.id.hex()} and its missing chunks here first",
                    )
                if file.manifest.size != named.size:
                    detail = f"file 0x{named.id.hex()} has {file.manifest.size} bytes, the offer says {named.size}"
                    raise Refused(detail, field="offer.long.files", fix="give the size of the plaintext")
                pins.enter_context(self.kept.using(file))
                files.append(file)
            for file in files:
                self.kept.lease(file)

    @asynccontextmanager
    async def of_offer(
        self, offer: Offer, servers: Sequence[int], on_progress: Callable[[int, int], None] | None = None
    ) -> AsyncIterator[HeldFiles]:
        """Fetch an offer's files, first from `servers` and then from any other, and keep them while the block lasts.

        Raises Unavailable if some part cannot be had, and NoSpace if this server has no room for it. A source or an
        owner may bring chunks very slowly, so the caller sets a deadline.
        """
        if not offer.files:
            yield HeldFiles(self.kept.disk, ())
            return
        everybody = [*servers, *(server.id for server in self._member.market.servers() if server.registered)]
        others = [server for server in dict.fromkeys(everybody) if server != self._member.index]
        with ExitStack() as pins:
            files = []
            for named in offer.files:
                files.append(await self.downloads.begin(named.id, named.size, others, offer.ue))
                pins.enter_context(self.kept.using(files[-1]))

            def report() -> None:
                if on_progress is not None:
                    on_progress(sum(file.have_bytes for file in files), offer.file_bytes)

            for file in files:
                await self.downloads.complete(file, others, report)
            held = HeldFiles(self.kept.disk, [file.manifest for file in files])
            try:
                yield held
            finally:
                for file in files:
                    if file.manifest.id in held.damaged:
                        self.kept.report_damage(file)

    # ---- large results

    def _offer_of(self, offer_id: bytes) -> Offer:
        task = self._member.market.task(offer_id)
        if task is None:
            raise Refused(f"there is no task 0x{offer_id.hex()}")
        return task.offer

    async def store_result(self, offer_id: bytes, result: SealedBytes) -> None:
        """Write a result that this server computed. Raises NoSpace."""
        file = await self.kept.begin(result.manifest, self._offer_of(offer_id).ue, offer_id)
        missing = iter(sorted(file.missing))

        async def write() -> None:
            while run := list(islice(missing, MAX_RUN_CHUNKS)):
                await self.kept.add_chunks(file, ((index, result.chunk(index)) for index in run), is_own=True)

        with self.kept.using(file):
            # One seals while the other waits for the disk.
            for error in filter(None, await asyncio.gather(write(), write(), return_exceptions=True)):
                raise error

    async def hold_result(self, offer_id: bytes, reference: Envelope, executor: int) -> bool:
        """Fetch a result's file from its executor. Return False if that goes on, and the executor must ask again."""
        key = (offer_id, executor)
        if key not in self._holds:
            self._holds[key] = reference, asyncio.create_task(self._fetch_result(offer_id, reference, executor))
            self._holds[key][1].add_done_callback(partial(self._on_hold_ended, key))
        fetched, download = self._holds[key]
        if fetched != reference:
            raise Refused("another result of this task is being fetched")
        await asyncio.wait([download], timeout=_HOLD_WAIT_S)
        if download.done():
            download.result()
        return download.done()

    def _on_hold_ended(self, key: tuple[bytes, int], download: asyncio.Task[None]) -> None:
        del self._holds[key]
        if not download.cancelled():
            download.exception()  # marks an error as retrieved, in case nobody asks again

    async def _fetch_result(self, offer_id: bytes, reference: Envelope, executor: int) -> None:
        offer = self._offer_of(offer_id)
        file_id, size = referenced_file(reference)
        if size > offer.output_octets:
            raise TooLarge(f"the result has {size} bytes, and the offer allows {offer.output_octets}")
        file = await self.downloads.begin(file_id, size, [executor], offer.ue, offer_id)
        with self.kept.using(file):
            await self.downloads.complete(file, [executor])
