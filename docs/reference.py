"""Writes the pages of docs/reference from the code: configuration, command line, SDK, allocators, REST, reasons.

`python docs/reference.py` writes them, `--check` compares them. The description of a setting, command, method or route
comes from its docstring or help text, so change it there.
"""

import ast
import enum
import importlib
import inspect
import json
import re
import sys
from collections.abc import Iterable, Iterator, Mapping
from itertools import pairwise
from pathlib import Path
from textwrap import dedent
from typing import Any, Protocol

import msgspec
import typer
from pydantic import BaseModel

import edgora
from edgora import testing
from edgora.allocator import claims
from edgora.allocator.base import Solution
from edgora.allocator.registry import Problem, Solvers
from edgora.city import settings as city
from edgora.cli import app
from edgora.client import model_tools, tools
from edgora.client.models.blocking import Model, ModelBase
from edgora.client.models.ready import Vectors
from edgora.client.models.results import Answer
from edgora.deploy import scenario
from edgora.node.host import settings
from edgora.testing.hosted import Hosted
from edgora.ue import plan
from edgora.wire import codes, reasons
from edgora.wire import errors as wire_errors
from edgora.wire.consortium import genesis
from edgora.wire.market import gas, work
from edgora.wire.tasks import runtimes

ROOT = Path(__file__).parent.parent
FOLDER = ROOT / "docs/reference"
BANNER = "<!-- made by docs/reference.py -->"
CITATION = re.compile(r"(?<!\]\()(?<![\w/.`])(?:docs/)?(\w+)\.md(?: (\d+))?")  # `ledger.md 10`, but not in a link
TABLE_OF_RUNTIMES = re.compile(r"(<!-- runtimes, by docs/reference.py -->\n).*?(?=\n\n)", re.DOTALL)
VARIABLE_COLUMNS = ("variable", "default", "what")

INTERNAL_MEMBERS = {
    edgora.Plan: {"first", "ladder", "too_little_bytes", "order", "reserve", "affordable_fuel"},
    edgora.Budget: {"hold", "follow", "give_up", "delivered", "undecided", "settle"},
    tools.KernelWork: {"form", "open", "new_sizer", "units", "draft", "outcomes", "value", "within", "top"},
    tools.LocalFile: {"wait_until_settled", "read_chunk"},
    model_tools.AsyncModel: {"__init__"},
    edgora.KernelResult: {"tiles", "trust"},
    **{
        kind: {"__init__"}
        for kind in (edgora.Map, edgora.AsyncMap, edgora.Executor, edgora.Channel, edgora.AsyncChannel)
    },
    edgora.Offloaded: {"__init__"},
    edgora.AsyncOffloaded: {"__init__"},
    edgora.ChatStream: {"__init__"},
    edgora.MemoryJournal: {"note"},
    edgora.Program: {"has_files", "is_fresh", "given", "stdin_bytes", "plaintext", "fingerprint", "known_needs"},
    edgora.Outputs: {"__init__", "trust", "is_shared"},
    Model: {"__init__"},
    testing.Platform: {"__init__", "entered"},
}
"""What only the SDK uses of these classes. Whatever the reference lists has to keep working."""
INTERNAL_BASES = {
    Model: [ModelBase],
    edgora.Outputs: [Answer],
    testing.Platform: [Hosted],
    Problem: [Solvers],
    Solution: [claims.Solution],
}
"""Their members are listed with the class."""

TOOL_VALUES = {
    "LIMITS": "The names of the limits that every operation, command and route takes.",
    "RECORD": "The path in a script's certified output of its record of lookups, which `Result.files` leaves out.",
    "SANDBOX": "The value of `runtime` that asks for the sandbox.",
    "SILENCE_MESSAGE": "How the progress begins that says that no node answers.",
    "Arrays": "The type of numpy arrays by name.",
    "CARD": "The name of the file that describes a ready model in its folder.",
    "DEFAULTS": "The default model of `classify`, `detect` and `embed`, each with its `name` and `revision`.",
    "MAX_MODULE_FILE": "The most bytes of a module's file.",
    "Photo": "The type of a path, a file's content, a Pillow image, or an array of uint8.",
    "Price": "The type of a price in gwei per Mfuel: a number or text, with at most three decimals.",
}

