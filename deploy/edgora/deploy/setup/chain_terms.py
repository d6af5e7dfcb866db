"""Derives a new consortium's price of gas and its waits from the chain that it settles on (reference/chain.md).

`measure_chain` asks the chain, `fitted_settings` turns the answer into scenario keys, and `terms_of` says what a genesis
document's values mean on that chain.
"""

import secrets
from collections.abc import Iterator
from typing import NamedTuple

import msgspec

from edgora.adapters.chain import fees
from edgora.adapters.chain.rpc_chain import MAX_GAS_PRICE_GWEI, RpcChain
from edgora.deploy.scenario import Scenario
from edgora.deploy.scenario.tables import Chain
from edgora.node.chain.facts import DEFAULT_CONFIRMATIONS
from edgora.wire.chain.coins import format_money
from edgora.wire.chain.development import GANACHE_CHAIN_ID
from edgora.wire.chain.settlement import GAS_BASE
from edgora.wire.consortium.genesis import Genesis
from edgora.wire.errors import Refused, Unavailable
from edgora.wire.market import times
from edgora.wire.market.gas import max_settlement_fee, min_task_pay
from edgora.wire.market.transactions import MarketParams
from edgora.wire.units import ceil_div

_MINUTE_MS = 60_000
_MAX_CONFIRM_S = 15 * DEFAULT_CONFIRMATIONS
"""If confirmations take longer, the chain makes no empty blocks, and its nodes need EDGORA_CONFIRMATIONS."""
_SHARING_MS = 5 * _MINUTE_MS
"""Where gas costs money, a batch waits at least so long for more tasks to share it."""
_GAS_HEADROOM_PERCENT = 150
"""Users pay this much of the chain's price, which moves, while the genesis document cannot change."""
_MAX_GAS_PRICE = 2**32 - 1
_LONE_BATCH_BYTES = 1_600
"""About the size of a transaction that settles one task."""
_MIN_DEADLINE_MS = 10 * _MINUTE_MS
"""A voucher's life must leave a task at least this deadline."""


