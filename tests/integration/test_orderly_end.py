"""A real consortium outlives a request for its end, then orders the end, and every wei comes back, by the command line."""

from pathlib import Path
from typing import Any

import msgspec
import pytest
from typer.testing import CliRunner

from edgora.cli import app
from edgora.deploy.setup.run_folder import NodeKeys, write_home
from edgora.wire.encoding.codec import encode
from edgora.wire.errors import RuleRefused
from integration.test_money import pass_time
from support.platforms.embedded import Embedded

ETHER = 10**18


def edgora(*words: object, code: int = 0) -> Any:
    result = CliRunner().invoke(app, [*map(str, words), "--json"], catch_exceptions=False)
    assert result.exit_code == code, result.output
    return msgspec.json.decode(result.stdout)


def test_a_consortium_ends_with_every_wei_back_at_its_owner(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    folder, seller = tmp_path / "run", tmp_path / "seller"
    homes = [*(folder / f"node{number}" for number in range(4)), seller]
    monkeypatch.setenv("EDGORA_HOME", str(tmp_path / "user"))

    def as_operator(number: int, *words: str, code: int = 0) -> Any:
        return edgora(*words, "--home", homes[number], "--folder", folder, "--yes", code=code)

    with Embedded(folder=folder) as platform:
        monkeypatch.setenv("ETH_RPC_URL", platform.cluster.chain.url)
        chain, genesis, user = platform.chain, platform.genesis, platform.funded(ETHER)
        stake = genesis.min_stake_gwei * 10**9
        (folder / "genesis.bin").write_bytes(encode(genesis))
        for number, node in enumerate(platform.cluster.setup.nodes):
            write_home(homes[number], node, platform.cluster.setup.endpoints[number])
        user.save(tmp_path / "user" / "ue.key")
        write_home(seller, keys := NodeKeys.generate(), platform.cluster.setup.endpoints[0])
        for address in (keys.signing.address, user.address):
            platform.give_ether(address, 5 * ETHER)
        as_operator(4, "server", "register")

        def end_on_ledger() -> Any:
            return platform.cluster.nodes[0].api.follower.market.execution.state.end

        # The nodes answer a seller by themselves, and it cannot ask again.
        assert as_operator(4, "consortium", "end")["decided"] is False
        platform.until(lambda: end_on_ledger() and end_on_ledger().serial == 2)
        assert end_on_ledger().ends_at_s == 0
        assert as_operator(4, "consortium", "end", code=2)["error"]["fix"].startswith("ask again from")
        assert "until the consortium has ended" in as_operator(3, "server", "unbond")["caveat"]
        assert "`edgora consortium end`" in as_operator(3, "server", "stake", code=2)["error"]["fix"]

        # A quorum orders the end. Tasks are still paid during the notice.
        votes = [as_operator(number, "consortium", "end") for number in (3, 0, 1)]
        assert [(vote["votes"], vote["decided"]) for vote in votes] == [(1, False), (2, False), (3, True)]
        platform.until(lambda: end_on_ledger().ends_at_s == votes[-1]["ends_at_s"])
        declined = CliRunner().invoke(app, ["wallet", "deposit", "1gwei", "--node", platform.urls[0]], input="n\n")
        assert "this consortium ends at" in " ".join(declined.output.split())
        (tmp_path / "input").write_text('{"a": [[2]], "b": [[3]]}')
        work = ["submit", str(tmp_path / "input"), "--kernel", "matmul", "--settled", "--json"]
        submitted = CliRunner().invoke(app, [*work, "--node", platform.urls[0]])
        assert "this consortium ends at" in " ".join(submitted.stderr.split()), submitted.output
        cost = int(msgspec.json.decode(submitted.stdout)["amount_wei"])
        assert "is locked for another" in as_operator(0, "server", "stake", code=2)["error"]["detail"]
        assert "decided already" in as_operator(2, "consortium", "end", code=2)["error"]["detail"]

        # The way out needs no node.
        for number in range(4):
            platform.stop_node(number)
        pass_time(platform, genesis.unbond_delay_s)
        with pytest.raises(RuleRefused, match="ConsortiumEnded"):
            platform.run(chain.deposit_for(keys.signing, user.address, 1))
        assert [int(as_operator(number, "server", "stake")["gained_wei"]) for number in range(5)] == [stake] * 5
        earners = [number for number in range(4) if platform.run(chain.earned(number)).balance]
        earned = sum(int(as_operator(number, "server", "withdraw")["gained_wei"]) for number in earners)
        contract = ("--contract", f"0x{genesis.market_address.hex()}", "--yes")
        balance = CliRunner().invoke(app, ["wallet", "balance", *contract[:2]])
        assert "this consortium ended at" in " ".join(balance.stderr.split())
        edgora("wallet", "exit", *contract)
        pass_time(platform, genesis.market.exit_delay_s)
        assert (earned, int(edgora("wallet", "withdraw", *contract)["gained_wei"])) == (cost, ETHER - cost)
        assert (cost > 0, platform.run(chain.balance(genesis.market_address))) == (True, 0)
