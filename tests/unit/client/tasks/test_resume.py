"""What a client goes on with after a restart."""

from edgora.client.account.session import Session
from edgora.client.tasks.delivery import deliver
from edgora.client.tasks.flow import resume, submit
from unit.client.account.test_quote import WALLET
from unit.client.honest import NODES, Platform
from unit.client.network.test_one_bad_node import SPIN
from unit.client.scripted import play

HOUR_MS = 3_600_000


def test_a_delivered_task_is_gone_on_with_while_nodes_know_it() -> None:
    """Its output may have been lost with the process; and it is not paid yet."""
    platform, session = Platform(), Session(list(NODES), WALLET)
    ordered = play(submit(session, SPIN), platform, 1_000)
    done = play(deliver(session, ordered.value()), platform, ordered.clock_ms, ordered.journal)
    after = lambda ms: [ticket.task for ticket in play(resume(session), platform, ms, done.journal).value()]
    assert after(done.clock_ms) == [done.value().task]
    assert after(done.clock_ms + 2 * HOUR_MS) == []