ALLOCATOR_INTERFACES = {
    "edgora.allocator.registry": "problem draw solve evaluate Policy Problem",
    "edgora.allocator.solvers": "Solver Search Found PaperProblem",
    "edgora.allocator.base": "BaseProblem StrictStruct SolverOptions Solution Score",
    "edgora.allocator.fleet.radio_plan": "PlanConverter",
    "edgora.allocator.fleet.plan_messages": "PlanRequest",
    "edgora.allocator.decisions": "Resources",
    "edgora.allocator.fleet.mining": "MinerFactory Miner SlotObservation SlotPayoff",
    "edgora.allocator.table": "Table",
    "edgora.allocator.live": "LiveRound LivePolicy",
    "edgora.allocator.view": "RoundView",
    "edgora.allocator.learn.problem": "Learning Trained",
    "edgora.allocator.experiment": "sweep Results",
    "edgora.allocator.papers": "Paper Demo",
    "edgora.lab.policy_sim": "run_virtual",
    "edgora.lab.policy_sim.env": "AgentPolicy",
    "edgora.lab.policy_sim.device_env": "DeviceAgent",
    "edgora.lab.policy_sim.frame_env": "FrameAgent",
    "edgora.lab.policy_sim.many_agents": "PhonesEnv",
    "edgora.city.prices": "ServerView",
    "edgora.city.choices": "Decision DeviceView",
    "edgora.city.frames": "FrameView",
}
"""The names of the allocators that a release offers, by module."""
ONLY_PASSED_ON = (edgora.Journal, edgora.Trust)
"""A program makes these and gives them to the client. Their methods are the client's business."""
OTHER_VARIABLES = {
    "EDGORA_JOBS_DIR": ("run/jobs", "the allocator's jobs, for a scenario that names `job:ID`; platforms set it"),
    "EDGORA_HOME": ("~/.edgora", "where the command line keeps your keys and journal"),
    "EDGORA_NODE": ("", "URLs for `--node`, with spaces. A command that uses a default port instead says so"),
    "EDGORA_ONLY_GIVEN_NODES": ("false", "`true`: no other server takes the place of the given nodes when they fail"),
    "ETH_RPC_URL": ("http://127.0.0.1:8545", "JSON-RPC URL of the chain, for `--rpc` of all commands but `doctor`"),
    "EDGORA_PASSWORD_FILE": ("", "file whose first line is the passphrase of your key file"),
    "EDGORA_EXACT_JSON": ("", "`1`: `--json` writes integers from 2^53 on as strings, for JavaScript"),
    "EDGORA_ANVIL": ("", "path of the anvil to use"),
    "EDGORA_ALLOCATOR": ("", "address of the allocator that `edgora jobs` speaks with"),
    "EDGORA_ALLOCATOR_TOKEN": ("", "token that an [allocator](allocator_rest.md) demands, and its clients send"),
    "EDGORA_TRACE": ("off", "`otlp` or `file`: record where the time of each task goes"),
    "EDGORA_TRACE_ENDPOINT": ("http://127.0.0.1:4318", "collector for `otlp`"),
    "EDGORA_TRACE_FILE": ("", "file that `file` appends JSON lines to"),
}
"""Variables that processes other than nodes read, with default and meaning."""
COMPOSE_VARIABLES = {
    "EDGORA_CHAT_MODEL": "Another language model for [chat](../chat.md), by its name on Hugging Face.",
    "EDGORA_SPEECH_MODEL": "Another Whisper, likewise.",
    "EDGORA_SELLER_ASK": "Ask of the non-validators that `--scale seller=N` adds, in gwei per Mfuel.",
    "EDGORA_NODE_MEMORY": "Memory limit of each node. A node sells what fits into it, and into a quarter of the host.",
    "EDGORA_NODE_ENVIRONMENTS": "sockets of the [environments](../functions.md) that the nodes offer",
    "EDGORA_NODE_APPROVALS": "environments that the nodes approve; `deploy/science.env` sets both",
    "EDGORA_SCIENCE_MEMORY": "memory limit of all native tasks together",
    "EDGORA_SCENARIO": "scenario, a file of `deploy/scenarios` without its ending; `paper-tcr` is [that paper's system](../papers.md)",
    "EDGORA_NODE<i>_INDEX": "number of the server that runs as node i, if it replaced a lost one",
    "EDGORA_JOIN": "`--join` of the nodes, as `http://node0:8000`, for a replacement once the founders are gone",
    "EDGORA_NODE<i>_PORT": "REST of node i on the host; certified, so fixed once the volumes are there",
    "EDGORA_HOST_NAMES": "names under which a proxy serves the board",
    "EDGORA_BOARD_PORT": "the board on the host",
    "EDGORA_GATEWAY_PORT": "the [gateway](../gateway.md) on the host",
    "EDGORA_ALLOCATOR_PORT": "the [allocator](allocator_rest.md) on the host",
    "EDGORA_ALLOCATOR_TOKEN": "token that the allocator demands, by default none",
    "EDGORA_CORS_ORIGINS": "your own web pages, which every service then admits, as `http://localhost:3000`",
    "EDGORA_CHAIN_PORT": "JSON-RPC of the chain on the host",
    "EDGORA_CHAIN_BLOCK_S": "seconds between empty blocks, by default none; transactions are mined at once either way",
    "EDGORA_CHAIN_KEPT_BLOCKS": "blocks that the chain keeps, by default 256: [retention](../observing.md)",
    "EDGORA_LIMITS__HISTORY_BYTES": "disk for each node's past blocks and tasks: [retention](../observing.md)",
    "EDGORA_FLEET_MINUTES": "the fleet goes on for so long, up to a day",
    "EDGORA_FLEET_RATE": "tasks a minute, up to 600",
    "EDGORA_PROMETHEUS_PORT": "Prometheus on the host, with the profile `obs`",
    "EDGORA_NODE_IMAGE": "the image of the nodes, the board and the gateway, whose own default is `edgora-gateway`; `edgora-native` has onnxruntime",
    "EDGORA_EXTRAS": "extras that images are built with, as `trace`",
    "EDGORA_TORCH_INDEX": "index with PyTorch's build for the CPU, also for `make`; if empty or out of reach, pip's own serves",
    "EDGORA_FAULTS_URL": "set by `deploy/faults.env`: the sidecar that breaks containers",
    "EDGORA_TRACE": "traces of nodes, allocators and fleet",
    "EDGORA_TRACE_ENDPOINT": "collector for traces",
}
FIELD_DOCS = {
    "Scenario.name": "names the deployment in reports",
    "Scenario.seed": "draws places, arrivals and inputs",
    "Consortium.id": "part of every signature's domain",
    "Consortium.nodes": "servers, 4 to 64; a third less one may lie",
    "Server.capacity": "fuel that it sells at once",
    "Server.slots": "tasks side by side",
    "Server.x_m": "where it stands, metres",
    "Server.policy": "what allocates rounds for it: a solver of mta, `PAPER:SOLVER`, or `module:object` of your own",
    "Fleet.ues": "simulated phones",
    "Fleet.tasks": "tasks in all",
    "Fleet.desired_ms": "how soon a result is wanted",
    "Fleet.deposit_gwei": "of each device",
    "Fleet.bandwidth_hz": "shared by the devices of a server",
    "Fleet.power_w": "transmit power of a device",
    "Mining.slots": "how long it mines",
    "Mining.slot_ms": "length of a slot",
    "Chain.rpc_url": "for `rpc`",
    "Chain.chain_id": "refused if the chain has another",
    "Chain.min_stake_gwei": "of a server, at least; more if fines need it",
    "Chain.unbond_delay_s": "from leaving to getting the stake back",
    "Ports.api": "REST of node 0",
    "Ports.api_step": "from one node to the next",
    "Ports.links": "between nodes",
    "Ports.chain": "JSON-RPC",
    "Ports.board": "the live page",
    "AdvertSettings.slots": "tasks side by side",
    "AdvertSettings.position_m": "where it stands, metres",
    "NodeSettings.listen_host": "address on which REST listens",
    "NodeSettings.listen_port": "port on which REST listens",
    "NodeSettings.chain_rpc": "JSON-RPC of the chain: one URL, or several with commas between them",
}
"""Descriptions of the fields that have no docstring in their class."""


