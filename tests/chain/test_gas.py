"""The reviewed gas table is what anvil's receipts say, to the unit, and within its limits (contracts.md 10)."""

import re
import subprocess
import sys
from importlib.resources import files
from pathlib import Path

import pytest

from edgora.adapters.chain.anvil_chain import find_anvil
from edgora.adapters.chain.rpc_chain import RpcChain
from edgora.contracts import gas_table
from edgora.gas.compare import compare_five_users, compare_trades, paper_ether, paper_usd
from edgora.gas.functions import MEASURED, functions_of, unmeasured
from edgora.gas.limits import PAPER_FUNCTIONS
from edgora.gas.measure import BUDGETS, gas_json, measure_on_fresh_anvil
from edgora.gas.paper_trading import measure_paper_trading
from edgora.gas.rows import MEANINGS
from edgora.wire.chain.settlement import MAX_GAS, Line, LockLine, Payload, Section, ServerRow, payload_gas
from edgora.wire.encoding.hashing import keccak


def test_reviewed_table_is_within_its_limits() -> None:
    table = gas_table()
    over = {name: (table[name], most) for name, most in BUDGETS.items() if table[name] > most}
    assert not over


@pytest.mark.parametrize("page", ["README.md", "docs/gas.md"])
def test_the_manual_shows_rows_of_the_reviewed_table(page: str) -> None:
    rows = re.findall(r"(?m)^│ (\w+) +│ +([\d,]+) │ ([a-z].*?) +│$", (Path(__file__).parents[2] / page).read_text())
    assert rows
    assert rows == [(name, f"{gas_table()[name]:,}", MEANINGS[name]) for name, *_ in rows]
    assert set(MEANINGS) == set(gas_table())


@pytest.mark.slow
@pytest.mark.needs("half a minute for a further installation")
def test_make_gas_installs_all_that_it_needs_and_no_more(tmp_path: Path) -> None:
    root, venv = Path(__file__).parents[2], tmp_path / "venv"
    uv = Path(sys.executable).with_name("uv")
    subprocess.run([uv, "venv", "--quiet", "--python", sys.executable, venv], check=True)
    (venv / "bin/uv").symlink_to(uv)
    command = ["make", "gas", f"VENV={venv}", "--old-file=node_modules/.ready"]
    done = subprocess.run(command, cwd=root, capture_output=True, text=True, check=False)
    assert f"{gas_table()['settle_1']:,}" in done.stdout, done.stderr
    assert not list(venv.glob("lib/*/site-packages/numpy"))


def test_the_guide_shows_the_papers_functions_beside_ours() -> None:
    guide = (Path(__file__).parents[2] / "docs/gas.md").read_text()
    for name, plain, ours in zip(PAPER_FUNCTIONS, measure_paper_trading(), ("open", "settle_1_lock"), strict=True):
        assert f"| {PAPER_FUNCTIONS[name]:,} | {plain:,} | `{ours}`: {gas_table()[ours]:,} |" in guide


def test_the_guide_sets_the_papers_five_users_beside_ours() -> None:
    guide = (Path(__file__).parents[2] / "docs/gas.md").read_text()
    found = compare_five_users(gas_table(), (164_609, 60_762))  # test_paper_trading.py measures these
    rows = [f"| {way} | {gas:,} | {paper_ether(gas):.4f} | {paper_usd(gas):.4f} |" for way, gas in found.items()]
    assert rows[0].endswith("| 4,075,775 | 0.0815 | 15.8955 |"), "as Table III prints them"
    assert "\n".join(rows) in guide


def test_the_table_has_every_function_that_changes_state() -> None:
    assert unmeasured()[0] == []


SHAPES = {
    "settle_1": (1, 1, 1, 0),
    "settle_10x10": (10, 10, 4, 0),
    "settle_100x100": (100, 100, 4, 0),
    "settle_100x10": (100, 10, 4, 0),
    "settle_1000x10": (1_000, 10, 4, 0),
    "settle_2000x100": (2_000, 100, 4, 0),
    "settle_100_locks_with_remainders": (0, 0, 4, 100),
}


@pytest.mark.parametrize(("name", "shape"), SHAPES.items())
def test_model_of_the_market_core_fits_the_table(name: str, shape: tuple[int, int, int, int]) -> None:
    """The core closes batches by `payload_gas`: it must neither pass the block's cap nor waste half of it."""
    tasks, ues, servers, locks = shape
    line = Line(0, 0, 1, 1)
    payload = Payload(
        tuple(ServerRow(id, 1, 1) for id in range(servers)),
        tuple(Section(bytes(65), 1, 1, (line,) * (tasks // ues)) for _ in range(ues)),
        tuple(LockLine(bytes(32), line) for _ in range(locks)),
    )
    assert gas_table()[name] == pytest.approx(payload_gas(payload), rel=0.035)
    assert MAX_GAS * 1.035 < 2**24  # EIP-7825


@pytest.mark.slow
def test_anvil_measures_the_reviewed_table(monkeypatch: pytest.MonkeyPatch) -> None:
    if find_anvil() is None:
        pytest.skip("no anvil")
    spent: dict[str, dict[str, int]] = {}
    sent, send = set(), RpcChain._send

    def noting(chain, key, to, data, *more, **named):
        sent.add(data[:4])
        return send(chain, key, to, data, *more, **named)

    monkeypatch.setattr(RpcChain, "_send", noting)
    table = measure_on_fresh_anvil(spent)
    called = {signature for signature in functions_of(region=True) if keccak(signature.encode())[:4] in sent}
    assert {signature.partition("(")[0] for signature in called ^ MEASURED} == {"found", "verifyTask"}  # inner calls
    assert table == dict(gas_table())
    assert {name: sum(parts.values()) for name, parts in spent.items()} == {name: table[name] for name in spent}
    # Known prices: an order for an exit changes one word, and three validators and one UE signed a batch of one task.
    assert spent["request_exit"]["transaction, calldata"] == 21_000 + 4 * 16
    assert spent["settle_1"]["signatures"] == 4 * (3_000 + 100)
    assert (files("edgora.contracts") / "gas.json").read_text("utf-8") == gas_json(table)


def test_trades_of_others_stand_beside_ours() -> None:
    trades = compare_trades(gas_table(), (100_000, 1))
    gas = {(trade.system, trade.way): trade.gas for trade in trades}
    assert gas["BaaS paper", "its two functions written plainly"] == 100_001
    assert gas["BaaS paper", "one of the five users of Table III"] == 815_155
    assert gas["Edgora", "voucher, a task alone in its batch"] == gas_table()["settle_1"]
    assert [trade.gas for trade in trades] == sorted(gas.values(), reverse=True)
