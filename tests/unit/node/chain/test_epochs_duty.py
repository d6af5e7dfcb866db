"""The contract's validators follow those of the ledger."""

from types import SimpleNamespace

from edgora.node.chain.epochs import TURN_MS, EpochDuty
from edgora.wire.errors import Unavailable


class Contract:
    """A contract in an epoch, and what it was sent."""

    block_ms = 0

    def __init__(self) -> None:
        self.epoch, self.sent, self.up = 0, list[object](), True

    async def head(self) -> SimpleNamespace:
        if not self.up:
            raise Unavailable("no chain")
        return SimpleNamespace(epoch=self.epoch)

    async def advance_epoch(self, _key: object, handover: object) -> None:
        self.epoch += 1
        self.sent.append(handover)


def member(place: int | None) -> SimpleNamespace:
    """A server in its place among the validators, on a ledger that has come to epoch 2."""
    ended = {epoch: SimpleNamespace(members=range(4), epoch=epoch) for epoch in (0, 1)}
    return SimpleNamespace(
        index=7,
        signer="key",
        clock=SimpleNamespace(now_ms=lambda: 0),
        market=SimpleNamespace(
            meta=SimpleNamespace(chain_epoch=0),
            execution=SimpleNamespace(validator_index=lambda _: place, validators=4),
        ),
        follower=SimpleNamespace(executor=SimpleNamespace(members=SimpleNamespace(epoch=2)), handover=ended.get),
    )


def at(own: SimpleNamespace, now_ms: int) -> None:
    own.clock.now_ms = lambda: now_ms


async def test_epochs_are_proven_one_after_the_other_until_the_contract_is_level() -> None:
    own, contract = member(0), Contract()
    duty = EpochDuty(own, contract)
    await duty.advance_if_due()
    at(own, 10)
    await duty.advance_if_due()  # the ledger has not seen yet what we sent
    assert [handover.epoch for handover in contract.sent] == [0]
    for chain_epoch, now_ms in ((1, 100_000), (2, 200_000)):
        own.market.meta.chain_epoch = chain_epoch
        at(own, now_ms)
        await duty.advance_if_due()
    assert [handover.epoch for handover in contract.sent] == [0, 1]


async def test_validators_take_turns_and_others_send_nothing() -> None:
    own, contract = member(2), Contract()
    duty = EpochDuty(own, contract)
    for now_ms, sent in ((0, 0), (2 * TURN_MS - 1, 0), (2 * TURN_MS, 1)):
        at(own, now_ms)
        await duty.advance_if_due()
        assert len(contract.sent) == sent
    stranger = EpochDuty(member(None), contract)
    await stranger.advance_if_due()
    assert len(contract.sent) == 1


async def test_a_chain_that_is_away_is_told_of_and_asked_again() -> None:
    own, contract = member(0), Contract()
    contract.up = False
    duty = EpochDuty(own, contract)
    await duty.advance_if_due()
    assert "no chain" in duty.says
    contract.up = True
    at(own, 100_000)
    await duty.advance_if_due()
    assert len(contract.sent) == 1
