"""Options that several commands share, and helpers that parse their values.

Each `Annotated` alias declares one option or argument: a command gets it by using the alias as a parameter's type.
"""

import re
from pathlib import Path
from typing import Annotated

import typer

from edgora.wire.errors import Refused
from edgora.wire.urls import LOCAL_NODES, base_url, shown_url, with_scheme

__all__ = [
    "LOCAL_BOARD_URL",
    "LOCAL_NODES",
    "LOCAL_RPC_URL",
    "TIMEOUT_S",
    "ChainProgram",
    "GenesisId",
    "Json",
    "KeyFile",
    "Lan",
    "LanAddress",
    "NodeUrls",
    "RpcUrl",
    "RunFolder",
    "ScenarioFile",
    "ScenarioOverrides",
    "Timeout",
    "Verbose",
    "Workers",
    "lan_address",
    "nodes_or_local",
    "parse_pairs",
    "parse_range",
    "with_chain",
]

Json = Annotated[bool, typer.Option("--json", help="Print one JSON document.")]
Verbose = Annotated[bool, typer.Option("--verbose", "-v", help="Show the quote, and every step on a line of its own.")]
NodeUrls = Annotated[
    list[str] | None,
    typer.Option(
        "--node",
        envvar="EDGORA_NODE",
        callback=lambda urls: urls and list(map(base_url, urls)),
        help="URL of a node; may be repeated. Default: the four local nodes.",
    ),
]
TIMEOUT_S = 3.0
"""The default request timeout. A node that exceeds it counts as down for the current poll."""
Timeout = Annotated[
    float, typer.Option("--timeout", min=0.1, help="Seconds to wait for a node before trying the next one.")
]
LOCAL_BOARD_URL = "http://127.0.0.1:8080"
LOCAL_RPC_URL = "http://127.0.0.1:8545"
RpcUrl = Annotated[
    str, typer.Option("--rpc", envvar="ETH_RPC_URL", callback=with_scheme, help="JSON-RPC URL of the chain.")
]
KeyFile = Annotated[
    Path | None, typer.Option("--key", help="Your key file; created if missing. Default: ~/.edgora/ue.key.")
]
GenesisId = Annotated[
    str | None,
    typer.Option("--genesis-id", help="Accept only the consortium with this id (0x-hex). Default: trust on first use."),
]
ScenarioFile = Annotated[
    Path | None,
    typer.Option(
        "--scenario",
        help="TOML file that describes the deployment, or a bundled scenario: tcr, dpe, baas. Default: a small city.",
    ),
]
ScenarioOverrides = Annotated[
    list[str] | None, typer.Option("--set", help="Override a scenario value: a.b=value; may be repeated.")
]
Workers = Annotated[
    str,
    typer.Option(
        "--on",
        metavar="WHERE",
        help="Where to compute: here (this process), local (one process per core), local:N (N processes), ray "
        "(Ray on this machine), or ray://HOST:PORT (a Ray cluster).",
    ),
]
ChainProgram = Annotated[
    str | None,
    typer.Option("--chain", metavar="anvil|ganache", help="The development chain to start. It sets chain.kind."),
]
Lan = Annotated[bool, typer.Option("--lan", help="Let phones on the local network use the platform; prints a QR code.")]
LanAddress = Annotated[
    str | None,
    typer.Argument(
        metavar="ADDRESS", help="With --lan: the address of this machine that phones connect to.", show_default=False
    ),
]
RunFolder = Annotated[
    Path, typer.Option("--folder", help="Run folder with the genesis document, scenario and public keys.")
]


def with_chain(settings: list[str] | None, chain: str | None) -> list[str]:
    """Return the `--set` overrides, with the one that `--chain` stands for."""
    if chain is None:
        return settings or []
    if chain not in {"anvil", "ganache"}:
        fix = "give anvil or ganache; for a running chain, --set chain.kind=rpc --set chain.rpc_url=URL"
        raise Refused(f"--chain is {shown_url(chain) if '://' in chain else chain}", field="chain", fix=fix)
    for key in (setting.partition("=")[0].strip() for setting in settings or []):
        if key in {"chain.kind", "chain.rpc_url"}:
            raise Refused(f"--chain is {chain}, and --set gives {key} too", field="chain", fix="leave one out")
    return [*(settings or []), f"chain.kind={chain}"]


def lan_address(lan: bool, address: str | None) -> str | None:
    """Return the address given with --lan, "" if it should be detected, or None without --lan."""
    if address is not None and not lan:
        raise Refused(f"{address!r} needs --lan", field="ADDRESS")
    return (address or "") if lan else None


def nodes_or_local(nodes: list[str] | None) -> list[str]:
    """Return the given nodes, or the local nodes if none were given."""
    return nodes or list(LOCAL_NODES)


def parse_range(text: str, option: str) -> range:
    """Parse an inclusive range `A..B`, or a single number. Raises Refused."""
    match = re.fullmatch(r"(\d{1,18})(?:\.\.(\d{1,18}))?", text)
    if match is None:
        raise Refused(f"--{option} {text}: must be A..B or one integer", field=f"--{option}")
    first, last = match.groups()
    numbers = range(int(first), int(last or first) + 1)
    if not numbers:
        raise Refused(f"--{option} {text}: must begin with the smaller number", field=f"--{option}")
    return numbers


def parse_pairs(given: list[str] | None, option: str, field: str) -> dict[str, str]:
    """Parse the `key=value` pairs of the repeatable `--option`. Raises Refused, naming `field` for a malformed pair."""
    values: dict[str, str] = {}
    for pair in given or []:
        key, equals, text = pair.partition("=")
        if not equals or not key:
            raise Refused(f"--{option} {pair}: must be key=value", field=field)
        if key in values:
            raise Refused(f"--{option} {key} is given twice", field=key)
        values[key] = text
    return values
