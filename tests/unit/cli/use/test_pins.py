"""Which consortium each node belonged to must not be forgotten."""

import resource
from pathlib import Path

import pytest

from edgora.client.keys.home import Pins

NODE = "http://node0.test"


def test_a_full_disk_loses_no_pin(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("EDGORA_HOME", str(tmp_path))
    Pins().pin(NODE, "0x01")
    limits = resource.getrlimit(resource.RLIMIT_FSIZE)
    resource.setrlimit(resource.RLIMIT_FSIZE, (0, limits[1]))
    try:
        with pytest.raises(OSError, match="too large"):
            Pins().pin("http://node1.test", "0x01")
    finally:
        resource.setrlimit(resource.RLIMIT_FSIZE, limits)
    assert Pins().get(NODE) == "0x01"
