"""Virtual time's model of consensus agrees with the real PBFT core (reference/ledger_model.md).

To work on the model, use seeds below 100 and 5, 8 or 19 validators, so that it is never fitted to these cases.
"""

import pytest

from sim.ledger_loads import draw_case, run_core, run_model
from support.plugins.sizes import sized

CASES = [(validators, load) for validators in (4, 7, 16, 31) for load in ("idle", "busy", "saturated")]
KNOWN_MISSES = {(7, "busy", 101), (31, "busy", 101)}
"""The manual reports these. Only the full size has them."""


@pytest.mark.slow
@pytest.mark.parametrize("seed", sized([100], range(100, 110)))
@pytest.mark.parametrize(("validators", "load"), sized([(4, "busy"), (7, "saturated"), (31, "idle")], CASES))
def test_latency_throughput_and_bytes_are_within_a_fifth_of_the_cores(
    validators: int, load: str, seed: int, request: pytest.FixtureRequest
) -> None:
    if (validators, load, seed) in KNOWN_MISSES:
        request.applymarker(pytest.mark.xfail(reason="the model is a third too fast", strict=True))
    case = draw_case(validators, load, seed)
    assert run_model(case) == pytest.approx(run_core(case), rel=0.2)
