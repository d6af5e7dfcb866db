"""A node's local settings, which may differ between the nodes of a consortium.

Values that all nodes must agree on are in the genesis document instead. A setting comes from an argument, from the
environment, or from the TOML file that the process was started with, in that order of precedence. Environment variables
look like EDGORA_LISTEN_PORT, or EDGORA_ADVERT__SPEED for nested settings. Unknown names are refused. Secrets are given
as file paths, never as values.
"""

from decimal import Decimal
from pathlib import Path
from typing import Annotated, Any, Literal

from pydantic import BaseModel, ByteSize, ConfigDict, Field, ValidationError, field_validator
from pydantic_settings import (
    BaseSettings,
    NoDecode,
    PydanticBaseSettingsSource,
    SettingsConfigDict,
    SettingsError,
    TomlConfigSettingsSource,
)

from edgora.ports.store import HISTORY_BYTES
from edgora.reading.text import parse_toml
from edgora.reading.user_files import SMALL_FILE_BYTES, read_file
from edgora.web.own_hosts import parse_origins
from edgora.wire.chain.development import DEV_CHAINS
from edgora.wire.errors import Refused
from edgora.wire.tasks.runtimes import INSTALLED
from edgora.wire.units import fine_price, shown_price

__all__ = [
    "DEV_CHAINS",
    "MAX_SLOTS",
    "AdvertSettings",
    "LimitSettings",
    "NodeSettings",
    "TaskSettings",
    "listed_paths",
    "read_settings",
    "runtime_names",
    "stated_settings",
]


MAX_SLOTS = 16_384
"""Four for each of the most cores that a server can sell."""


class AdvertSettings(BaseModel):
    """What this server sells (market.md 2). What is not set follows from its part of the machine."""

    model_config = ConfigDict(extra="forbid", frozen=True)

    speed: Annotated[int, Field(ge=1, lt=2**48)] | None = None
    """If unset, the node measures one core with ordinary code. If set, the server is paced: it stands for a machine
    with this many fuel per second in each slot, at most what it measures. To sell less of a machine, set `cores`.
    """
    capacity: Annotated[int, Field(ge=0, lt=2**48)] | None = None
    """Most fuel of all tasks that the server holds at a time. With 0 it accepts no work. If unset, an hour of
    each core, as far as 48 bits allow; paced, 2,000,000,000.
    """
    slots: Annotated[int, Field(ge=1, le=MAX_SLOTS)] | None = None
    """Number of tasks that the server runs in parallel. If unset, 4 for each core and at least 16; paced, 2."""
    ask: int | Decimal | None = None
    """Asking price in gwei per Mfuel, with up to three decimals. If unset, 0.02; paced, 20."""
    cores: Annotated[float, Field(ge=0.01, le=4096)] | None = None
    """Cores to sell, such as 1.5. If unset, those of the machine or cgroup, divided by `nodes_per_machine`."""
    memory: Annotated[ByteSize, Field(ge=256 * 2**20, lt=2**50)] | None = None
    """Memory for all runs together, such as "8GiB". If unset, three quarters of the memory of the machine or cgroup,
    divided by `nodes_per_machine`, less 256 MiB.
    """
    uplink: Annotated[int, Field(ge=1, lt=2**40)] = 12_500_000
    """Uplink bandwidth in bytes per second."""
    forward: Annotated[int, Field(ge=0, lt=2**63)] | None = None
    """Fee for forwarding an input, in wei per KiB. If unset, 1; paced, 1,000."""
    valid_ms: Annotated[int, Field(ge=10_000, le=3_600_000)] = 600_000
    """How long each advert is valid. The node renews it after half of this time."""
    position_m: tuple[float, float] | None = None  # where the server stands on the map, in metres
    fuel_scale: Annotated[int, Field(ge=1)] = 1
    """For studies: a paced run takes as long as if it had used so many times its fuel."""
    slowdown: Annotated[float, Field(ge=1, le=1_000)] = 1.0
    """For studies, with `enforce`: a run takes so many times as long as the advert promises."""
    enforce: bool = False
    """For experiments: the server is as slow as it advertises. Each task takes the time that `speed` and the uplinks
    imply. Otherwise they are only promises, and a task ends as soon as it can.
    """

    @field_validator("ask", mode="before")
    @classmethod
    def _check_ask(cls, ask: object) -> object:
        try:
            return None if ask is None else shown_price(fine_price(str(ask), "ask"))
        except Refused as error:
            raise ValueError(error.fix) from None

    @property
    def position_mm(self) -> tuple[int, int] | None:
        return None if self.position_m is None else (round(self.position_m[0] * 1000), round(self.position_m[1] * 1000))


