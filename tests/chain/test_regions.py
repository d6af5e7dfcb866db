"""Consortia that share a contract: whose money is whose, who may begin a region, and how a UE moves (contracts.md 15)."""

from functools import partial
from typing import Any

import pytest
from hypothesis import HealthCheck, settings
from hypothesis.stateful import invariant, rule

from chain.evm_world import (
    AMOUNT,
    EXIT_DELAY_S,
    LINE,
    OFFER,
    PHASES,
    RICH,
    ROWS,
    STAKE,
    UNBOND_DELAY_S,
    Refused,
    World,
    refusal_of,
)
from chain.test_invariants import OFFERS, UES, ContractMachine, ues
from edgora.contracts import ContractParameters, regions, settlement
from edgora.crypto.sign import SigningKey
from edgora.wire.chain.region import Move, region_address, region_code
from edgora.wire.chain.settlement import Exit, Payload, lock_key
from edgora.wire.encoding.hashing import keccak

NEIGHBOUR = keccak(b"the neighbour's genesis")


def beside(world: World) -> World:
    """A region of the same contract, with the same validators."""
    return World(beside=world, genesis=NEIGHBOUR)


@pytest.fixture
def world() -> World:
    return World(region=True)


@pytest.fixture
def neighbour(world: World) -> World:
    return beside(world)


# ---- isolation ---------------------------------------------------------------------------------------------------------


def state(world: World) -> list[Any]:
    """All that a region holds of the people in these tests, but their deposits."""
    keys = [lock_key(ue.address, offer) for ue in UES for offer in OFFERS]
    return [
        world.view("head"),
        world.view("counters"),
        *(world.view("lockOf", key) for key in keys),
        *(world.view("earned", id) for id in range(4)),
        *(world.view("server", id) for id in range(4)),
    ]


class RegionMachine(ContractMachine):
    """The contract's invariants hold in a region. Its neighbour has the same validators, users and offers, and nothing that
    happens here changes it: but what a UE takes there."""

    def begun(self) -> World:
        world = World(region=True)
        self.neighbour = beside(world)
        for ue in UES:
            self.neighbour.ue(ue.secret.hex(), wei=0)
            self.neighbour.send(RICH, "depositFor", ue.address, wei=STAKE)
            self.neighbour.lock(ue, OFFERS[0], STAKE)
        self.there = [STAKE] * len(UES)
        self.untouched = state(self.neighbour)
        self.moving: set[int] = set()
        return world

    @rule(ue=ues)
    def move(self, ue: int) -> None:
        address = UES[ue].address
        free = self.model.account(address).exit_at == 0
        self.both(UES[ue], "requestMove", (self.neighbour.market,), lambda: self.model.request_exit(address))
        if free:
            self.moving.add(ue)

    @rule(ue=ues)
    def finish_exit(self, ue: int) -> None:
        if ue not in self.moving:
            super().finish_exit(ue)
            return
        address = UES[ue].address
        before = self.world.balance(address)
        paid = self.both(RICH, "finishExit", (address,), lambda: self.model.finish_exit(address))
        assert self.world.balance(address) == before
        if paid is not None:
            self.there[ue] += paid
            self.moving.remove(ue)

    @invariant()
    def neighbour_is_untouched(self) -> None:
        other = self.neighbour
        assert state(other) == self.untouched
        assert [other.view("account", ue.address) for ue in UES] == [(wei, 0, 0, 0) for wei in self.there]
        assert other.balance(other.market) == sum(self.there) + (len(UES) + 4) * STAKE
        assert other.balance(other.shared) == 0


RegionMachine.TestCase.settings = settings(
    max_examples=10,
    stateful_step_count=30,
    derandomize=True,
    phases=PHASES,
    suppress_health_check=[HealthCheck.too_slow, HealthCheck.data_too_large, HealthCheck.filter_too_much],
)
test_no_call_changes_another_region = pytest.mark.slow(RegionMachine.TestCase)


def test_a_region_ends_alone_and_traps_no_move(world: World, neighbour: World) -> None:
    early, late = world.ue("early"), world.ue("late")
    world.send(early, "requestMove", neighbour.market)
    for id in range(3):
        neighbour.send(neighbour.quorum.keys[id], "requestEnd", id)
    world.pass_time(UNBOND_DELAY_S)
    world.send(RICH, "finishExit", early.address)
    assert (world.balance(early.address), world.view("movingTo", early.address)) == (10**18, bytes(20))
    assert world.view("ending") == (0, 0, 0, 0, 0)
    world.settle(world.one_section(late))