def table(head: Iterable[str], rows: Iterable[Iterable[object]]) -> str:
    lines = [list(head), *([" ".join(str(cell).replace("|", "\\|").split()) for cell in row] for row in rows)]
    lines.insert(1, ["---"] * len(lines[0]))
    return "\n".join(f"| {' | '.join(line)} |" for line in lines)


def format_default(default: object) -> str:
    """Format a default value as TOML, with underscores between the thousands of an integer."""
    if default is None or default is msgspec.UNSET or default == "":
        return "-"
    text = json.dumps(msgspec.to_builtins(default, enc_hook=str), ensure_ascii=False)
    return f"`{re.sub(r'(?<=[0-9])(?=([0-9]{3})+(?![0-9.]))', '_', text) if isinstance(default, int) else text}`"


def class_ast(kind: type) -> ast.ClassDef:
    """Parse the source of a class, which leaves out what it inherits."""
    [node] = ast.parse(dedent(inspect.getsource(kind))).body
    assert isinstance(node, ast.ClassDef)
    return node


def class_doc(kind: type) -> str:
    return bullet_args(ast.get_docstring(class_ast(kind)))


def bullet_args(text: str | None) -> str:
    """Turn the `name: description` lines of a docstring into a Markdown list."""
    return re.sub(r"^([a-z_]+): ", r"- `\1`: ", text or "", flags=re.MULTILINE)