class TaskSettings(BaseModel):
    """Lowers what one task may ask of this server (market.md 8). Sizes are bytes, or text like "512MiB" or "1GB"."""

    model_config = ConfigDict(extra="forbid", frozen=True)

    seconds: Annotated[float, Field(ge=0.001, allow_inf_nan=False)] | None = None
    """Processor time of a run."""
    fuel: Annotated[int, Field(ge=1)] | None = None
    """Fuel limit of a run."""
    memory: Annotated[ByteSize, Field(ge=2**20)] | None = None
    """Memory of a run. It is never more than fits into `advert.memory`."""
    output: Annotated[ByteSize, Field(ge=0)] | None = None
    """Size of the output, with the files that the program writes."""
    module: Annotated[ByteSize, Field(ge=0)] | None = None
    """Size of the module."""
    files: Annotated[ByteSize, Field(ge=0)] | None = None
    """Size of all files that a task reads."""


class LimitSettings(BaseModel):
    """Rate limits and quotas for clients (ledger.md 16). Raise them for a benchmark that sends from one address."""

    model_config = ConfigDict(extra="forbid", frozen=True)

    tx_per_s: Annotated[int, Field(ge=1)] = 200
    """Transactions per second, for each client address and for each sending account."""
    tx_burst: Annotated[int, Field(ge=1)] = 400
    requests_per_s: Annotated[int, Field(ge=1)] = 400
    """Requests of any kind per second, for each client address."""
    request_burst: Annotated[int, Field(ge=1)] = 800
    streams: Annotated[int, Field(ge=1)] = 256
    """Maximum number of open event streams. One client address can hold at most half of them."""
    # A stranger is whoever uploads without the signature of an account that the ledger knows.
    disk_octets: Annotated[int, Field(ge=2**30)] = 10 * 2**30
    """Disk quota for user data, in bytes: 40 % for inputs, 30 % for results, and 10 % each for modules, logs and calls.
    Compiled modules do not count: they take up to another 10 %. At the minimum of 1 GiB, the share of anonymous
    clients still holds an input of the maximum size.
    """
    file_bytes: Annotated[int, Field(ge=16 * 2**20)] | None = None
    """Disk quota for tasks' files and for large results, in bytes. If unset, as much again as `disk_octets`, but
    at most a quarter of the disk. One account's uploads get about half of it.
    """
    history_bytes: Annotated[ByteSize, Field(ge=256 * 2**20, lt=2**50)] = ByteSize(HISTORY_BYTES)
    """Disk for past blocks and the records of past tasks, such as "50GiB". Beyond it the oldest are deleted
    (docs/observing.md).
    """
    traffic_octets: Annotated[int, Field(ge=192 * 2**20)] = 2**30
    """Most bytes that are buffered for requests and responses in transit. On disk, 1/2 is for large uploads of accounts
    and 1/8 for those of anonymous clients. In memory, 1/4 is for responses and 1/8 for other requests. At the minimum
    of 192 MiB, an anonymous client can still upload an input of the maximum size.
    """
    faucet_wei: Annotated[int, Field(ge=1)] = 10**19
    """Maximum amount that the development faucet pays per call."""


