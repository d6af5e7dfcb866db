"""`edgora bench growth` runs a live consortium, simulates the same one and larger ones, and says all of it as JSON."""

import msgspec
import pytest
from typer.testing import CliRunner

from edgora.cli import app
from edgora.lab.benchmarks.growth import GrowthResult


@pytest.mark.slow
def test_the_short_form_has_every_part() -> None:
    said = CliRunner().invoke(app, ["bench", "growth", "--quick", "--phones", "6", "--json"])
    assert said.exit_code == 0, said.output
    found = msgspec.json.decode(said.stdout, type=GrowthResult)
    (steady,) = found.steady
    assert steady.live.servers == steady.simulated.servers == 4
    assert steady.live.delivered
    assert steady.simulated.delivered
    assert found.crowd.live.delivered + found.crowd.live.failed == 6
    assert [many.servers for many in found.many] == [100]
    assert {part.against for part in found.growth} == {"servers", "tasks x servers", "tasks paid together"}


def test_phones_that_cannot_be() -> None:
    for phones in ("0", "10001"):
        said = CliRunner().invoke(app, ["bench", "growth", "--phones", phones, "--json"])
        assert said.exit_code == 2
        assert "1 to 10,000" in said.stdout
