"""The stake that each server of a new consortium must deposit on the chain, so that cheating does not pay.

`audit_bps` is the share of results that are computed again, in basis points (10,000 is all). `credit0` is the fuel that
a new server may take on. The rarer the audits, the higher the fines that the stake must cover.
"""

from edgora.deploy.scenario import MAX_STAKE_GWEI, Scenario
from edgora.market.payments.stakes import required_stake_at
from edgora.wire.chain.development import DEVELOPMENT_CHAIN_ID, is_for_development
from edgora.wire.errors import Refused
from edgora.wire.units import shown_price

__all__ = ["DEVELOPMENT_CHAIN_ID", "required_stake_gwei"]


def required_stake_gwei(scenario: Scenario) -> int:
    """Return the scenario's minimum stake, raised if necessary to cover the fines for a new server's full credit.

    Raises Refused if audits are disabled on a chain with real money, or if the required stake is too large.
    """
    params, chain = scenario.market_params(), scenario.chain
    is_real = chain.kind == "rpc" and not is_for_development(chain.chain_id, scenario.consortium.id)
    if not params.audit_bps:
        if is_real:
            raise Refused(
                "market.audit_bps is 0: no result is checked, so false ones pay",
                field="market.audit_bps",
                fix="set it to 500, so that one result in 20 is computed again",
            )
        return chain.min_stake_gwei
    max_ask = shown_price(scenario.max_fine_ask)
    needed = -(-required_stake_at(params, scenario.max_fine_ask) // 10**9)  # in gwei, rounded up
    if scenario.workloads and "credit0" not in scenario.market and not is_real:
        needed = min(needed, MAX_STAKE_GWEI)  # the market audits more of the tasks whose fine this does not cover
    if needed > MAX_STAKE_GWEI:
        # The stake is inversely proportional to `audit_bps`.
        min_audit_bps = min(10_000, -(-params.audit_bps * needed // MAX_STAKE_GWEI))
        raise Refused(
            f"market.audit_bps is {params.audit_bps}: fines for {params.credit0} fuel at {max_ask} gwei/Mfuel need a stake "
            f"of {needed} gwei, at most {MAX_STAKE_GWEI} are allowed",
            field="market.audit_bps",
            fix=f"set it to {min_audit_bps} or more, or lower market.credit0",
        )
    return max(chain.min_stake_gwei, needed)
