"""`consortium restart` signs only for a ledger that its own node sees stand still."""

import asyncio
import time

import pytest
from msgspec.structs import replace

from edgora.crypto.sign import SigningKey
from edgora.deploy.operate import restart
from edgora.ports.consensus import Admission
from edgora.wire.errors import Conflict
from edgora.wire.ledger.restarts import Ticket
from edgora.wire.troubles import Trouble
from virtual import Virtual

TICKET = Ticket(5, bytes(8), 1_700_000_000)


@pytest.fixture(scope="module")
def platform():
    with Virtual() as running:
        running.sleep(5)
        yield running


class Node:
    """A consensus process with a given status. If it `runs`, it executes a NOOP that it takes."""

    def __init__(self, platform, *, runs=False, refusal="", **changes):
        self.platform, self.runs, self.refusal = platform, runs, refusal
        self.now = replace(platform.run(platform.simulated.consensus[0].status()), **changes)
        self.next_seq, self.taken = 2, set()

    async def status(self):
        return self.now

    async def submit(self, signed, digest):
        if self.refusal or signed.tx.seq < self.next_seq:
            return Admission(admitted=False, reason=self.refusal or "DUPLICATE")
        self.taken.add(digest)
        self.next_seq += self.runs
        return Admission(admitted=True)

    def examine(self, ticket=None, *, force=False):
        key = SigningKey.derived("operator")
        return self.platform.run(restart.examine(self, ticket, self.platform.genesis, key, force=force))


@pytest.mark.parametrize("ticket", [None, TICKET])
def test_an_idle_ledger_is_asked_for_a_block_and_only_force_overrides_the_answer(platform, ticket):
    node = Node(platform, runs=True, committed_height=5)
    with pytest.raises(Conflict, match="the ledger runs"):
        node.examine(ticket)
    assert node.examine(ticket, force=True) == node.now
    assert len(node.taken) == 1


@pytest.mark.parametrize(("age_s", "is_new"), [(3_600, False), (-60, True)])
def test_old_blocks_that_a_node_fetches_are_no_sign_of_life_but_new_ones_of_others_are(platform, age_s, is_new):
    class Fetching(Node):
        async def submit(self, signed, digest):
            self.now = replace(self.now, committed_height=900, header_time_ms=1000 * (int(time.time()) - age_s))
            return await super().submit(signed, digest)

    node = Fetching(platform, refusal="POOL_FULL", header_time_ms=0)
    if is_new:
        with pytest.raises(Conflict, match="the ledger runs"):
            node.examine()
    else:
        assert node.examine().committed_height == 900


def test_a_node_that_catches_up_past_the_requests_expiry_asks_anew(platform):
    class CatchingUp(Node):
        async def submit(self, signed, digest):
            if signed.tx.valid_until <= self.now.committed_height:
                return Admission(admitted=False, reason="EXPIRED")
            self.now = replace(self.now, committed_height=10**6)
            return await super().submit(signed, digest)

    assert CatchingUp(platform, header_time_ms=0).examine().committed_height == 10**6


def test_a_node_that_lacks_the_tickets_block_gets_time_to_fetch_it(platform):
    began_s = platform.loop.time()

    class Behind(Node):
        async def status(self):
            has_fetched = platform.loop.time() >= began_s + 15
            return replace(self.now, committed_height=TICKET.height if has_fetched else TICKET.height - 1)

    assert Behind(platform).examine(TICKET, force=True).committed_height == TICKET.height


def test_a_peer_that_claims_more_blocks_cannot_prevent_a_restart(platform):
    node = Node(platform, waiting="SYNCING")
    own, liar, *others = node.now.voters
    node.now = replace(node.now, voters=(own, replace(liar, committed_height=10**9), *others))
    assert node.examine() == node.now


def test_a_node_that_cannot_ask_for_a_block_does_not_know(platform):
    with pytest.raises(Conflict, match=r"not known.*UNKNOWN_SENDER"):
        Node(platform, refusal="UNKNOWN_SENDER").examine()


def test_neither_does_a_node_that_holds_its_transactions_back(platform):
    class Undecided(Node):
        async def submit(self, signed, digest):
            await asyncio.Event().wait()

    with pytest.raises(Conflict, match=r"not known.*holds its transactions back"):
        Undecided(platform).examine()


def test_a_halted_node_gives_its_own_cure_even_with_force(platform):
    node = Node(platform, alarm="dropped; move", halt_trouble=Trouble("dropped", "move"), used_tickets=(TICKET,))
    with pytest.raises(Conflict, match="dropped") as raised:
        node.examine(TICKET, force=True)
    assert raised.value.fix == "move"


def test_a_used_ticket_is_done_and_another_one_is_not(platform):
    node = Node(platform, runs=True, committed_height=9, used_tickets=(TICKET,))
    assert restart.is_done(node.examine(TICKET), TICKET)
    assert not node.taken
    with pytest.raises(Conflict, match="the ledger runs"):
        node.examine(replace(TICKET, time_s=TICKET.time_s - 1))
