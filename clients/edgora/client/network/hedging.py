"""The schedule of a hedged request: when to ask which node, and when to stop. It reads no clock and does no I/O.

A node may refuse, hang, or send its answer byte by byte. So while no answer flows, the next node is asked as well, and
the first `Race.enough` good answers win. An answer is good if its HTTP status is below 300.

The client's own link may be at fault instead. So a request is given up only after a `LinkCheck`.
"""

from collections.abc import Mapping, Sequence
from http import HTTPStatus

from edgora.client.network.link import LARGE_REPLY_BYTES, Link, Transfer
from edgora.client.network.probes import SILENCE_MS, LinkCheck, cause_of, is_from_node, is_login_page
from edgora.client.network.steps import Http, Interrupted, LinkDown, Race, Reply, Unreachable

_GRACE_MS = 500
"""How long to wait for more good answers after the first, and for a reply to show its rate."""
_TICK_MS = 100
"""How often a race looks at its transfers while it has several."""
_SAMPLE_BYTES = LARGE_REPLY_BYTES // 2
"""How much of a second copy is read to compare two nodes."""
_SLOWDOWN = 4
"""A reply that is so many times slower than the link's record is compared with another node's."""
_HUGE_BYTES = 2 * 2**20
"""So is a larger one: a node could pad its answer to keep the client busy."""


