"""The policies that a scenario prefers, and those that its consortium was founded with."""

from edgora.deploy.scenario.model import Scenario
from edgora.wire.consortium.genesis import Genesis, work_params
from edgora.wire.market.votes import Preference
from edgora.wire.versions import rules_of

__all__ = ["founders_preference", "is_founded_with_votes", "preference_of"]


def preference_of(scenario: Scenario) -> Preference:
    market, work = scenario.market_params(), scenario.work_params()
    return Preference(market.prefer, market.floor_bps, work.prefer if work else "")


def founders_preference(genesis: Genesis) -> Preference:
    work = work_params(genesis)
    return Preference(genesis.market.prefer, genesis.market.floor_bps, work.prefer if work else "")


def is_founded_with_votes(genesis: Genesis) -> bool:
    """Whether a quorum can prefer other policies without an upgrade of the rules."""
    return rules_of(genesis.version).shared_preference