def field_docs(kind: type) -> dict[str, str]:
    """The docstring below each field of a class."""
    docstrings = {}
    for field, text in pairwise(class_ast(kind).body):
        is_field = isinstance(field, ast.AnnAssign | ast.Assign)
        if is_field and isinstance(text, ast.Expr) and isinstance(text.value, ast.Constant):
            docstrings[re.split(r"\W", ast.unparse(field))[0]] = inspect.cleandoc(str(text.value.value))
    return docstrings


def fields_table(kind: type[msgspec.Struct], skip: Iterable[str] = ()) -> str:
    """Return a table of the struct's fields, except nested structs, which get their own tables."""
    own_classes = [base for base in reversed(kind.__mro__) if base.__module__.startswith("edgora.")]
    docs = {name: text for base in own_classes for name, text in field_docs(base).items()}
    rows = []
    for field in msgspec.structs.fields(kind):
        default = None if field.default is msgspec.NODEFAULT else field.default
        if field.default_factory is not msgspec.NODEFAULT:
            default = field.default_factory()
        if field.name not in skip and not isinstance(default, msgspec.Struct):
            text = docs.get(field.name) or FIELD_DOCS.get(f"{kind.__name__}.{field.name}", "")
            rows.append((f"`{field.name}`", format_default(default), text))
    return table(("key", "default", "what"), rows)


def configuration_page() -> Iterator[str]:
    yield "# Configuration"
    yield (
        "A scenario is one TOML file that describes a deployment. Give it with `--scenario FILE`, or by the name of "
        "one that comes with Edgora (`tcr`, `dpe`, `baas`), and change single keys with `--set fleet.ues=20` "
        "or, of the first server, `--set servers.0.speed=1000000`. An "
        "unknown key is refused with its path. It holds no secrets. `deploy/scenarios` has their sources."
    )
    yield "## Scenario"
    yield fields_table(scenario.Scenario, skip=("servers", "market", "consensus", "work"))
    tables: dict[str, type[msgspec.Struct]] = {
        "[consortium]": scenario.Consortium,
        "[[servers]]": scenario.Server,
        "[fleet]": plan.Fleet,
        "[fleet.planning]": plan.Planning,
        "[fleet.mining]": plan.Mining,
        "[plan]": plan.Refunds,
        "[chain]": scenario.Chain,
        "[ports]": scenario.Ports,
        "[faults]": scenario.Faults,
        "[city]": city.CitySettings,
        "[device]": city.DeviceSettings,
        "[[groups]]": city.Group,
        "[[workloads]]": city.Workload,
        "[virtual]": scenario.Virtual,
        "[chaos]": scenario.Chaos,
        "[[chaos.faults]]": scenario.PlannedFault,
    }
    for name, kind in tables.items():
        yield f"### {name}"
        yield (
            "One table for each node, or none for a small city. A table with `file` stands for [many stations](../city.md#servers-from-a-file)."
            if kind is scenario.Server
            else class_doc(kind)
        )
        yield fields_table(kind)
    yield "## Parameters of the consortium"
    yield "They are fixed in the genesis document, so a run folder or volume keeps those that it was made with."
    yield "### [market]"
    yield "What they do is told in [Market](../protocol/market.md). `auditors` is f and at least 1, `file_ms` 10,000 (f + 1) and `audit_max_ms` 720,000, unless they are set. Where a server sells its processor, `credit0` is 20,000,000,000,000, or as much as the largest stake covers. Workloads set [further defaults](../city.md#defaults-that-follow-the-workloads)."
    yield fields_table(gas.PricedParams)
    yield "### [work]"
    yield (
        "With this table, even an empty one, the consortium has [work rounds](../protocol/market.md#11-work-rounds). "
        "Hash power has no unit: only its shares count."
    )
    yield fields_table(work.WorkParams)
    yield "### [consensus]"
    yield "Sections are those of [Ledger](../protocol/ledger.md)."
    yield fields_table(genesis.ConsensusParams)
    yield "## Environment of a node"
    yield (
        "Arguments go before the environment, and that before the TOML file of settings. Secrets are paths to files. "
        "In TOML the names are in small letters and without prefix. `edgora up` and the containers set all of these."
    )
    yield table(VARIABLE_COLUMNS, node_variable_rows(settings.NodeSettings, "EDGORA_"))
    yield "## Environment of other commands"
    yield "Options that can be set by the environment name their variable in the [command line](cli.md)."
    yield table(VARIABLE_COLUMNS, ((f"`{n}`", format_default(d), text) for n, (d, text) in OTHER_VARIABLES.items()))
    yield "## Environment of docker compose"
    yield table(VARIABLE_COLUMNS, compose_variable_rows())


