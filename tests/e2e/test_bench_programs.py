"""`edgora bench programs`, made small. It compares every output with the native one by itself."""

import json
from importlib.util import find_spec

import pytest
from typer.testing import CliRunner

from edgora.adapters.chain.anvil_chain import find_anvil
from edgora.cli import app


@pytest.mark.slow
@pytest.mark.timeout(900)  # Zig builds its C library on first use
@pytest.mark.skipif(find_anvil() is None or find_spec("ziglang") is None, reason="it needs anvil and the extra `zig`")
@pytest.mark.needs("Zig, and minutes in which it builds its C library")
def test_three_programs_and_a_file_are_measured() -> None:
    done = CliRunner().invoke(app, ["bench", "programs", "--quick", "--json"])
    assert done.exit_code == 0, done.output
    found = json.loads(done.stdout)
    assert [times["program"] for times in found["programs"]] == ["raytracer", "compressor", "sieve"]
    assert all(times["quoted_s"] for times in found["programs"])
    assert (found["file"]["bytes"], found["file"]["again_uploaded"]) == (10**7, 0)
    assert found["small_busy"]["tasks"] >= 1