class _TomlFile(TomlConfigSettingsSource):
    """Reads the settings file with `parse_toml`, like every other TOML file in the project."""

    def _read_file(self, file_path: Any) -> dict[str, Any]:
        return parse_toml(read_file(file_path, SMALL_FILE_BYTES, "file"), str(file_path), "file")


# A node has two processes: the consensus process orders and stores blocks, and the API process follows them and serves REST.
class NodeSettings(BaseSettings):
    """The settings of a node's API process. The defaults suit a developer's machine, with everything on 127.0.0.1."""

    model_config = SettingsConfigDict(env_prefix="EDGORA_", env_nested_delimiter="__", extra="forbid", frozen=True)

    data_dir: Path = Path("data")
    """Folder for inputs, results, modules and this node's records of tasks. It is created if missing."""
    genesis_file: Path = Path("genesis.bin")
    """File with the genesis document in its binary encoding."""
    index: Annotated[int, Field(ge=0, le=63)] = 0
    """This node's server id."""
    signer_key_file: Path = Path("signer.key")
    """File with the secp256k1 secret key in hex. The key signs the node's votes, transactions and storage receipts.
    Its account on the chain pays the node's gas.
    """
    sealing_key_file: Path = Path("sealing.pem")
    """File with the private RSA key, in PEM, that opens the inputs sealed to this server."""
    link_key_file: Path = Path("link.spki")
    """File with the public TLS key of this node's links to other nodes, as SubjectPublicKeyInfo in DER."""
    deployer_key_file: Path | None = None
    """File with the secret key of the contract's deployer, from whose account the faucet pays. For development only."""

    listen_host: str = "127.0.0.1"
    listen_port: Annotated[int, Field(ge=0, le=65_535)] = 8100
    public_url: str = "http://127.0.0.1:8100"
    """URL at which clients reach this node. It is part of the certified key document."""
    network_url: str = "http://127.0.0.1:8100"
    """URL of this node inside the deployment's own network. It is also part of the key document."""
    client_header: str = ""
    """Header in which a reverse proxy passes the client's address, such as X-Forwarded-For or X-Real-IP. Limits then
    apply to that address. Set it only if clients cannot bypass the proxy. If empty, the address of the connection is
    used.
    """
    host_names: str = ""
    """Further names by which the node is called, as through a proxy, with commas between them. If this is set or
    `public_url` is of loopback, the node answers only to these, the hosts of its two URLs, and IP addresses.
    """
    cors_origins: Annotated[tuple[str, ...], NoDecode] = ()
    """Origins whose web pages may read /v1 and send tasks, such as the board's http://127.0.0.1:8080, with commas
    between them or as a JSON list. A gateway, an allocator, a board and a local chain admit them too, except for `*`.
    """
    consensus_socket: Path = Path("consensus.sock")
    """Unix socket of this node's consensus process."""
    store_file: Path | None = None
    """Block store of the consensus process. If unset, consensus/blocks.sqlite in the folder of the socket."""

    chain_rpc: str = "http://127.0.0.1:8545"
    chain_most_fee_gwei: Annotated[int, Field(ge=1)] = 200
    """Highest gas price that the node pays. Above this price it waits until gas is cheaper."""
    contract_code_hash: Annotated[str, Field(pattern="^(0x)?[0-9a-fA-F]{64}$")] | None = None
    """Keccak hash of the market contract's runtime code, from the deployment file. The node refuses to start if the
    code on the chain differs.
    """
    accept_code: Annotated[str, Field(pattern="^((0x)?[0-9a-fA-F]{64})?$")] = ""
    """Hash of a contract's code that the node may pay its stake into, although no release up to its own builds it."""
    contract_block: Annotated[int, Field(ge=0)] = 0
    """Block in which the contract was deployed, from the deployment file. The node reads the chain from this block."""
    endorsement: Annotated[str, Field(pattern="^([0-9a-f]{130})?$")] = ""
    """A wallet's signature on this non-validator's key, in hex. `edgora node join --key` sets it."""
    confirmations: Annotated[int, Field(ge=0, le=256)] | None = None
    """Confirmations that the node waits for before it attests an event of the chain. If unset, it waits for finality.
    On a chain that reports no finality it waits 12 blocks, and on a development chain two seconds.
    """
    redis_url: str = ""
    """Redis URL of the bus to the allocator. If empty, the node uses an in-memory bus."""
    development: bool | None = None
    """Development mode enables the faucet if there is a deployer key. The node then also pays the gas of withdrawals
    below the usual minimum. If unset, the mode is on for development chains, such as id 31337.
    """
    lie_file: Path | None = None
    """For fault injection: the file that selects this node's Byzantine behaviour (`node.lies`). If unset, the node is
    always honest.
    """
    delays_ms: tuple[Annotated[float, Field(ge=0, le=60_000)], ...] = ()
    """For experiments: an added one-way delay to each founder, as a JSON list, for the files that this node fetches.
    A scenario sets it from its servers' `delay_ms`.
    """
    measured_speed: Annotated[int, Field(ge=0, lt=2**48)] = 0
    """For a paced server: the speed in fuel per second that each slot sustains for any module, as `edgora doctor`
    reports it. With 0 the node measures the speed at startup.
    """
    worker_processes: Annotated[int, Field(ge=0, le=MAX_SLOTS)] = 0
    """Most runs and audits that compute at once. With 0, one per slot."""
    nodes_per_machine: Annotated[int, Field(ge=1, le=64)] = 1
    """Number of nodes that share this machine or cgroup. They divide its cores and its memory."""
    containers_per_machine: Annotated[int, Field(ge=1, le=64)] = 1
    """Number of nodes on this host that each have a container of their own. They divide the host's cores and memory,
    and each keeps within its container's limits.
    """
    compiled_dir: Path | None = None
    """Folder for compiled modules. Nodes of one operator that share it compile a module once. If unset, `compiled` in
    `data_dir`.
    """
    engine_generation: Annotated[int, Field(ge=1, le=3)] | None = None
    """The generation of the node's engines (engines.md); 3 is portable. If unset, the one that the consortium began with."""
    runtimes: str = ",".join(INSTALLED)
    """The installed runtimes that the node offers, with commas between them, or `none`. It takes them from
    `runtimes_dir`, or else from other servers.
    """
    runtimes_dir: Path | None = None
    """Folder of installed runtimes, which all nodes of a machine may share. If unset, edgora/runtimes in
    `$XDG_CACHE_HOME` or `~/.cache`.
    """
    own_models_dir: Path | None = None
    """Folder of the models that `edgora model install` has installed, which the node runs natively. Only the operator
    may write there. If unset, `own_models` in `runtimes_dir`.
    """
    environments: str = "none"
    """The sockets of `edgora runtime serve`, with commas between them. The node approves and offers these native
    environments, so any user's code reaches this machine's kernel (sandbox.md).
    """
    approved_environments: str = "none"
    """The environments that this validator approves without running them: `science` or lock files, with commas."""

    advert: AdvertSettings = AdvertSettings()
    tasks: TaskSettings = TaskSettings()
    limits: LimitSettings = LimitSettings()
    log_level: str = "INFO"
    trace: Literal["off", "otlp", "file"] = "off"
    """Where the tracing spans of tasks are exported (docs/observing.md). otlp and file need the `trace` extra."""
    trace_endpoint: str = "http://127.0.0.1:4318"
    """URL of the OTLP/HTTP collector, for trace = otlp."""
    trace_file: Path | None = None
    """File to which spans are appended as JSON lines, for trace = file."""

    @property
    def code_hash(self) -> bytes | None:
        text = self.contract_code_hash
        return None if text is None else bytes.fromhex(text.removeprefix("0x"))

    install_on_request: bool = False
    """Whether any user can have the node download and build one of its `runtimes` that it lacks. `edgora up`,
    `edgora demo --serve` and our images set it.
    """

    @property
    def runtime_names(self) -> tuple[str, ...]:
        return runtime_names(self.runtimes)

    @field_validator("cors_origins", mode="before")
    @classmethod
    def _read_origins(cls, given: object) -> object:
        return parse_origins(given) if isinstance(given, str | list | tuple) else given

    @field_validator("runtimes")
    @classmethod
    def _check_runtimes(cls, text: str) -> str:
        if not set(runtime_names(text)) <= set(INSTALLED):
            raise ValueError(f"Input should be none, or some of: {', '.join(INSTALLED)}")
        return text

    @field_validator("public_url", "network_url")
    @classmethod
    def _check_url(cls, url: str) -> str:
        if not url.startswith(("http://", "https://")):
            raise ValueError("Input should start with http:// or https://")
        return url

    @classmethod
    def settings_customise_sources(
        cls,
        settings_cls: type[BaseSettings],
        init_settings: PydanticBaseSettingsSource,
        env_settings: PydanticBaseSettingsSource,
        dotenv_settings: PydanticBaseSettingsSource,  # noqa: ARG003 - the base class fixes the signature
        file_secret_settings: PydanticBaseSettingsSource,
    ) -> tuple[PydanticBaseSettingsSource, ...]:
        """Return the sources in order of precedence: arguments, environment, files in `secrets_dir`, TOML file."""
        file = settings_cls.model_config.get("toml_file")
        toml = (_TomlFile(settings_cls, file),) if file else ()
        return (init_settings, env_settings, file_secret_settings, *toml)


