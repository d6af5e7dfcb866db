"""With EDGORA_NODE set, a command says that it talks to a default port. Each is stopped before its request."""

import json
from collections.abc import Iterator
from pathlib import Path
from typing import Any, NoReturn

import pytest
from typer.main import get_command
from typer.testing import CliRunner

from edgora.cli import app
from edgora.wire.errors import Unavailable

NODE, CHAIN, ALLOCATOR = (f"http://127.0.0.1:{port}" for port in (8100, 8545, 8190))
ELSEWHERE = "http://east.invalid:8100"


@pytest.fixture(autouse=True)
def user(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.setenv("EDGORA_HOME", str(tmp_path))
    monkeypatch.setenv("EDGORA_NODE", ELSEWHERE)
    for variable in ("ETH_RPC_URL", "EDGORA_ALLOCATOR", "EDGORA_REDIS_URL"):
        monkeypatch.delenv(variable, raising=False)


def stop(*_: object, **__: object) -> NoReturn:
    raise Unavailable("stopped")


def notes(line: str, **env: str) -> list[str]:
    """The notes of a command that ends in `stop`."""
    done = CliRunner().invoke(app, [*line.split(), "--json"], env=env, catch_exceptions=False)
    assert (done.exit_code, json.loads(done.stdout)["error"]["detail"]) == (1, "stopped")
    return [said for said in done.stderr.splitlines() if "EDGORA_NODE" in said]


def leaves(command: Any, *path: str) -> Iterator[tuple[tuple[str, ...], Any]]:
    if not hasattr(command, "commands"):
        yield path, command
    for name, below in getattr(command, "commands", {}).items():
        yield from leaves(below, *path, name)


SOMETIMES = [
    ("consortium upgrade", "deploy.operate.upgrade.fetch_rules_status", NODE),
    ("consortium upgrade --home node", "deploy.operate.upgrade.approve", None),
    ("consortium raise", "deploy.operate.credit.fetch_credit", NODE),
    ("consortium raise --home node", "deploy.operate.credit.vote_for_credit", None),
    ("consortium sellers", "deploy.operate.votes.fetch_decisions", NODE),
    ("consortium prefer", "deploy.operate.votes.fetch_decisions", NODE),
    ("consortium prefer --home node", "deploy.setup.run_folder.read_endpoint", None),
    ("submit --kernel spin --arg rounds=1 --pay lock", "cli.use.submit.open_client", CHAIN),
    ("submit --kernel spin --arg rounds=1", "cli.use.submit.open_client", None),
    ("wallet exit", "cli.use.wallet._open_contract_for_exit", CHAIN),
    ("wallet exit --by-node", "cli.use.wallet.open_client", None),
    ("wallet withdraw", "cli.use.wallet._open_contract_for_exit", CHAIN),
    ("wallet withdraw --by-node", "cli.use.wallet.open_client", None),
    ("fleet --scenario tcr", "deploy.load.Load", ALLOCATOR),
    ("fleet --set fleet.allocation=", "deploy.load.Load", None),
]


@pytest.mark.parametrize(("line", "request_", "default"), SOMETIMES)
def test_a_default_is_named_only_if_it_is_used(
    line: str, request_: str, default: str | None, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.setattr(f"edgora.{request_}", stop)
    assert [default in note for note in notes(line)] == ([True] if default else [])


def test_all_other_commands_name_their_default_and_its_option(monkeypatch: pytest.MonkeyPatch) -> None:
    told = set()
    for path, command in leaves(get_command(app)):
        defaults = [one for one in command.params if "://" in str(one.default)]
        name = " ".join(path)
        if not defaults or any(f"{line} ".startswith(f"{name} ") for line, _, _ in SOMETIMES):
            continue
        monkeypatch.setattr(command, "callback", lambda **_: None)
        needed = [[one.opts[0], "1"] if one.opts[0][0] == "-" else ["1"] for one in command.params if one.required]
        done = CliRunner().invoke(app, [*path, *(word for words in needed for word in words)])
        assert (done.exit_code, done.stdout) == (0, ""), done.output
        assert all(one.default in done.stderr and one.opts[0] in done.stderr for one in defaults), name
        told.add(name)
    assert {"wallet balance", "jobs list", "break", "consortium members", "server stake", "allocators"} <= told


def test_nothing_is_said_to_who_has_chosen(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("edgora.deploy.operate.membership.fetch_validators", stop)
    monkeypatch.setattr("edgora.cli.use.wallet.open_client", stop)
    assert notes("wallet balance") == [
        f"using the default {CHAIN}, which EDGORA_NODE does not change; name another with --rpc or ETH_RPC_URL"
    ]
    assert notes("wallet balance", ETH_RPC_URL=CHAIN) == []
    assert notes(f"consortium members --node {NODE}") == []
    for same in ("", NODE, "localhost:8100/", f"{ELSEWHERE} {NODE}"):
        assert notes("consortium members", EDGORA_NODE=same) == []