class RaceSchedule:
    """The state of a race in progress. A request is identified by its index in `Race.requests`; probes get higher ones.

    `witnesses` are the nodes to probe. Without any, a request that stands still for its timeout just fails.
    """

    def __init__(self, race: Race, now_ms: int, link: Link | None = None, witnesses: Sequence[str] = ()) -> None:
        self._race, self._link, self._witnesses = race, link or Link(), witnesses
        self._began_ms = self._now_ms = now_ms
        self._outages = self._link.outages
        self._hedge_delay_ms = race.hedge_delay_ms
        self._next_hedge_ms = now_ms + race.hedge_delay_ms
        self._hedge_count = 0
        """The number of extra requests that became due because answers were late."""
        self._first_good_ms: int | None = None
        self._sent_count = 0
        self._finished = False
        self._answers: dict[int, Reply | Unreachable] = {}
        self.transfers: dict[int, Transfer] = {}
        """All that were started. The sender stops those that are over."""
        self._in_flight: dict[int, Transfer] = {}
        """The requests that are under way, without the probes."""
        self._compared: dict[int, int] = {}
        """The slow replies that another node was no faster than, each with the time by which it should have ended."""
        self._check: LinkCheck | None = None
        self._unexplained: int | None = None
        """The request that ended last, if no node answered it and no check has said why."""

    def start_due(self, now_ms: int) -> Sequence[int]:
        """Return the indices of the transfers to send now. Requests that have stalled become Unreachable."""
        self._now_ms = now_ms
        self._drop_second_copies()
        self._drop_last_trickle()
        self._give_up_stalled()
        if self._first_good_ms is None and self._missing_count < self._race.enough and not self._race.fans_out:
            self._first_good_ms = now_ms
        if self.is_over() or (self._first_good_ms is not None and now_ms >= self._grace_end_ms(self._first_good_ms)):
            self._finished = True
            return ()
        return [*self._start_requests(), *self._start_probes()]

    def wait_ms(self, now_ms: int) -> int:
        """Return how long the caller may wait for an answer before it must call `start_due` again."""
        times = [] if self._check else [self._suspect_at_ms(transfer) for transfer in self._in_flight.values()]
        if self._first_good_ms is not None:
            times.append(self._grace_end_ms(self._first_good_ms))
        if self._sent_count < len(self._race.requests):
            times.append(self._next_hedge_ms)
        if self._check or len(self._in_flight) > 1:
            times.append(now_ms + _TICK_MS)
        return max(0, min(times, default=now_ms) - now_ms)

    def record_answer(self, index: int, answer: Reply | Unreachable, now_ms: int | None = None) -> None:
        """Record the answer to a transfer. One that comes after the transfer was given up is ignored."""
        now_ms = self._now_ms if now_ms is None else now_ms
        if (transfer := self.transfers.get(index)) is None or transfer.is_over:
            return
        if is_node := is_from_node(transfer.request, answer):
            if not self._link.was_down_since(self._outages):
                transfer.measure(now_ms)
            self._link.go_online(now_ms)
        transfer.end()
        if index in self._in_flight:
            if self._witnesses and isinstance(answer, Reply) and is_login_page(answer):
                answer = Unreachable(cause_of(answer))
            elif isinstance(answer, Reply) and answer.status == HTTPStatus.REQUEST_TIMEOUT:  # as after a tunnel
                answer = Interrupted("the request has stalled on its way")
            self._end(index, answer)
            self._unexplained = None if is_node or not self._witnesses else index
        elif self._check is not None:
            self._check.record(transfer, answer, now_ms)

    def answers(self) -> Mapping[int, Reply | Unreachable | None]:
        """Return the answer to each sent request, in order of arrival. Requests still in flight map to None.

        A second copy that was dropped is left out, like a request that was never sent.
        """
        answers = dict(self._answers)
        if self._link.was_down_since(self._outages):
            for index, answer in self._answers.items():
                if not is_from_node(self._race.requests[index], answer):
                    answers[index] = LinkDown(cause_of(answer))
        return {**answers, **dict.fromkeys(self._in_flight)}

    def is_over(self) -> bool:
        needs_check = self._unexplained is not None and self._missing_count == self._race.enough
        return self._finished or self._missing_count <= 0 or (self._have_all_ended and not needs_check)

    def close(self) -> None:
        for transfer in self.transfers.values():
            transfer.end()

    @property
    def _have_all_ended(self) -> bool:
        return self._sent_count == len(self._race.requests) and not self._in_flight

    @property
    def _missing_count(self) -> int:
        """The number of good answers that are still needed."""
        good = sum(isinstance(answer, Reply) and answer.status < 300 for answer in self._answers.values())
        return self._race.enough - good

    def _start(self, index: int, request: Http) -> int:
        self.transfers[index] = Transfer(
            self._link, request, self._now_ms, is_hedged=index < len(self._race.requests) - 1
        )
        return index

    def _end(self, index: int, answer: Reply | Unreachable | None) -> None:
        transfer = self._in_flight.pop(index)
        transfer.end()
        if answer is not None:
            self._answers[index] = answer
        if self._check is not None and self._check.subject is transfer:
            self._end_check()

    # ---- hedging

    def _start_requests(self) -> list[int]:
        if self._now_ms >= self._next_hedge_ms:
            if sum(map(self._is_flowing, self._in_flight)) < self._missing_count:
                self._hedge_count += len(self._race.requests) if self._race.fans_out else 1
                self._hedge_delay_ms *= 2
            self._next_hedge_ms = self._now_ms + self._hedge_delay_ms
        wanted = max(self._missing_count + self._hedge_count - len(self._in_flight), 0)
        due = range(self._sent_count, min(self._sent_count + wanted, len(self._race.requests)))
        started = [self._start(index, self._race.requests[index]) for index in due]
        self._sent_count += len(started)
        self._in_flight |= {index: self.transfers[index] for index in started}
        return started

    def _grace_end_ms(self, first_good_ms: int) -> int:
        """A reply that flows may take as long again as the first one did."""
        flows = any(map(self._is_flowing, self._in_flight))
        return first_good_ms + max(_GRACE_MS, first_good_ms - self._began_ms if flows else 0)

    def _is_flowing(self, index: int) -> bool:
        """Whether a reply arrives about as fast as the link allows."""
        transfer, now_ms = self._in_flight[index], self._now_ms
        if transfer.reply_began_ms is None:
            return False
        gap_ms = _GRACE_MS + 3 * self._link.round_trip_ms(transfer.server)
        if now_ms - transfer.moved_ms > gap_ms * (transfer.sharers + (transfer.received > _SAMPLE_BYTES)):
            return False
        is_sampled = transfer.is_large_reply and transfer.received < _SAMPLE_BYTES
        if now_ms < self._compared.get(index, 0) or is_sampled or now_ms - transfer.reply_began_ms < gap_ms:
            return True
        return not self._is_slow(transfer) and transfer.expected <= _HUGE_BYTES

    def _is_slow(self, transfer: Transfer) -> bool:
        return _SLOWDOWN * transfer.sharers * transfer.reply_rate(self._now_ms) < (self._link.down_rate or 0)

    def _drop_last_trickle(self) -> None:
        """Give up a slow reply that has no rival left. The others may have been behind, and deserve another turn."""
        if self._sent_count < max(2, len(self._race.requests)) or len(self._in_flight) != 1:
            return
        ((index, transfer),) = self._in_flight.items()
        is_long = self._now_ms - (transfer.reply_began_ms or self._now_ms) > transfer.request.timeout_ms
        if is_long and self._check is None and self._is_slow(transfer) and not self._is_flowing(index):
            self._link.down_rate = transfer.reply_rate(self._now_ms)  # if it is the link, the next try is left alone
            self._end(index, Unreachable("its answer only trickles"))

    def _drop_second_copies(self) -> None:
        """Keep one large reply. If the first is suspiciously slow, the beginning of the second decides which."""
        flying, now_ms = self._in_flight, self._now_ms
        large = [index for index in flying if flying[index].is_large_reply]
        large.sort(key=lambda index: flying[index].reply_began_ms or 0)
        needed = max(1, self._missing_count)
        for second in large[needed:]:
            first = max(large[:needed], key=lambda index: flying[index].remaining_ms(now_ms))
            if not self._is_flowing(first):
                if flying[second].received < _SAMPLE_BYTES:
                    continue
                first_ms = flying[first].remaining_ms(now_ms, flying[second].expected)
                if 2 * flying[second].remaining_ms(now_ms, flying[first].expected) < first_ms:
                    self._hedge_count = 0
                    self._end(first, Unreachable("its answer only trickles"))
                    return
                self._compared[first] = now_ms + 2 * first_ms
            self._hedge_count = 0
            self._end(second, None)

    # ---- stalls and failures

    def _suspect_at_ms(self, transfer: Transfer) -> int:
        """Return when its check begins. That of a long timeout begins early, so that it ends about on time."""
        patience_ms = transfer.patience_ms
        lead_ms = min(SILENCE_MS, max(0, patience_ms - SILENCE_MS)) if self._witnesses else 0
        return transfer.moved_ms + patience_ms - lead_ms

    def _start_probes(self) -> list[int]:
        if self._check is None and self._witnesses:
            suspects = [each for each in self._in_flight.values() if self._suspect_at_ms(each) <= self._now_ms]
            if self._have_all_ended and self._unexplained is not None:
                suspects = [self.transfers[self._unexplained]]
            if suspects:
                self._check = LinkCheck(self._link, suspects[0], self._witnesses, self._now_ms)
        probes = self._check.probes_due(self._now_ms) if self._check else []
        return [self._start(len(self._race.requests) + len(self.transfers), probe) for probe in probes]

    def _end_check(self) -> None:
        self._check = None
        for index, transfer in self.transfers.items():
            if index >= len(self._race.requests):
                transfer.end()

    def _give_up_stalled(self) -> None:
        check, now_ms = self._check, self._now_ms
        overdue = {index: each for index, each in self._in_flight.items() if each.moved_ms + each.patience_ms <= now_ms}
        lost = []
        if check is None:
            lost = [] if self._witnesses else list(overdue)
        elif check.subject.is_over:
            self._explain_failure(check)
        elif self._suspect_at_ms(check.subject) > now_ms:  # it moves again
            self._end_check()
        elif check.finds_offline(now_ms):
            # A connection may outlast a tunnel, so a large transfer is kept for as long as the probes are.
            is_worth_waiting = not check.has_failed(now_ms) and any(map(_is_large, self._in_flight.values()))
            lost = list(self._in_flight) if overdue and not is_worth_waiting else []
        elif check.blames_at_ms is not None and check.was_silent and _is_large(check.subject):
            check.subject.moved_ms = now_ms  # the link is back
            self._end_check()
        elif check.blames_at_ms is not None and now_ms >= check.blames_at_ms:
            lost = [index for index, transfer in overdue.items() if transfer is check.subject]
        for index in lost:
            self._end(index, Unreachable(f"no whole answer within {now_ms - self.transfers[index].began_ms} ms"))
            self._unexplained = None

    def _explain_failure(self, check: LinkCheck) -> None:
        """End the race once it is known whether any node answers."""
        if self._unexplained is None or (check.blames_at_ms is None and not check.finds_offline(self._now_ms)):
            return
        if check.server_answers and isinstance(answer := self._answers[self._unexplained], Unreachable):
            self._answers[self._unexplained] = Interrupted(answer.reason)
        self._unexplained = None


def _is_large(transfer: Transfer) -> bool:
    return transfer.is_uploading or transfer.is_large_reply