def listed_paths(text: str) -> list[str]:
    """Return the entries of a setting that has commas between them."""
    return [entry for entry in map(str.strip, text.split(",")) if entry not in {"", "none"}]


def runtime_names(text: str) -> tuple[str, ...]:
    """Return the names in a value of the setting `runtimes`."""
    return tuple(name for name in text.replace(",", " ").split() if name != "none")


def read_settings(file: Path | None = None, secrets_dir: Path | None = None, **overrides: Any) -> NodeSettings:
    """Read the settings from a TOML file and the environment. Raises Refused, naming the first invalid setting."""
    if file is not None and not file.is_file():
        raise Refused(f"no settings file {file}", field="file", fix="give the path of a TOML file")

    class _FromFile(NodeSettings):
        model_config = SettingsConfigDict(toml_file=file, secrets_dir=secrets_dir)

    try:
        settings = _FromFile(**overrides)
    except SettingsError as error:
        fix = 'write lists and tables in the environment as JSON, like ["http://127.0.0.1:8080"]'
        raise Refused(f"an EDGORA_ environment variable has an invalid value: {error}", fix=fix) from None
    except ValidationError as error:
        first = error.errors()[0]
        path = ".".join(str(part) for part in first["loc"])
        message = first["msg"]
        fix = f"change it in the settings file, or set {_variable_of(path)}"
        if first["type"] == "extra_forbidden":
            message = "there is no such setting"
            fix = "remove it, or look its name up in docs/reference/configuration.md"
        elif isinstance(first["input"], (str, int, float)):
            message += f", not {first['input']!r}"
        raise Refused(f"setting {path}: {message}", field=path, fix=fix) from None
    # Return a plain NodeSettings, not the local subclass. `model_construct` does not read the sources again.
    return NodeSettings.model_construct(**{name: getattr(settings, name) for name in NodeSettings.model_fields})


def stated_settings(file: Path | None) -> dict[str, str]:
    """Return the dotted names that a settings file sets, by the environment variable that would override each."""
    tables = parse_toml(read_file(file, SMALL_FILE_BYTES, "file"), str(file), "file") if file else {}
    names: list[str] = []
    for name, value in tables.items():
        names += [f"{name}.{key}" for key in value] if isinstance(value, dict) else [name]
    return {_variable_of(name): name for name in names}


def _variable_of(name: str) -> str:
    return f"EDGORA_{name.upper().replace('.', '__')}"
