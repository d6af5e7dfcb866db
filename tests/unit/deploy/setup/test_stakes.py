"""What servers of a new consortium must place, and which parameters are refused because lies would pay."""

import pytest

from edgora.deploy.scenario import parse
from edgora.deploy.setup.stakes import required_stake_gwei
from edgora.wire.errors import Refused

REAL = {"kind": "rpc", "rpc_url": "http://127.0.0.1:1", "chain_id": 100}


def test_the_stake_follows_what_a_server_may_hold_over_the_share_that_is_audited():
    """2 * 10^9 fuel at 24 gwei/Mfuel cost 48,000 gwei; a tenth of the stake pays twice that for one result in 20."""
    assert required_stake_gwei(parse({"paced": True})) == 10 * 2 * 48_000 * 20
    assert required_stake_gwei(parse({"paced": True, "market": {"audit_bps": 1_000}})) == 10 * 2 * 48_000 * 10
    assert required_stake_gwei(parse({})) == 10 * 2 * 480_000 * 20  # 2 * 10^13 fuel at 0.024
    assert required_stake_gwei(parse({"chain": {"min_stake_gwei": 10**9}})) == 10**9


@pytest.mark.parametrize(
    ("market", "value"), [({"audit_bps": 0}, "0"), ({"audit_bps": 1}, "1"), ({"credit0": 10**12}, "500")]
)
def test_parameters_with_which_lies_pay_are_refused_for_real_money(market, value):
    with pytest.raises(Refused) as refusal:
        required_stake_gwei(parse({"chain": REAL, "paced": True, "market": market}))
    assert refusal.value.field == "market.audit_bps"
    assert f"is {value}:" in refusal.value.detail
    assert refusal.value.fix


@pytest.mark.parametrize("tables", [{"market": {"audit_bps": 10}}, {"servers": [{"ask": 20}] * 4}])
def test_rare_audits_or_high_asks_lower_the_default_credit_to_what_the_largest_stake_covers(tables):
    """Earlier releases founded these consortia, so they must not be refused."""
    scenario = parse(tables)
    assert 2 * 10**9 < scenario.market_params().credit0 < 2 * 10**13
    assert 0.999 * 2**32 < required_stake_gwei(scenario) < 2**32


def test_play_money_needs_no_audits():
    assert required_stake_gwei(parse({"market": {"audit_bps": 0}})) == 1_000_000
