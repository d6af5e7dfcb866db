"""Fetches the blocks that this node has skipped by a snapshot, and mends its archive with them (ledger.md 9).

No header covers a block's events. So blocks count only if f + 1 validators send the same, with the same receipts and
events: one of those is honest. Certificates differ among honest nodes, and each is checked by its signatures.
"""

import asyncio
import logging
from contextlib import closing
from typing import NamedTuple

from edgora.crypto.proof import check_certificate
from edgora.node.data.peers import Peers
from edgora.node.view.gap_repair import GapRepair, HistoryLost
from edgora.node.view.member import Member
from edgora.node.view.past_blocks import past_blocks
from edgora.ports.store import PastBlock, only_renews_adverts
from edgora.wire.encoding.codec import decode
from edgora.wire.errors import EdgoraError, Unavailable
from edgora.wire.ledger.blocks import Phase, max_faulty

_log = logging.getLogger("edgora.duty.history")
_STEP = 64
"""The heights that are fetched and folded at a time."""
_PAUSE_S = 0.05
_RETRY_S, _MAX_RETRY_S = 1.0, 60.0


class _Answer(NamedTuple):
    server: int
    last: int
    blocks: list[PastBlock]


class History:
    """The `Duty` that fills the archive's gaps."""

    name = "history"

    def __init__(self, member: Member, peers: Peers) -> None:
        self._member, self._peers, self._archive = member, peers, member.follower.archive
        self._helpful: set[int] = set()
        """The validators whose last answers agreed. They are asked first."""
        self._has_work = asyncio.Event()
        self.says = "some old blocks are missing for good" if self._archive.gaps else "no block is missing"
        member.follower.listen(lambda _: self._has_work.set() if self._archive.before_gaps else None)

    async def run(self) -> None:
        archive = self._archive
        while True:
            while archive.before_gaps is None:
                self._has_work.clear()
                await self._has_work.wait()
            try:
                with closing(GapRepair(archive)) as repair:
                    await self._catch_up(repair)
                    repair.finish()
                self.says = "the skipped blocks were fetched"
            except HistoryLost as error:
                archive.before_gaps = None
                self.says = f"the skipped blocks stay missing: {error.detail}"
            _log.info(self.says)

    async def _catch_up(self, repair: GapRepair) -> None:
        """Return without a pause once the repair is as high as the archive. Raises HistoryLost."""
        member, pause_s = self._member, _PAUSE_S
        if not repair.height and member.index >= len(member.genesis.validators):
            raise HistoryLost("this server has joined later")
        while repair.height < self._archive.height:
            await asyncio.sleep(pause_s)
            first = repair.height + 1
            last = min(first + _STEP - 1, self._archive.height)
            try:
                if any(start <= last and first <= end for start, end in self._archive.gaps):
                    self.says = f"fetching the skipped blocks from {first} on"
                    last, blocks = await self._fetch(first, last)
                    await self._peers.consensus.store_history(blocks)
                else:
                    blocks = list(past_blocks(member.follower.store, first, last))
            except Unavailable as error:
                self.says = f"block {first} cannot be fetched yet: {error.detail}"
                pause_s = min(max(2 * pause_s, _RETRY_S), _MAX_RETRY_S)
            else:
                repair.fold(blocks, last)
                pause_s = _PAUSE_S

    async def _fetch(self, first: int, last: int) -> tuple[int, list[PastBlock]]:
        """Return how far f + 1 validators agree, and their blocks. Raises Unavailable."""
        validators = self._member.follower.executor.members.server_ids
        needed, cause = max_faulty(len(validators)) + 1, "their answers differ"
        answers: list[_Answer] = []
        for server in sorted(set(validators) - {self._member.index}, key=lambda server: server not in self._helpful):
            try:
                answers.append(await self._ask(server, first, last))
            except EdgoraError as error:
                cause = error.detail[:200]
                continue
            same = [answer for answer in answers if _is_same(answer, answers[-1])]
            if len(same) >= needed:
                self._helpful = {answer.server for answer in same}
                break
        # Without equal answers, all were asked: a liar can neither shorten the step nor withhold idle blocks.
        for model in sorted(answers, key=lambda answer: -answer.last):
            end = model.last
            alike = [answer for answer in answers if answer.last >= end and _work(answer, end) == _work(model, end)]
            if len(alike) >= needed:
                return end, self._agreed(alike, end, needed)
        raise Unavailable(f"it takes {needed} validators that agree, and {cause}")

    async def _ask(self, server: int, first: int, last: int) -> _Answer:
        answer = await self._peers.history(server, first, last)
        if not first <= answer.last <= last or len(answer.blocks) > _STEP:
            raise Unavailable(f"server {server} answers for other heights")
        return _Answer(server, answer.last, [decode(data, PastBlock) for data in answer.blocks])

    def _agreed(self, answers: list[_Answer], last: int, needed: int) -> list[PastBlock]:
        """Return the blocks that enough of these have, in order, each with a valid certificate if any has one."""
        copies: dict[PastBlock, dict[int, PastBlock]] = {}
        for answer in answers:
            for past in answer.blocks:
                copies.setdefault(_content(past), {})[answer.server] = past
        return [
            next(filter(self._is_certified, copies[content].values()), content)
            for content in sorted(copies, key=_height)
            if len(copies[content]) >= needed and _height(content) <= last
        ]

    def _is_certified(self, past: PastBlock) -> bool:
        header, certificate = past.stored.block.header, past.stored.certificate
        if certificate is None:
            return False
        vote, validators = certificate.vote, self._member.follower.executor.members.addresses_in(header.epoch)
        is_its = (vote.phase, vote.epoch, vote.block_hash) == (Phase.COMMIT, header.epoch, header.hash)
        return is_its and check_certificate(certificate, validators, self._member.genesis.ledger_domain()) is None


def _height(past: PastBlock) -> int:
    return past.stored.block.header.height


def _content(past: PastBlock) -> PastBlock:
    """Return what is the same on all honest nodes."""
    return past._replace(stored=past.stored._replace(certificate=None))


def _is_same(one: _Answer, other: _Answer) -> bool:
    return one.last == other.last and list(map(_content, one.blocks)) == list(map(_content, other.blocks))


def _work(answer: _Answer, last: int) -> list[PastBlock]:
    """Return the blocks up to a height, without the idle ones, which each node prunes at its own time."""
    return [_content(past) for past in answer.blocks if _height(past) <= last and not only_renews_adverts(*past)]
