"""Where anvil is looked for, and the command that gets it."""

import json
import sys
from pathlib import Path

import pytest

from edgora.adapters.chain import local_chain
from edgora.adapters.chain.anvil_chain import ANVIL_INSTALL_COMMAND, find_anvil, install_anvil
from edgora.wire.errors import Unavailable


def test_the_command_names_the_version_that_a_checkout_has(request: pytest.FixtureRequest) -> None:
    tools = json.loads((request.config.rootpath / "package.json").read_text())["devDependencies"]
    assert ANVIL_INSTALL_COMMAND.endswith(f"@{tools['@foundry-rs/anvil']}")


def test_the_binary_behind_npms_launcher_is_taken(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """As `npm install --global` lays them out."""
    packages = tmp_path / "lib/node_modules/@foundry-rs"
    launcher = packages / "anvil/bin.mjs"
    binary = packages / f"anvil-{sys.platform}-any/bin/anvil"
    for file in (launcher, binary):
        file.parent.mkdir(parents=True)
        file.touch(0o755)
    (tmp_path / "bin").mkdir()
    (tmp_path / "bin/anvil").symlink_to(launcher)
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("EDGORA_ANVIL", raising=False)
    monkeypatch.setattr(local_chain, "__file__", str(tmp_path / "local_chain.py"))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setenv("PATH", "")
    assert find_anvil() is None
    monkeypatch.setenv("PATH", str(tmp_path / "bin"))
    assert find_anvil() == binary


def test_a_missing_anvil_is_fetched_or_another_way_is_named(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.chdir(tmp_path)
    monkeypatch.delenv("EDGORA_ANVIL", raising=False)
    monkeypatch.setattr(local_chain, "__file__", str(tmp_path / "local_chain.py"))
    monkeypatch.setenv("XDG_CACHE_HOME", str(tmp_path / "cache"))
    monkeypatch.setenv("PATH", str(tmp_path))
    with pytest.raises(Unavailable, match="npm") as missing:
        install_anvil(print)
    assert "edgora demo --serve" in str(missing.value.fix)
    place = f"node_modules/@foundry-rs/anvil-{sys.platform}-any/bin"
    (tmp_path / "npm").write_text(f'#!/bin/sh\n/bin/mkdir -p "$3/{place}" && : >"$3/{place}/anvil"\n')  # $3: --prefix
    (tmp_path / "npm").chmod(0o755)
    install_anvil(print)
    assert find_anvil() == tmp_path / "cache/edgora/anvil" / place / "anvil"