def node_variable_rows(kind: Any, prefix: str) -> Iterator[tuple[str, str, str]]:
    docs = field_docs(kind)
    for name, field in kind.model_fields.items():
        if isinstance(field.default, BaseModel):
            yield from node_variable_rows(type(field.default), f"{prefix}{name.upper()}__")
        else:
            text = docs.get(name) or FIELD_DOCS.get(f"{kind.__name__}.{name}", "")
            yield f"`{prefix}{name.upper()}`", format_default(field.default), text


def compose_variable_rows() -> Iterator[tuple[str, str, str]]:
    defaults: dict[str, str] = {}
    for name, default in re.findall(r"\$\{(EDGORA_\w+):?-?([^}]*)\}", (ROOT / "docker-compose.yml").read_text()):
        general = re.sub(r"NODE\d", "NODE<i>", name)
        per_node_default = "81<i>0" if name.endswith("PORT") else "<i>"
        defaults[general] = defaults.get(general) or (default if general == name else per_node_default)
    for name in sorted(defaults):
        yield f"`{name}`", format_default(defaults[name]), COMPOSE_VARIABLES[name]


def leaf_commands(command: Any, context: typer.Context) -> Iterator[tuple[str, Any]]:
    """Yield every leaf command below `command`, with its full name."""
    if not hasattr(command, "list_commands"):
        yield context.command_path, command
        return
    for name in command.list_commands(context):
        child = command.get_command(context, name)
        yield from leaf_commands(child, typer.Context(child, info_name=name, parent=context))


def all_verbs() -> dict[str, Any]:
    root = typer.main.get_command(app)
    return dict(leaf_commands(root, typer.Context(root, info_name="edgora")))


def cli_page() -> Iterator[str]:
    yield "# Command line"
    yield (
        "With `--json` a verb writes one JSON document to stdout; progress and logs go to stderr. Exit codes: 0 it "
        "worked, 1 it did not, 2 wrong usage or input. Ctrl-C ends what runs and keeps what is there. `edgora VERB "
        "--help` says the same as this page."
    )
    for name, command in all_verbs().items():
        yield f"## {name}"
        yield inspect.cleandoc(command.help or "")
        arguments, options = [], []
        for param in command.params:
            text = re.sub(r"\s+", " ", getattr(param, "help", None) or "")
            if param.param_type_name == "argument":
                metavar = param.metavar or str(param.name).upper()
                arguments.append(metavar if param.required else f"[{metavar}]")
                if text:
                    options.append((f"`{param.name.upper()}`", "-", text))
            elif "--help" not in param.opts:
                flags = ", ".join([*param.opts, *param.secondary_opts])
                if param.envvar:
                    text += f" ({param.envvar})"
                options.append((f"`{flags}`", option_default(param), text))
        yield f"```text\n{' '.join([name, *arguments, '[OPTIONS]'])}\n```"
        if options:
            yield table(("option", "default", "what"), options)


def option_default(param: Any) -> str:
    if param.required:
        return "needed"
    default = param.default
    if callable(default) or not default:
        return "-"
    return format_default(default if isinstance(default, int | float | str | list) else str(default))


