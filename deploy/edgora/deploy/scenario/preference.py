"""The policies that a scenario prefers, and those that its consortium was founded with."""

from edgora.deploy.scenario.model import Scenario
from edgora.deploy.scenario.policy_names import check_policy_name
from edgora.wire.consortium.genesis import Genesis, work_params
from edgora.wire.market.votes import Preference


def check_policy_names(scenario: Scenario) -> None:
    """Raise Refused if the scenario mistypes a policy."""
    preferred = preference_of(scenario)
    check_policy_name(preferred.policy, "policy" if scenario.policy else "market.prefer")
    check_policy_name(preferred.grants_policy, "work.prefer")
    for index, server in enumerate(scenario.servers):
        check_policy_name(server.policy, f"servers.{index}.policy")
    for name in scenario.fleet.allocation.split(","):
        check_policy_name(name.strip(), "fleet.allocation", "plans")
    check_policy_name(scenario.fleet.mining.policy, "fleet.mining.policy", "mining", "privacy")


def preference_of(scenario: Scenario) -> Preference:
    market, work = scenario.market_params(), scenario.work_params()
    return Preference(market.prefer, market.floor_bps, work.prefer if work else "")


def founders_preference(genesis: Genesis) -> Preference:
    work = work_params(genesis)
    return Preference(genesis.market.prefer, genesis.market.floor_bps, work.prefer if work else "")