def test_no_amount_of_gas_turns_a_move_into_an_exit(world: World, neighbour: World) -> None:
    ue = world.ue("ue")
    world.send(ue, "requestMove", neighbour.market)
    world.pass_time(EXIT_DELAY_S)
    for gas in range(22_000, 200_000, 250):
        if not refusal_of(partial(world.send, RICH, "finishExit", ue.address, gas=gas)):
            break
    assert (world.balance(ue.address), neighbour.view("account", ue.address)[0]) == (0, 10**18)


def test_lying_quorum_cannot_spend_in_another_region(world: World, neighbour: World) -> None:
    """Even if it has the same members: they sign for a region, by its genesis id and its address."""
    ue = neighbour.ue("ue")
    signed = neighbour.one_section(ue)
    refused = refusal_of(lambda: neighbour.settle(world.certified(signed)))
    assert refused is not None
    assert refused.rule == "LedgerProofBadSigner"
    refused = refusal_of(lambda: neighbour.settle(world.certified(signed, quorum=neighbour.quorum)))
    assert refused is not None
    assert refused.rule == "SettlementBadReceipt"
    world.ue("ue")
    world.settle(Payload(ROWS, (neighbour.section(ue, [LINE]),)))  # a voucher for the neighbour
    assert [total for _, _, total in world.named("SectionSkipped")] == [AMOUNT]
    assert neighbour.view("account", ue.address)[:2] == (10**18, 0)


# ---- who may begin -----------------------------------------------------------------------------------------------------


def test_region_is_where_its_parameters_say_and_has_their_values(world: World) -> None:
    assert world.code(world.market) == region_code(world.shared, world.parameters)
    assert world.view("params") == world.parameters[1:]
    assert world.view("domainSeparator") == world.domain.separator


def test_nobody_can_take_the_place_of_a_region(world: World) -> None:
    """Other parameters come to another address. With the same ones anybody may begin it, and it is the same region."""
    honest = world.parameters._replace(genesis_id=NEIGHBOUR, unbond_delay_s=3 * EXIT_DELAY_S)
    changed: list[ContractParameters] = [
        honest._replace(validators=honest.validators[::-1]),
        honest._replace(validators=(*honest.validators[:3], SigningKey.derived("thief").address)),
        *(honest._replace(**{name: getattr(honest, name) + 1}) for name in ContractParameters._fields[3:]),
        honest._replace(consortium_id=8),
    ]
    begun = {world.begin(parameters) for parameters in changed}
    assert len(begun) == len(changed)
    assert region_address(world.shared, honest) not in begun
    assert world.begin(honest) == region_address(world.shared, honest)
    refused = refusal_of(lambda: world.begin(honest))
    assert refused is not None
    assert refused.rule == "FailedDeployment"


def test_region_begins_once_and_in_the_shared_contract(world: World) -> None:
    thieves = b"".join(SigningKey.derived(f"thief {n}").address for n in range(4))
    with pytest.raises(Refused, match="RegionsWrongPlace"):
        world.send(RICH, "found", thieves)
    with pytest.raises(Refused, match="RegionsWrongPlace"):
        world.send(RICH, "begin", thieves, *world.parameters[1:])
    assert world.view("counters")[0] == 4


@pytest.mark.parametrize(
    ("change", "rule"),
    [
        ({"validators": (b"\1" * 20,) * 4}, "ConsortiumBadValidators"),
        ({"lambda_bps": 10_001}, "TaskMarketBadAmount"),
        ({"exit_delay_s": 59}, "TaskMarketBadDeadline"),
        ({"unbond_delay_s": 2 * EXIT_DELAY_S - 1}, "TaskMarketBadDeadline"),
        ({"min_stake": 2**96}, "ConsortiumBadStake"),
    ],
)
def test_region_that_would_never_work_is_refused(world: World, change: dict[str, Any], rule: str) -> None:
    with pytest.raises(Refused, match=rule):
        world.begin(world.parameters._replace(genesis_id=NEIGHBOUR, **change))


def test_shared_contract_takes_no_money_itself(world: World) -> None:
    world.market = world.shared
    key = SigningKey.derived("somebody")
    world.fund(key.address)
    calls: dict[str, tuple[object, ...]] = {
        "depositFor": (key.address,),
        "open": (OFFER, world.now + 60),
        "register": (key.address, bytes(32)),
    }
    for name, arguments in calls.items():
        with pytest.raises(Refused, match="RegionsWrongPlace"):
            world.send(key, name, *arguments, wei=STAKE)
    with pytest.raises(Refused, match="RegionsWrongPlace"):
        world.send(key, "found", b"".join(world.parameters.validators))