def sdk_page() -> Iterator[str]:
    exported = {name: getattr(edgora, name) for name in edgora.__all__ if not name.endswith("Client")}
    errors = [kind for kind in exported.values() if inspect.isclass(kind) and issubclass(kind, Exception)]
    yield "# SDK"
    yield (
        "Every name on this page comes from one import, as in `from edgora import Client, Refused`, and needs the base "
        "install only; [models](../models.md) need their extra, and `Model` and `Vectors` are only returned. `Client` is for threads, `AsyncClient` for asyncio: the same methods, awaited, but for `executor`. A first program "
        "is in [First task](../first_task.md); [Programs](../programs.md) shows how to run your own."
    )
    yield (
        "A release offers these names, those [for tools](sdk_tools.md), the [allocators' interfaces](allocator_api.md), the [commands](cli.md), the "
        "[routes](rest.md) and the [settings](configuration.md). A program that uses them as the manual of 0.10.0 "
        "shows keeps working. All other names are internal and may change."
    )
    yield "## Client"
    yield bullet_args(inspect.getdoc(edgora.Client))
    for name, method in inspect.getmembers(edgora.Client, callable):
        if not name.startswith("_"):
            yield from function_section(name, method)
    yield "## From files to orders"
    for name, function in exported.items():
        if inspect.isfunction(function):
            yield from function_section(name, function)
    for kind in exported.values():
        if inspect.isclass(kind) and kind not in errors:
            yield from class_section(kind)
    for kind in (Model, Vectors):
        yield from class_section(kind)
    yield "## Errors"
    yield "An `EdgoraError` has `detail` (what is wrong, with the value), `field` (which input) and `fix` (what to do)."
    yield table(("error", "a kind of", "when"), error_rows(errors))


def sdk_tools_page() -> Iterator[str]:
    yield "# SDK for tools"
    yield "The command line and the gateway are built on the [SDK](sdk.md) and these names. A program rarely needs them."
    for module in (tools, model_tools):
        yield f"## {module.__name__}"
        yield module.__doc__ or ""
        for name in module.__all__:
            if inspect.isfunction(value := getattr(module, name)):
                yield from function_section(name, value)
            elif inspect.isclass(value) and value.__name__ == name:
                yield from class_section(value, "###")
            else:
                yield f"### {name}"
                yield TOOL_VALUES[name]


def error_rows(errors: Iterable[type[Exception]]) -> Iterator[tuple[str, str, str]]:
    """Each error follows its base class. The tree in the docstring of `wire.errors` describes those of that module."""
    told = dict(re.findall(r"-- (\w+) +(.+?)(?:; \d[\dx]{2})?$", wire_errors.__doc__ or "", re.MULTILINE))
    told["EdgoraError"] = "any error of the platform"
    for kind in sorted(errors, key=lambda kind: [base.__name__ for base in reversed(kind.__mro__)]):
        when = told.get(kind.__name__) or class_doc(kind).partition("\n\n")[0]
        yield f"`{kind.__name__}`", f"`{kind.__bases__[0].__name__}`", when


def allocator_api_page() -> Iterator[str]:
    yield "# Allocators' interfaces"
    yield (
        "What a program uses to solve instances, run sweeps, or bring a policy or a paper of its own. It needs the "
        "extra `solve`. [Allocators](../papers.md) shows how; each problem's page defines its instance and plan."
    )
    for module, names in ALLOCATOR_INTERFACES.items():
        yield f"## {module}"
        for name in names.split():
            found = getattr(importlib.import_module(module), name)
            yield from class_section(found, "###") if inspect.isclass(found) else function_section(name, found)
    yield "## edgora.allocator.envs"
    yield "Importing it registers these environments with Gymnasium ([own learner](../policies.md)):"
    yield ", ".join(f"`{name}`" for name in importlib.import_module("edgora.allocator.envs").ENV_CLASSES) + "."


def testing_api_page() -> Iterator[str]:
    yield "# Platforms for tests"
    yield (
        "The classes of `edgora.testing`. [pytest's fixtures](../testing.md) `edgora_processes` and `edgora_virtual` "
        "yield the last two, which have all attributes of the first. The marker `edgora` takes their arguments."
    )
    for name in testing.__all__:
        yield from class_section(getattr(testing, name))


