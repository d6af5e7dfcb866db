"""Below the working rules a client refuses new tasks. It takes the version from proofs, and not from a node's word."""

from dataclasses import replace
from typing import Any

import pytest
from msgspec import structs

from edgora.client import Program
from edgora.client.account.quoting import most_fuel, quote
from edgora.client.account.session import Session
from edgora.client.account.working_rules import require_working_rules
from edgora.client.keys.trust import Untrusted, hex0x, unhex
from edgora.client.network.steps import Http
from edgora.client.programs.plans import plan
from edgora.client.tasks.flow import submit
from edgora.ledger.execution.upgrades import Upgrades
from edgora.wire import rest
from edgora.wire.encoding.codec import decode, encode
from edgora.wire.errors import OldRules
from edgora.wire.ledger.blocks import Upgrade
from edgora.wire.ledger.state_proof import StateProof
from edgora.wire.versions import check_working
from unit.client.account.test_fine_prices import MODULE, SERVERS
from unit.client.account.test_quote import ORDER, asker, node, quoted
from unit.client.certified import WORLD, listed, value
from unit.client.scripted import Nodes, play


def written(*versions: int) -> dict[bytes, bytes]:
    """What the ledger stores after deciding these upgrades, which hold from heights 17, 18 and so on."""
    upgrades, writes = Upgrades(8, WORLD.genesis.addresses), {}
    for height, version in enumerate(versions, 1):
        for validator in WORLD.genesis.addresses:
            upgrades.approve(validator, encode(Upgrade(version, 0)), writes)
        upgrades.decide(height, writes)
    return {key: stored for key, stored in writes.items() if stored is not None}


def forged(honest: rest.StateValue, wanted: rest.StateValue) -> rest.StateValue:
    proof, other = (decode(unhex(each.proof), StateProof) for each in (honest, wanted))
    return replace(wanted, proof=hex0x(encode(structs.replace(other, certificate=proof.certificate))))


[KEY] = written(9)
STATES = {
    "founded": value({}, KEY),
    "old": value(written(9), KEY, height=16),
    "decided": value(written(9, 10), KEY, height=16),
    "working": value(written(9, 10), KEY, height=17),
}
STATES["forged"] = forged(STATES["old"], STATES["working"])


def refusal_of(version: int) -> dict[str, Any]:
    with pytest.raises(OldRules) as refusal:
        check_working(version)
    return {"detail": refusal.value.detail, "field": refusal.value.field, "fix": refusal.value.fix}


def user(*nodes: str) -> Session:
    """A client of a consortium that was founded under version 8."""
    session = asker(*nodes)
    session.trust.genesis = structs.replace(session.trust.genesis, version=8)
    return session


def proving(state: str, **exceptions: str) -> Nodes:
    """Nodes that all claim version 10 in their description."""
    others = node(listed(SERVERS))

    def answer(step: Http) -> Any:
        name = step.url.split("/")[2]
        return STATES[exceptions.get(name, state)] if "/v1/state/" in step.url else others(step)

    return answer


@pytest.mark.parametrize(("state", "version"), [("founded", 8), ("old", 9)])
@pytest.mark.parametrize(
    "begin",
    [
        most_fuel,
        lambda session: quote(session, ORDER),
        lambda session: plan(session, Program(MODULE)),
        lambda session: submit(session, ORDER),
        lambda session: submit(session, ORDER, quoted(SERVERS)),
    ],
)
def test_a_new_task_is_refused_at_once_and_nothing_is_sent(begin: Any, state: str, version: int) -> None:
    seen = play(begin(user()), proving(state))
    assert isinstance(seen.error, OldRules)
    assert seen.error.detail == refusal_of(version)["detail"]
    assert (seen.pauses, {asked.split()[0] for asked in seen.asked}) == ([], {"GET"})


def test_a_genesis_of_the_working_rules_needs_no_request() -> None:
    seen = play(require_working_rules(asker()), proving("old"))
    assert (seen.error, seen.asked) == (None, [])


@pytest.mark.parametrize("given", [("http://node0",), ("http://node0", "http://node1")])
@pytest.mark.parametrize("stale", ["founded", "decided"])
def test_one_stale_proof_blocks_nobody_and_one_good_proof_is_enough(given: tuple[str, ...], stale: str) -> None:
    session = user(*given)
    assert play(quote(session, ORDER), proving("working", node0=stale)).value().price == 0.016
    assert play(require_working_rules(session), proving("old")).asked == []


def test_a_forged_proof_lets_nothing_be_signed() -> None:
    assert isinstance(play(submit(user(), ORDER), proving("forged")).error, Untrusted)
    two = user("http://node0", "http://node1")
    assert isinstance(play(submit(two, ORDER), proving("old", node0="forged")).error, OldRules)


def test_a_decided_upgrade_is_awaited_briefly_and_counts_only_once_it_holds() -> None:
    seen = play(quote(user(), ORDER), proving("decided"))
    assert isinstance(seen.error, OldRules)
    assert 0 < seen.clock_ms < 5_000
