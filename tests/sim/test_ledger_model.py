"""Virtual time's model of consensus agrees with the real PBFT core (reference/ledger_model.md).

To work on the model, use seeds below 100 and 5, 8 or 19 validators, so that it is never fitted to these cases.
"""

import pytest

from sim.ledger_loads import draw_case, run_core, run_model
from sizes import sized

pytestmark = pytest.mark.slow


@pytest.mark.parametrize("seed", sized([100], range(100, 110)))
@pytest.mark.parametrize("load", ["idle", "busy", "saturated"])
@pytest.mark.parametrize("validators", [4, 7, 16, 31])
def test_latency_throughput_and_bytes_are_within_a_fifth_of_the_cores(validators: int, load: str, seed: int) -> None:
    case = draw_case(validators, load, seed)
    assert run_model(case) == pytest.approx(run_core(case), rel=0.2)