def class_section(kind: type, heading: str = "##") -> Iterator[str]:
    """The docstring of a class, its constructor unless that takes the fields, its fields, and its methods."""
    yield f"{heading} {kind.__name__}"
    yield class_doc(kind)
    docs = {name: doc for one in (*INTERNAL_BASES.get(kind, ()), kind) for name, doc in field_docs(one).items()}
    if issubclass(kind, enum.Enum):
        yield table(("name", "value", "what"), ((f"`{m.name}`", m.value, docs.get(m.name, "")) for m in kind))
        return
    rows, methods = [], []
    for node in (node for one in (kind, *INTERNAL_BASES.get(kind, ())) for node in class_ast(one).body):
        name = ast.unparse(node.target) if isinstance(node, ast.AnnAssign) else getattr(node, "name", "")
        if name in INTERNAL_MEMBERS.get(kind, ()):
            continue
        if isinstance(node, ast.AnnAssign) and not name.startswith("_"):
            rows.append((f"`{name}`", f"`{format_type(ast.unparse(node.annotation))}`", docs.get(name, "")))
        if not isinstance(node, ast.FunctionDef | ast.AsyncFunctionDef):
            continue
        member, summary = getattr(kind, node.name), (ast.get_docstring(node) or "").partition("\n\n")[0]
        if node.name == "__init__":
            yield f"```python\n{kind.__name__}{format_signature(member).removesuffix(' -> None')}\n```"
            yield bullet_args(ast.get_docstring(node))
        elif node.name.startswith("_") or kind in ONLY_PASSED_ON or not (summary or Protocol in kind.__bases__):
            continue
        elif callable(member):
            methods.append((f"`{node.name}{format_signature(member)}`", summary))
        else:
            rows.append((f"`{node.name}`", f"`{format_type(ast.unparse(node.returns or node))}`", summary))
    if rows:
        yield table(("field", "type", "what"), rows)
    if methods:
        yield table(("method", "what"), methods)


def format_type(hint: object) -> str:
    text = hint if isinstance(hint, str) else inspect.formatannotation(hint)
    return re.sub(r"\b(?:[a-z_]\w*\.)+(?=[A-Za-z])", "", text)


def format_signature(function: Any) -> str:
    signature = inspect.signature(function)
    shown = [parameter for parameter in signature.parameters.values() if parameter.name not in {"self", "session"}]
    text = re.sub(r"<function (\w+) at \w+>", r"\1", format_type(str(signature.replace(parameters=shown))))
    return re.sub(
        r"<[^<>]+ at 0x\w+>", "...", re.sub(r"ndarray\[tuple\[Any, ...\], dtype\[(\w+)\]\]", r"NDArray[\1]", text)
    )


def function_section(name: str, function: Any) -> Iterator[str]:
    yield f"### {name}"
    yield f"```python\n{name}{format_signature(function)}\n```"
    yield bullet_args(inspect.getdoc(function))


REST_CONVENTION = (
    "A node, the gateway and the allocator each serve all their types at `/openapi.json`, and to try out at `/docs`.",
    "## What all three services share",
    (
        "**Errors** are problem documents (RFC 9457, `application/problem+json`) with a stable `code` and a `detail`, and "
        "with the `field` at fault and a `fix` where there is one. A 405 has the header `Allow`. Only the gateway's "
        "routes for the clients of OpenAI and Triton have those protocols' errors and lists. The gateway names a parameter "
        "`limit` where the others say `query.limit`. A refused CORS preflight, which no page can read, is plain text."
    ),
    (
        "**Lists** take `limit` and `cursor`, and filters that are named as the items' fields. A request with `limit` or "
        "`cursor` is answered with `{items, cursor}`. Send that `cursor` for the next page, until it is null. An unknown "
        "query parameter is refused by name."
    ),
    (
        "**Addresses** may be in one case, or in the mixed case that wallets print (EIP-55). A wrong checksum is refused. "
        "Answers have lower case."
    ),
    (
        "**Numbers** survive `JSON.parse`: wei are decimal strings, and nonces have 53 bits. But some fields are "
        "numbers, which JavaScript rounds from 2^53 on. So a kernel's result has such a number a second "
        "time, as text: `spin`'s `value` in `value_text`. With `EDGORA_EXACT_JSON=1`, `--json` writes it as a string. "
        "Other numbers are so large only if you chose them, as a seed, or in a model's 64-bit output."
    ),
)


