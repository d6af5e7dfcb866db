"""Reads the facts of new blocks, and makes sure that none is left out (contracts.md 9).

A provider's list for a range of blocks may be cut short without an error. Every fact changes the contract's storage, so
an empty list is believed only between two blocks with the same storage root. All other blocks are read one by one.
Providers prune old states, so the root is noted while a block is the newest, and used when it is deep enough.

Facts that leave the whole storage as it was, such as a lock and its refund between two polls, can be missed only
together. They leave the ledger as it was, too.
"""

import asyncio
from collections import deque
from collections.abc import Sequence
from itertools import batched, groupby
from typing import NamedTuple

from edgora.node.chain.rollback import kept_block
from edgora.ports.chain import Chain, ChainBlock, FoundFact, HistoryExpired, LogsMissing

MAX_SINGLE_BLOCKS = 256
"""Of a longer stretch without known roots, as after an outage, only so many of the newest blocks are read one by one."""
_AT_ONCE = 8
"""The number of blocks that are read concurrently."""
_TRIES = 3
"""How often a missing block is asked for. The next request may reach another backend."""
_MAX_SAMPLES = 8_192


class _Sample(NamedTuple):
    """The contract's storage root after a block."""

    number: int
    hash: bytes
    root: bytes


class Reading(NamedTuple):
    """The facts up to block `last`. Unless `is_checked`, some blocks are known only from the provider's list."""

    last: int
    facts: Sequence[FoundFact]
    is_checked: bool


class FactReader:
    """Reads facts for `ChainFacts`, which shows it each newest block with `watch`."""

    def __init__(self, chain: Chain, *, forgets_blocks: bool) -> None:
        """`forgets_blocks` is set for a development chain, where a missing block never comes back."""
        self._chain, self._forgets_blocks = chain, forgets_blocks
        self._samples = deque[_Sample](maxlen=_MAX_SAMPLES)

    @property
    def has_roots(self) -> bool:
        """Whether the provider has ever told a storage root."""
        return bool(self._samples)

    async def watch(self, latest: ChainBlock, last_read: int) -> None:
        """Note the storage root of the newest block, and forget those that no unread block needs."""
        samples = self._samples
        while len(samples) > 1 and samples[1].number <= last_read:
            samples.popleft()
        if (samples and samples[-1].hash == latest.hash) or (sample := await self._sample(latest)) is None:
            return
        if not samples and (first := await self._sample(await kept_block(self._chain, last_read))):
            samples.append(first)
        while samples and samples[-1].number >= latest.number:
            samples.pop()
        samples.append(sample)

    async def _sample(self, block: ChainBlock | None) -> _Sample | None:
        if block is None or (root := await self._chain.storage_root(block)) is None:
            return None
        return _Sample(block.number, block.hash, root)

    def has_change(self, last_read: int) -> bool:
        """Whether the contract was seen to change in blocks that may be unread."""
        return any(sample.root != self._samples[0].root for sample in self._samples if sample.number > last_read)

    def is_unchanged(self, last_read: int, latest: ChainBlock) -> bool:
        """Whether the contract was seen to stay the same from block `last_read` to `latest`."""
        samples = self._samples
        spans = bool(samples) and samples[0].number <= last_read and samples[-1].hash == latest.hash
        return spans and latest.number >= last_read and all(sample.root == samples[0].root for sample in samples)

    async def read(self, first: int, last: int, confirmed: int) -> Reading:
        """Read from block `first` to `last`, or as far as the provider can. Raises Unavailable if that is no block.

        `confirmed` is the newest block that is deep enough.
        """
        listed = await self._chain.events(first, last)
        by_block: dict[int, Sequence[FoundFact]] = {
            number: list(facts) for number, facts in groupby(listed, lambda item: item.block_number)
        }
        doubtful = sorted(set(range(first, last + 1)) - await self._unchanged_blocks(first, last, set(by_block)))
        is_checked = len(doubtful) <= MAX_SINGLE_BLOCKS
        if not is_checked:
            doubtful = [number for number in doubtful if number > confirmed - MAX_SINGLE_BLOCKS]
        for numbers in batched(doubtful, _AT_ONCE, strict=False):
            answers = await asyncio.gather(*map(self._read_block, numbers), return_exceptions=True)
            for number, answer in zip(numbers, answers, strict=True):
                if isinstance(answer, BaseException):
                    if number == first:
                        raise answer
                    return self._reading(number - 1, by_block, is_checked=is_checked)
                if answer:
                    by_block[number] = answer
        return self._reading(last, by_block, is_checked=is_checked)

    def _reading(self, last: int, by_block: dict[int, Sequence[FoundFact]], *, is_checked: bool) -> Reading:
        facts = [item for number in sorted(by_block) if number <= last for item in by_block[number]]
        # If a root from before these facts returns, a later fact has undone them, and the ledger must learn of it.
        while facts and self._samples and self._samples[0].number < facts[-1].block_number:
            self._samples.popleft()
        return Reading(last, facts, is_checked)

    async def _unchanged_blocks(self, first: int, last: int, with_facts: set[int]) -> set[int]:
        """Return the blocks of this range that lie between two samples with the same root."""
        unchanged: set[int] = set()
        for run in [list(same) for _, same in groupby(self._samples, lambda sample: sample.root)]:
            start, end = run[0], next((sample for sample in run if sample.number >= last), run[-1])
            blocks = range(max(first, start.number + 1), min(last, end.number) + 1)
            saves_requests = len(blocks) > 2 and with_facts.isdisjoint(blocks)
            if saves_requests and await self._is_canonical(start) and await self._is_canonical(end):
                unchanged.update(blocks)
        return unchanged

    async def _is_canonical(self, sample: _Sample) -> bool:
        block = await kept_block(self._chain, sample.number)
        return block is not None and block.hash == sample.hash

    async def _read_block(self, number: int) -> Sequence[FoundFact]:
        for _ in range(_TRIES):
            try:
                facts = await self._chain.block_events(number)
            except HistoryExpired:
                return ()  # only the body is gone: a client that says so would have said it of the list, too
            if facts is not None or self._forgets_blocks:
                return facts or ()
        raise LogsMissing(f"the provider lacks block {number}, which it has called deep enough")