class ChainMeasure(NamedTuple):
    """What a chain asks and how long it takes."""

    gas_wei: int
    """The price of a unit of gas, with its share of a rollup's fee for data."""
    finality_s: int
    """The time from a block until nodes attest its facts."""

    @property
    def settling_ms(self) -> int:
        """The longest usual time until the ledger learns of a payment, in whole minutes.

        Finality comes in steps: on Ethereum it takes 13 to 19 minutes. And a transaction must first be mined.
        """
        return _MINUTE_MS * ceil_div(1_500 * self.finality_s + _MINUTE_MS // 2, _MINUTE_MS)


class Terms(msgspec.Struct, frozen=True):
    """A genesis document's values that depend on the chain. Wei are decimal strings, as in `funds.Need`."""

    gas_price: int
    batch_ms: int
    margin_ms: int
    exit_delay_s: int
    unbond_delay_s: int
    task_alone_wei: str
    task_in_full_batch_wei: str
    chain_gas_wei: str | None
    """This and the next are None if no chain was measured."""
    finality_s: int | None
    warnings: list[str]


async def measure_chain(chain: RpcChain) -> ChainMeasure:
    """Read the price of gas and the time to finality. Nothing is sent."""
    # Signatures and hashes do not compress, so random bytes cost a rollup at least as much.
    data_fee = await fees.max_rollup_fee(chain.provider, secrets.token_bytes(_LONE_BATCH_BYTES), GAS_BASE)
    gas_wei = await fees.usual_price(chain.provider, await chain.gas_terms()) + ceil_div(data_fee, GAS_BASE)
    latest, final = await chain.latest(), await chain.finalised_block()
    number = latest.number - DEFAULT_CONFIRMATIONS if final is None else final
    if final is None and number <= 0:  # the time of block 0 is arbitrary
        return ChainMeasure(gas_wei, _MAX_CONFIRM_S)
    if (block := await chain.block(number)) is None:
        raise Unavailable(f"the chain lacks its block {number}", field="rpc", fix="try again, or take another provider")
    age_s = max(0, latest.time_s - block.time_s)
    return ChainMeasure(gas_wei, min(age_s, _MAX_CONFIRM_S) if final is None else age_s)


def fitted_settings(scenario: Scenario, measure: ChainMeasure, *, states_unbond_delay: bool = False) -> list[str]:
    """Return `--set` overrides for the keys that the scenario leaves open. Raises Refused if no task would be taken.

    `states_unbond_delay` keeps that delay even if it equals the default.
    """
    params, usual = scenario.market_params(), MarketParams()
    values: dict[str, int] = {}

    def choose(key: str, derived: int) -> int:
        values[key] = getattr(params, key) if key in scenario.market else derived
        return values[key]

    gas_price = choose("gas_price", ceil_div(measure.gas_wei * _GAS_HEADROOM_PERCENT, 100 * 1_000))
    if gas_price > _MAX_GAS_PRICE:
        detail = f"gas costs {format_money(measure.gas_wei)}, so market.gas_price would be {gas_price}"
        raise Refused(detail, field="market.gas_price", fix=f"set it to at most {_MAX_GAS_PRICE}")
    # A task waits for the batch before its own, which may first wait half a margin for cheaper gas. Beyond half a margin
    # and `batch_ms` the ledger refuses tasks. And a batch is frozen only half a margin before a voucher expires.
    batch_ms = choose("batch_ms", max(_SHARING_MS if gas_price else usual.batch_ms, measure.settling_ms))
    margin_ms = choose("margin_ms", max(usual.margin_ms, 2 * measure.settling_ms))
    # Two margins and a batch's wait come out of a voucher's life. The delay grows by as much, so deadlines keep theirs.
    longer_ms = max(0, 2 * (margin_ms - usual.margin_ms) + batch_ms - usual.batch_ms)
    ample_s, unbond_s = usual.exit_delay_s + ceil_div(longer_ms, 1_000), scenario.chain.unbond_delay_s
    states_unbond_delay |= unbond_s != Chain().unbond_delay_s
    exit_s = choose("exit_delay_s", min(ample_s, unbond_s // 2) if states_unbond_delay else ample_s)
    fitted = msgspec.structs.replace(params, batch_ms=batch_ms, margin_ms=margin_ms, exit_delay_s=exit_s)
    if times.latest_deadline_ms(fitted, 0, 0) < min(_MIN_DEADLINE_MS, times.latest_deadline_ms(params, 0, 0)):
        is_exit = "exit_delay_s" in scenario.market
        field, value, ample = (
            ("market.exit_delay_s", exit_s, ample_s) if is_exit else ("chain.unbond_delay_s", unbond_s, 2 * ample_s)
        )
        detail = f"{field} is {value}, which leaves tasks no time beside margin_ms {margin_ms} and batch_ms {batch_ms}"
        raise Refused(detail, field=field, fix=f"leave it out, or set it to {ample}")
    settings = [f"market.{key}={value}" for key, value in values.items() if key not in scenario.market]
    return settings if states_unbond_delay else [*settings, f"chain.unbond_delay_s={max(unbond_s, 2 * exit_s)}"]


def kept_settings(scenario: Scenario, stored: Scenario) -> list[str]:
    """Like `fitted_settings`, with the values of the scenario from which a document was made earlier."""
    keys = (key for key in ("gas_price", "batch_ms", "margin_ms", "exit_delay_s") if key not in scenario.market)
    settings = [f"market.{key}={getattr(stored.market_params(), key)}" for key in keys if key in stored.market]
    if scenario.chain.unbond_delay_s == Chain().unbond_delay_s:
        settings.append(f"chain.unbond_delay_s={stored.chain.unbond_delay_s}")
    return settings


def terms_of(genesis: Genesis, measure: ChainMeasure | None) -> Terms:
    params, validators = genesis.market, len(genesis.validators)
    return Terms(
        params.gas_price,
        params.batch_ms,
        params.margin_ms,
        params.exit_delay_s,
        genesis.unbond_delay_s,
        task_alone_wei=str(max_settlement_fee(params, validators)),
        task_in_full_batch_wei=str(min_task_pay(params, validators)),
        chain_gas_wei=None if measure is None else str(measure.gas_wei),
        finality_s=None if measure is None else measure.finality_s,
        warnings=list(_warnings(genesis, measure)),
    )


def _warnings(genesis: Genesis, measure: ChainMeasure | None) -> Iterator[str]:
    params = genesis.market
    if genesis.is_development:
        if genesis.chain_id == GANACHE_CHAIN_ID:  # the id alone does not tell the founders
            yield "this consortium is for play money on ganache: gas is not charged, and nodes do not wait for finality"
        return
    if measure is None:
        yield "market.gas_price, batch_ms and margin_ms were not checked against the chain; give its URL as --rpc"
        return
    cure = "leave it out of a new document"
    if 1_000 * params.gas_price < measure.gas_wei:
        yield f"market.gas_price is {params.gas_price}, so validators pay more for gas than they get back; {cure}"
    if 1_000 * measure.finality_s > min(params.margin_ms, params.margin_ms // 2 + params.batch_ms):
        yield f"market.margin_ms is {params.margin_ms}, too short for finality, so tasks are refused or unpaid; {cure}"
    if measure.gas_wei > MAX_GAS_PRICE_GWEI * 10**9:
        yield f"nodes pay at most {MAX_GAS_PRICE_GWEI} gwei for gas; raise EDGORA_CHAIN_MOST_FEE_GWEI on each"


def describe_terms(terms: Terms) -> list[str]:
    """Return the lines that `edgora genesis` prints. There are none for the defaults on a development chain."""
    lines = []
    if terms.chain_gas_wei is not None:
        lines += [
            f"on this chain gas costs {format_money(int(terms.chain_gas_wei))}, and finality takes {terms.finality_s} s",
            (
                f"market: gas_price={terms.gas_price} batch_ms={terms.batch_ms} margin_ms={terms.margin_ms} "
                f"exit_delay_s={terms.exit_delay_s}; chain: unbond_delay_s={terms.unbond_delay_s}"
            ),
        ]
    if terms.gas_price:
        alone, shared = (format_money(int(wei)) for wei in (terms.task_alone_wei, terms.task_in_full_batch_wei))
        lines.append(f"a task costs its computing, and for gas up to {alone} alone, or about {shared} among 100 users")
    elif lines:
        lines.append("a task costs its computing, and nothing for gas")
    return [*lines, *(f"warning: {warning}" for warning in terms.warnings)]
