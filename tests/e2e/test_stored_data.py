"""A consortium of release 398c6e2 goes on with this one: ledgers, snapshots, keys, money and proofs.

tests/released/consortium_398c6e2.tar.xz is a run folder of that release after six tasks, with their UE's key, journal and a
proof.
"""

import json
import tarfile
import time
import urllib.error
import urllib.request
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import pytest
from typer.testing import CliRunner

from e2e.local_platform import platform, submit
from edgora.adapters.chain.anvil_chain import find_anvil
from edgora.adapters.net.loopback import free_port
from edgora.cli import app
from edgora.wire.versions import NEWEST_VERSION

pytestmark = [pytest.mark.slow, pytest.mark.skipif(find_anvil() is None, reason="no anvil binary is found")]

STORED = Path(__file__).parents[1] / "released" / "consortium_398c6e2.tar.xz"
GENESIS = "0x4484f13221c9616a8232b5374098f8ab848f0b5b652fcf058a2d5660ffda648f"
UE = "0x4a95f3a151a352c7cd03c395aa80fe845516023b"


def get(url: str, path: str) -> dict[str, Any]:
    """`edgora up` names the nodes once enough of them vote. The last one may not listen yet."""
    while True:
        try:
            with urllib.request.urlopen(url + path, timeout=60) as answer:
                found: dict[str, Any] = json.load(answer)
                return found
        except urllib.error.HTTPError:
            raise
        except urllib.error.URLError:
            time.sleep(0.2)


def upgrade(*options: str) -> dict[str, Any]:
    done = CliRunner().invoke(app, ["consortium", "upgrade", "--json", *options])
    assert done.exit_code == 0, done.stderr
    found: dict[str, Any] = json.loads(done.stdout)
    return found


def test_a_released_consortium_goes_on_and_is_upgraded(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("PATH", "")  # no Redis is found, so no allocators start: they store nothing
    with tarfile.open(STORED) as archive:
        archive.extractall(tmp_path, filter="data")
    folder = tmp_path / "run"
    scenario = json.loads((folder / "scenario.json").read_bytes())
    scenario["ports"] |= {"api": 0, "board": 0, "chain": free_port()}
    (folder / "scenario.json").write_text(json.dumps(scenario))
    proof = CliRunner().invoke(app, ["verify", str(tmp_path / "proof.json"), "--genesis-id", GENESIS, "--json"])
    assert json.loads(proof.stdout)["ok"], proof.stderr

    with platform(folder, tmp_path / "up.log") as (_, urls):
        info, account = get(urls[1], "/v1/info"), get(urls[2], f"/v1/accounts/{UE}")
        assert (info["genesis_id"], int(str(info["height"])) >= 144) == (GENESIS, True)
        assert (account["balance"], account["spent"], account["reserved"]) == ("31793520000", "26530320000", "0")
        assert account["lanes"] == [{"lane": 0, "next_seq": 6}]
        earned = [get(url, f"/v1/servers/{number}")["earned"] for number, url in enumerate(urls)]
        assert earned == ["2653032000", "0", "0", "23877288000"]
        assert get(urls[3], "/v1/blocks/20")["certified"]
        rules = upgrade("--node", urls[0])
        assert (rules["version"], rules["newest"], rules["upcoming"]) == (1, NEWEST_VERSION, None)

        with ThreadPoolExecutor(1) as pool:
            submitted = pool.submit(submit, urls, tmp_path, tmp_path / "edges.png")  # paid from the old deposit
            while not submitted.done() and len(get(urls[0], "/v1/tasks")["items"]) == 6:
                time.sleep(0.1)
            for number in range(3):  # a quorum of four
                rules = upgrade("--home", str(folder / f"node{number}"))
            assert (rules["upcoming"] or rules)["version"] == NEWEST_VERSION
            done = submitted.result()
        assert done["state"] == "SETTLED"
        later = get(urls[0], f"/v1/accounts/{UE}")
        assert int(str(later["spent"])) == 26530320000 + int(str(done["cost_wei"]))

        while upgrade("--node", urls[3])["version"] < NEWEST_VERSION:
            done = submit(urls, tmp_path, tmp_path / "edges.png")
        done = submit(urls, tmp_path, tmp_path / "edges.png")
        number = get(urls[1], f"/v1/tasks/{done['task']}")["round"]
        assert get(urls[1], f"/v1/allocations/{number}")["verdict"]["code"] == "UNBEATABLE"  # since version 2
