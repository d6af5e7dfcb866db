"""What the doctor says about a machine, beside the parts that a running platform shows."""

import asyncio

import pytest

from edgora.deploy.operate import doctor


@pytest.mark.parametrize(("advertised", "verdict"), [(0, "ok"), (5_000_000, "ok"), (5_000_001, "warn")])
def test_an_advert_above_the_measured_speed_is_warned_of(monkeypatch, tmp_path, advertised, verdict):
    monkeypatch.setattr(doctor, "calibrated_speed", lambda _slots: 5_000_000)
    options = {"ports": [], "folder": tmp_path, "nodes": [], "chain_rpc": None, "genesis_engine": None}
    found = asyncio.run(doctor.examine(**options, slots=2, advertised=advertised))
    speed = next(finding for finding in found if finding.name == "speed")
    assert speed.verdict == verdict
    assert (speed.fix is not None) == (verdict == "warn")
    assert "5,000,000" in speed.sentence


def test_the_folder_of_a_node_need_not_exist_and_a_bad_url_is_a_finding(tmp_path):
    options = {"ports": [], "chain_rpc": None, "slots": 0, "genesis_engine": None}
    found = asyncio.run(doctor.examine(**options, folder=tmp_path / "srv" / "node", nodes=["http://127.0.0.1:1:2"]))
    disk, node = (next(f for f in found if f.name.startswith(name)) for name in ("disk", "node"))
    assert f"free in {tmp_path};" in disk.sentence
    assert (node.verdict, "Invalid port" in node.sentence) == ("bad", True)