def rest_page() -> Iterator[str]:
    document = json.loads((ROOT / "tests/api/openapi.json").read_text())
    yield "# REST"
    yield from REST_CONVENTION
    yield "## A node's routes"
    yield (
        "Signed transactions are the only authentication. The ledger executes the same signed bytes once, whichever nodes "
        "get them, so a retry is safe. `POST /v1/tasks` and the faucet also take an `Idempotency-Key`, and answer 409 to "
        "another body under it. A node keeps the last 4,096 keys of each, also over a restart; other nodes do not know "
        "them. Event routes are server-sent events; `Last-Event-ID` or `after` resumes them."
    )
    rows = []
    for path, methods in document["paths"].items():
        for verb, route in methods.items():
            query = ", ".join(f"`{p['name']}`" for p in route.get("parameters", ()) if p["in"] == "query")
            rows.append((f"`{verb.upper()} {path}`", route.get("description") or route["summary"], query))
    yield table(("route", "what", "query"), rows)


def reasons_page() -> Iterator[str]:
    yield "# Reasons and refusals"
    yield (
        "Every wait, end, choice and refusal is a code with numbers and one sentence, the same in REST, command line "
        "and board. `…` stands for a number or a time. What to do while a task waits: "
        "[why it waits or fails](troubles.md)."
    )
    yield "## Of tasks, rounds and batches"
    yield sentence_table(reasons.SENTENCES)
    yield "## Causes of EXCLUDED, NO_ROOM and ROOM_TAKEN"
    yield sentence_table(reasons.CAUSE_SENTENCES)
    yield "## Of a server's standing"
    yield sentence_table(reasons.STANDING_SENTENCES)
    yield "## Why a server gets no work"
    yield sentence_table(reasons.HINDRANCE_SENTENCES)
    yield "## Of an allocator that made no proposal"
    yield sentence_table(reasons.SKIPPED_SENTENCES)
    yield "## Refusals"
    yield "Receipts with another code than 0: nothing was done or charged. The sentence ends with what to do."
    refused = [code for code in (*codes.LedgerCode, *codes.Code) if code]
    yield table(("code", "number", "it says"), ((f"`{c.name}`", int(c), elide_values(c.sentence)) for c in refused))


def sentence_table(sentences: Mapping[str, str]) -> str:
    return table(("code", "it says"), ((f"`{code}`", elide_values(text)) for code, text in sentences.items()))


def elide_values(template: str) -> str:
    return re.sub(r"\{\w+[^}]*\}", "…", template)


PAGES = (
    configuration_page,
    cli_page,
    sdk_page,
    sdk_tools_page,
    allocator_api_page,
    testing_api_page,
    rest_page,
    reasons_page,
)
"""Each yields the paragraphs of one page: `cli_page` those of cli.md."""


def link_citation(citation: re.Match[str]) -> str:
    """Turn a citation such as `ledger.md 10` into a Markdown link to that section."""
    name, number = citation.groups()
    [page] = (ROOT / "docs").rglob(f"{name}.md")
    path = f"../{page.relative_to(ROOT / 'docs')}"
    if number is None:
        return f"[{name}]({path})"
    heading = re.search(rf"^## ({number}\. .+)$", page.read_text(), re.MULTILINE)
    assert heading is not None, citation[0]
    anchor = re.sub(r"[^\w\s-]", "", heading[1]).lower().replace(" ", "-")
    return f"[{name} {number}]({path}#{anchor})"


def runtimes_table() -> str:
    """What the page on trust says of each kind of runtime."""
    rows = (
        (
            kind.title,
            "in the sandbox" if kind.is_sandboxed else "natively",
            kind.paid_by.value,
            "yes" if kind.is_repeatable else "**no**",
        )
        for kind in runtimes.KINDS
    )
    return table(("a task with", "runs", "is paid by", "a sample is audited, and a liar fined"), rows)


def pages() -> dict[Path, str]:
    texts = {}
    for paragraphs in PAGES:
        text = "\n\n".join([BANNER, *filter(None, paragraphs())]) + "\n"
        texts[FOLDER / paragraphs.__name__.replace("_page", ".md")] = CITATION.sub(link_citation, text)
    trust = ROOT / "docs/roles.md"
    texts[trust] = TABLE_OF_RUNTIMES.sub(lambda found: found[1] + runtimes_table(), trust.read_text())
    return texts


def main() -> int:
    stale = {path: text for path, text in pages().items() if not path.exists() or path.read_text() != text}
    if "--check" in sys.argv:
        print("\n".join(f"{path.relative_to(ROOT)} is old: run python docs/reference.py" for path in stale), end="")
        return bool(stale)
    FOLDER.mkdir(exist_ok=True)
    for path, text in stale.items():
        path.write_text(text)
    return 0


if __name__ == "__main__":
    sys.exit(main())