def test_region_has_all_that_an_own_contract_has() -> None:
    own, shared = ([entry for entry in a.abi if entry["type"] != "constructor"] for a in (settlement(), regions()))
    assert [entry for entry in own if entry not in shared] == []
    assert regions().storage[: len(settlement().storage)] == settlement().storage
    assert not regions().immutables, "its code is the same on every chain, so its hash tells it"


# ---- moving ------------------------------------------------------------------------------------------------------------


def test_ue_without_a_coin_moves_its_deposit(world: World, neighbour: World) -> None:
    ue = world.ue("ue")
    world.settle(world.one_section(ue))
    move = Move(0, world.now + 60, neighbour.market)
    world.send(RICH, "requestMoveFor", ue.address, move.region, move.valid_until, ue.sign(move.digest(world.domain)))
    assert world.named("ExitRequested") == [(ue.address, world.now + EXIT_DELAY_S)]
    assert world.view("movingTo", ue.address) == neighbour.market
    world.pass_time(EXIT_DELAY_S)
    world.send(RICH, "finishExit", ue.address)
    left = 10**18 - AMOUNT
    assert world.logs == [("Exited", (ue.address, left)), ("Deposited", (ue.address, left))]
    assert world.view("account", ue.address) == (0, AMOUNT, 0, 1)
    assert neighbour.view("account", ue.address) == (left, 0, 0, 0)
    assert (world.balance(ue.address), world.view("movingTo", ue.address)) == (0, bytes(20))
    neighbour.now = world.now
    neighbour.settle(neighbour.one_section(ue))
    assert neighbour.view("account", ue.address)[:2] == (left - AMOUNT, AMOUNT)


def test_only_the_ue_says_where_its_deposit_goes(world: World, neighbour: World) -> None:
    ue, thief = world.ue("ue"), SigningKey.derived("thief")
    third = World(beside=world, genesis=keccak(b"third"))
    until = world.now + 60
    signed = ue.sign(Move(0, until, neighbour.market).digest(world.domain))
    forged = [
        (third.market, until, signed),
        (neighbour.market, until + 1, signed),
        (neighbour.market, until, thief.sign(Move(0, until, neighbour.market).digest(world.domain))),
        (neighbour.market, until, ue.sign(Exit(0, until).digest(world.domain))),
        (neighbour.market, until, ue.sign(Move(0, until, neighbour.market).digest(third.domain))),
    ]
    for arguments in forged:
        with pytest.raises(Refused, match="BadSignature"):
            world.send(thief, "requestMoveFor", ue.address, *arguments)
    world.send(RICH, "requestMoveFor", ue.address, neighbour.market, until, signed)
    world.pass_time(EXIT_DELAY_S)
    with pytest.raises(Refused, match="Exiting"):
        world.send(ue, "requestMove", third.market)
    world.send(thief, "finishExit", ue.address)
    assert neighbour.view("account", ue.address)[0] == 10**18
    with pytest.raises(Refused, match="BadDeadline"):
        world.send(thief, "requestMoveFor", ue.address, neighbour.market, until, signed)


def test_move_leads_only_into_a_region_that_pays_out_again(world: World) -> None:
    """A clone that somebody else made runs the shared code with any delay that he likes."""
    ue = world.ue("ue")
    trap, own = SigningKey.derived("trap").address, World(deployer="another").market
    world.set_code(trap, region_code(world.shared, world.parameters._replace(exit_delay_s=2**39)))
    for place in (trap, own, world.market, world.shared, ue.address, bytes(20)):
        with pytest.raises(Refused, match="RegionsWrongPlace"):
            world.send(ue, "requestMove", place)
    assert world.view("account", ue.address) == (10**18, 0, 0, 0)


def test_exit_after_a_move_leads_to_the_ue_again(world: World, neighbour: World) -> None:
    ue = world.ue("ue", wei=0)
    world.send(ue, "requestMove", neighbour.market)
    world.pass_time(EXIT_DELAY_S)
    world.send(RICH, "finishExit", ue.address)  # nothing is left to move
    assert neighbour.view("account", ue.address) == (0, 0, 0, 0)
    world.send(RICH, "depositFor", ue.address, wei=5)
    world.send(ue, "requestExit")
    world.pass_time(EXIT_DELAY_S)
    world.send(RICH, "finishExit", ue.address)
    assert world.balance(ue.address) == 5
