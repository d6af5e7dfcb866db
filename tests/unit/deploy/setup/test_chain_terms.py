"""A new consortium's price of gas and its waits fit the chain, unless the founders state them."""

import json
from pathlib import Path

import pytest
from typer.testing import CliRunner

from chain.unreliable import Direct
from edgora.adapters.chain.anvil_chain import start_anvil
from edgora.cli import app
from edgora.deploy.scenario import Scenario, load
from edgora.deploy.setup.chain_terms import ChainMeasure, fitted_settings
from edgora.deploy.setup.run_folder import read_genesis
from edgora.wire.errors import Refused
from edgora.wire.market.times import latest_deadline_ms

ETHEREUM = ChainMeasure(2 * 10**9, 768)


def fitted(measure: ChainMeasure, *stated: str) -> Scenario:
    return load(None, [*stated, *fitted_settings(load(None, stated), measure)])


@pytest.mark.parametrize(
    "measure", [ChainMeasure(7, 0), ChainMeasure(0, 180), ETHEREUM, ChainMeasure(10**7, 6 * 3_600)]
)
def test_gas_and_finality_are_covered_and_deadlines_are_as_long_as_ever(measure: ChainMeasure) -> None:
    scenario, usual = fitted(measure), load(None).market_params()
    params = scenario.market_params()
    assert 1_000 * params.gas_price >= 1.5 * measure.gas_wei
    assert min(params.batch_ms, params.margin_ms // 2) > 1_500 * measure.finality_s
    assert latest_deadline_ms(params, 0, 600_000) == latest_deadline_ms(usual, 0, 600_000)
    assert scenario.chain.unbond_delay_s >= 2 * params.exit_delay_s, "the contract requires it"


def test_a_quick_chain_with_free_gas_keeps_the_defaults() -> None:
    assert fitted(ChainMeasure(0, 0)).market_params() == load(None).market_params()


def test_stated_values_win() -> None:
    scenario = fitted(ETHEREUM, "market.gas_price=0", "market.batch_ms=9000", "chain.unbond_delay_s=20000")
    params = scenario.market_params()
    assert (params.gas_price, params.batch_ms, params.exit_delay_s, scenario.chain.unbond_delay_s) == (
        0,
        9_000,
        10_000,
        20_000,
    )


@pytest.mark.parametrize("key", ["market.exit_delay_s", "chain.unbond_delay_s"])
def test_a_stated_delay_under_which_no_task_would_be_taken_is_refused(key: str) -> None:
    with pytest.raises(Refused, match=f"{key} is 6000"):
        fitted(ETHEREUM, f"{key}=6000")


def test_genesis_measures_the_chain_once_and_says_what_a_task_costs(tmp_path: Path) -> None:
    def genesis(folder: str, *options: str) -> str:
        done = CliRunner().invoke(app, ["genesis", "--folder", str(tmp_path / folder), "--rpc", anvil.url, *options])
        assert done.exit_code == 0, done.output
        return " ".join(done.stdout.split())

    with start_anvil(arguments=("--chain-id", "1337", "--slots-in-an-epoch", "4")) as anvil:
        rpc = Direct(anvil.url)
        rpc("anvil_mine", 10, 96)
        first = json.loads(genesis("real", "--json"))
        terms, params = first["terms"], read_genesis(tmp_path / "real").market
        assert (params.batch_ms, params.margin_ms, terms["warnings"]) == (1_200_000, 2_400_000, [])
        assert int(terms["task_alone_wei"]) == 103_924 * 1_000 * params.gas_price > 0

        rpc("anvil_setNextBlockBaseFeePerGas", hex(10**11))
        rpc("anvil_mine", 1, 3_000)
        again = genesis("real")
        expected = (first["genesis_id"], "a task costs", "warning: market.gas_price", "warning: market.margin_ms")
        assert [words for words in expected if words not in again] == []
        assert "goes on with" not in again

        rpc("anvil_setChainId", 31337)
        assert "gas" not in genesis("play")
        assert read_genesis(tmp_path / "play").market == load(None).market_params()
        rpc.close()
