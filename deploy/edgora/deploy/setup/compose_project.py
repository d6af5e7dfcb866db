"""A compose project for any number of validators.

Its services extend those of the checkout's docker-compose.yml, and state only what depends on that number. So the project
follows every later change of that file.
"""

import json
import math
import os
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import tomlkit

from edgora.deploy.scenario import Scenario, load
from edgora.deploy.scenario.files import find_file
from edgora.deploy.scenario.parsing import parse
from edgora.reading.user_files import read_text
from edgora.wire.errors import Refused

_FILE = "docker-compose.yml"
_ALLOCATOR_PORT = 8190
_WORKER_MB, _JOBS_MB = 350, 4_100


def write_project(checkout: Path, scenario: Path, validators: int | None, out: Path | None) -> tuple[Path, int]:
    """Write a project into a new folder, and return that with its number of validators. Raises Refused."""
    if not (checkout / "deploy/images/Dockerfile").is_file():
        raise Refused(f"{checkout} is no checkout of Edgora", field="folder", fix=f"run this beside Edgora's {_FILE}")
    given = load(scenario)
    count = validators or given.consortium.nodes
    text = read_text(find_file(scenario), "scenario")
    if count != given.consortium.nodes:
        text = _resized(text, given, count)
    out = out or Path(f"compose-{count}")
    if out.exists() and (out.is_file() or any(out.iterdir())):
        raise Refused(f"{out} exists, and may have your edits", field="out", fix="remove it, or give another --out")
    base = Path(os.path.relpath(checkout.resolve() / _FILE, out.resolve())).as_posix()
    prometheus = read_text(checkout / "deploy/prometheus/prometheus.yml", "folder")
    files = {
        _FILE: "\n".join(_compose_lines(read_text(checkout / _FILE, "folder"), base, count)) + "\n",
        "scenario.toml": text,
        "prometheus.yml": _with_targets(prometheus, count),
    }
    out.mkdir(parents=True, exist_ok=True)
    for name, content in files.items():
        (out / name).write_text(content, "utf-8", newline="\n")
        (out / name).chmod(0o644)  # containers read them as other users
    if (checkout / ".env").is_file():  # Compose reads only the one beside a project's file
        lines = read_text(checkout / ".env", "folder").splitlines()
        # Compose's own variables, and the numbers of replaced servers, belong to the checkout's project.
        shared = (line for line in lines if not re.match(r"\s*(export\s+)?(COMPOSE_|EDGORA_NODE\d+_INDEX)", line))
        (out / ".env").touch(0o600)
        (out / ".env").write_text("".join(f"{line}\n" for line in shared), "utf-8", newline="\n")
    return out, count


def _resized(text: str, scenario: Scenario, count: int) -> str:
    """Return a scenario's text for so many servers. Further ones are like the first ones, and stand in a circle."""
    document: Any = tomlkit.parse(text)
    document.setdefault("consortium", {})["nodes"] = count
    if servers := document.get("servers"):
        stated, middle_m = len(servers), scenario.fleet.area_m / 2
        del servers[count:]
        for index in range(stated, count):
            angle = 2 * math.pi * (index - stated) / (count - stated)
            x_m, y_m = (round(middle_m * (1 + 0.8 * part)) for part in (math.sin(angle), -math.cos(angle)))
            servers.append(servers[index % stated].unwrap() | {"x_m": x_m, "y_m": y_m})
    parse(document.unwrap())  # refuses what could not run
    return tomlkit.dumps(document)


def _with_targets(prometheus: str, count: int) -> str:
    nodes = json.dumps([f"node{i}:8000" for i in range(count)])
    workers = json.dumps([f"allocator:{_ALLOCATOR_PORT + i}" for i in range(count)])
    return re.sub(r'\["allocator:.*\]', workers, re.sub(r'\["node0:.*\]', nodes, prometheus))


def _host_port(node: int) -> str:
    port = 8100 + 10 * node
    return f"${{EDGORA_NODE{node}_PORT:-{port + 10 if port >= _ALLOCATOR_PORT else port}}}"


def _names_under(key: str, compose: str) -> list[str]:
    """Return the entries of a top-level table of our compose file."""
    table = re.split(r"\n(?=\w)", compose.partition(f"\n{key}:")[2])[0]
    return re.findall(r"^  ([\w-]+):", table, re.MULTILINE)


def _changes(count: int) -> dict[str, dict[str, Any]]:
    """Return, by service, what differs from the checkout's file."""
    nodes = [f"node{i}" for i in range(count)]
    others = "validators,chain,allocator,faults,.${COMPOSE_PROJECT_NAME}_default,${NO_PROXY:-}"
    direct = f"no_proxy={','.join(nodes)},{others}"
    client = {"environment": [direct, "EDGORA_NODE=" + " ".join(f"http://{node}:8000" for node in nodes)]}
    server = {"environment": [direct, f"EDGORA_CONTAINERS_PER_MACHINE={count}"]}
    founding = "genesis --compose --folder=/genesis --homes=/nodes --scenario=/scenario.toml"
    urls = [f"--public-url=http://127.0.0.1:{_host_port(i)}" for i in range(count)]
    changes: dict[str, dict[str, Any]] = {
        "genesis": {
            "command": [*founding.split(), "--network-url=http://node{i}:8000", *urls],
            "volumes": ["./scenario.toml:/scenario.toml:ro,z", *(f"{node}:/nodes/{node}" for node in nodes)],
        },
        **dict.fromkeys(("board", "gateway", "city"), client),
        "allocator": {**client, "mem_limit": f"{_JOBS_MB + count * _WORKER_MB}m", "pids_limit": 256 * count},
        "fleet": {**client, "depends_on": nodes},
        "seller": server,
        "prometheus": {"volumes": ["./prometheus.yml:/etc/prometheus/prometheus.yml:ro,z"]},
    }
    links = "--links=" + ",".join(f"{node}:7000" for node in nodes)  # it replaces the entry point's
    for i, node in enumerate(nodes):
        changes[node] = {
            "environment": [*server["environment"], f"EDGORA_COMPOSE_NODE={node}"],
            "command": [f"--index=${{EDGORA_NODE{i}_INDEX:-{i}}}", links],
            "volumes": [f"{node}:/node"],
            "ports": [f"127.0.0.1:{_host_port(i)}:8000"],
        }
    changes["node0"]["command"].append("--faucet-key=/deployer/deployer.key")
    return changes


def _compose_lines(compose: str, base: str, count: int) -> Iterator[str]:
    services, changes = _names_under("services", compose), _changes(count)
    added = [name for name in changes if name not in services]
    yield f"# Edgora with {count} validators, as `edgora compose` wrote it. To change the platform, edit scenario.toml."
    yield "\nservices:"
    for name in (*services, *added):
        yield f"  {name}:"
        yield f"    extends: {{ file: {json.dumps(base)}, service: {'node1' if name in added else name} }}"
        for key, value in changes.get(name, {}).items():
            if isinstance(value, list):
                yield "    ports: !override" if key == "ports" else f"    {key}:"
                yield from (f"      - {json.dumps(item)}" for item in value)
            else:
                yield f"    {key}: {value}"
    yield "\nvolumes:"
    yield from (f"  {name}:" for name in (*_names_under("volumes", compose), *added))
    yield "\nnetworks:\n  faults:\n    internal: true"
