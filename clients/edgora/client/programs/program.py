"""A program of the user's own with its arguments, files and limits. All that can be checked offline is checked here."""

import json
import os
import secrets
import time
from collections.abc import Callable, Iterable, Mapping, Sequence
from copy import copy
from hashlib import sha256
from importlib.util import decode_source
from numbers import Integral
from pathlib import Path, PurePath, PurePosixPath
from weakref import WeakKeyDictionary

from edgora.client.account.checking import Trusting, checked_verify
from edgora.client.account.orders import Price, exact_limit
from edgora.client.account.readers import checked_servers
from edgora.client.amounts import format_bytes, parse_bytes, parse_seconds
from edgora.client.files import LocalFile
from edgora.client.files.databases import is_journal
from edgora.client.files.local import Databases
from edgora.client.keys.trust import hex0x
from edgora.client.programs.caller_settings import IMPERSONAL, caller_settings, zone_settings
from edgora.client.programs.environments import Wanted, checked_cores
from edgora.client.programs.findings import Lookups
from edgora.client.programs.history import Entries, Known, known_needs
from edgora.client.programs.script_runs import RUNNER_PATH, command_line, runner, sources_of
from edgora.foundation.systems import portable_path
from edgora.reading.user_files import read_file
from edgora.wire.chain.coins import parse_wei
from edgora.wire.errors import Refused, TooLarge
from edgora.wire.market.transactions import MAX_FILES, MAX_INPUT, MAX_RUN_MS
from edgora.wire.tasks.environments import LOG_APART, REAL_DURATIONS, REPEATABLE
from edgora.wire.tasks.files import chunk_count
from edgora.wire.tasks.inputs import Extent, InputFile, ProgramInput
from edgora.wire.tasks.module import Form, ModuleInfo, inspect, module_digest, strip_custom_sections
from edgora.wire.tasks.runtimes import CLASSIC, PAGE, PYTHON, PYTHON_PAGES, RUNTIMES, WASI

__all__ = [
    "HOME",
    "MAX_MODULE_FILE",
    "NO_INPUT",
    "Files",
    "Program",
    "checked_acceptance",
    "expected_ms",
    "fresh_entropy",
    "listed_files",
    "read_file",
]

AnyPath = str | os.PathLike[str]
Files = AnyPath | Iterable[AnyPath | tuple[str, AnyPath]] | Mapping[str, AnyPath]

_Listed = Sequence[tuple[str | None, Path]]
"""Paths, each with the name that the user gave it, if any."""

_LIMITS = RUNTIMES[WASI]
MAX_MODULE_FILE = 8 * _LIMITS.module_bytes
"""The largest module that is read at all. Debug data, which is not sent, can be most of a file."""
HOME = "/tmp"  # noqa: S108 - the task's
"""That of a Python run whose caller accepts differences. Without any, `Path.home()` raises."""
_MAX_INLINE_STDIN = 256 * 1024
"""A larger stdin travels as a file: then it is uploaded once, and not with every attempt."""
_KEY_BYTES, _SALT_BITS = 32, 128
_MOST_FILE_TIMES = 1_000
_YEAR_2000_MS = 946_684_800_000
_INTERPRETER = ModuleInfo(module_digest(b""), Form.WASI, 0, PYTHON_PAGES, has_start=False, imports=(), exports=())
"""The servers have it, so an offer names the empty module."""


class _NoInput(bytes):
    """The default of `stdin`. An empty input that was given is meant to be empty, and this one may not be."""

    __slots__ = ()


NO_INPUT = _NoInput()


class Program(Trusting):
    """Your own WebAssembly program or Python script, with what it is given. Pass it to `run`.

    Raises Refused if no server would run the module, or if a path or a limit is wrong. Files are not read yet.

    module: The path of a `.wasm` file, or its content. For the runtime `python`: the path of a script, of a zip file or of
        a folder with `__main__.py`; or source text, as bytes. Either is sealed like the input.
    stdin: The standard input: bytes, or the path of a file of any size. Your own process's is never sent.
    args: The arguments, without the program's name.
    env: The environment. The program sees no other variables.
    files: Files and folders that the program may read: paths, or a mapping from the name that it opens to the path.
    public_files: The same for files that anybody may read. They are not encrypted, and all users share one copy.
    seconds: The most processor time. None allows what the servers allow.
    memory: The most memory, in bytes or as "1GB". None raises it as needed, up to what the servers allow.
    max_cost: The most to pay for all attempts together, in wei or as "0.001 ether".
    max_price: The highest price to offer, in gwei per Mfuel, or "lowest". None means twice the median ask.
    price: The price to offer. None picks the lowest that f + 1 servers accept.
    verify: With False, the result is one server's word. By default f + 1 servers compute it, and each is paid.
    deadline: Stop an attempt after this many seconds. It is free if its server was late. If it has had its processor time by
    then, that time is paid, up to `Plan.late_cost`.
    fuel_limit: The most fuel. None raises it as needed.
    output_bytes: The most output, written files included. None raises it as needed.
    lock: Whether to pay from money locked for each attempt, instead of from your deposit.
    source: The number of the server to upload to. None lets the client choose.
    name: What the program sees as its own name. None takes it from the module's path.
    runtime: "wasi" or "python". None means "python" for a path that ends in `.py` or `.pyz`, and else "wasi".
    cores: For Python, how many cores of one server to reserve and pay for. With more than one, it runs natively.
    expected_seconds: How long a native run takes, if you know. The first attempt then gets eight times as long.
    servers: With "any" and `verify=False`, any seller may read input and result. By default only trusted servers can.
    seed: Makes runs repeat exactly: random bytes follow from it and from the input, and the clock starts in the year 2000.
    By default each run gets fresh random bytes and your date.
    accept_differences: Return a script's result even if the script has missed a file, a variable or an input that you have.
    """

    is_function = False
    """A function's guest sets its clock and watches its calls itself."""

    def __init__(
        self,
        module: AnyPath | bytes,
        stdin: os.PathLike[str] | bytes = NO_INPUT,
        *,
        args: Sequence[str | os.PathLike[str] | int | float] = (),
        env: Mapping[str, str] | None = None,
        files: Files = (),
        public_files: Files = (),
        seconds: float | None = None,
        memory: int | str | None = None,
        max_cost: int | str | None = None,
        max_price: Price | None = None,
        price: Price | None = None,
        verify: bool | None = None,
        deadline: float | None = None,
        fuel_limit: int | None = None,
        output_bytes: int | None = None,
        lock: bool = False,
        source: int | None = None,
        name: str | None = None,
        runtime: str | None = None,
        cores: int | None = None,
        expected_seconds: float | None = None,
        servers: str | None = None,
        seed: int | None = None,
        accept_differences: bool | None = None,
    ) -> None:
        self.verify, self.servers = checked_verify(verify), checked_servers(servers)
        self.runtime = self._runtime_for(module, runtime)
        self.is_script = self.runtime == PYTHON and not self.is_function
        self._has_entropy = self.runtime in {WASI, PYTHON}
        """Whether it has a clock and random bytes, as models have not."""
        self.seed, self.accept_differences = _checked_seed(seed), checked_acceptance(accept_differences)
        self.wanted: Wanted | None = None
        """Set if a Python program is to run in a native environment."""
        self.run_ms = None if seconds is None else parse_seconds(seconds, "seconds")
        self.patience_ms = None if deadline is None else parse_seconds(deadline, "deadline")
        self.memory_pages = None if memory is None else -(-parse_bytes(memory, "memory") // PAGE)
        self.max_cost = parse_wei(max_cost, "max_cost") if isinstance(max_cost, str) else max_cost
        for field, value in (("price", price), ("max_price", max_price)):
            if value is not None:
                exact_limit(value, field)  # raises Refused
        for field, number, least in (("fuel_limit", fuel_limit, 1), ("output_bytes", output_bytes, 0)):
            if number is not None and number < least:
                raise Refused(f"{field} is {number}; {least} or more are allowed", field=field)
        for field, asked, most, shown in (
            ("seconds", self.run_ms or 0, MAX_RUN_MS, lambda ms: f"{ms / 1000:g} s of processor time"),
            ("memory", PAGE * (self.memory_pages or 0), PAGE * _LIMITS.memory_pages, format_bytes),
            ("output_bytes", output_bytes or 0, _LIMITS.output_bytes, format_bytes),
            ("fuel_limit", fuel_limit or 0, _LIMITS.fuel, "{:,} fuel".format),
        ):
            if asked > most:
                detail = f"{shown(asked)} are asked for; a task gets at most {shown(most)}"
                raise TooLarge(detail, field=field, fix="leave the limit out, or split the work")
        self.price, self.max_price, self.lock, self.source = price, max_price, lock, source
        self.fuel_limit, self.output_bytes = fuel_limit, output_bytes

        if isinstance(args, str):
            raise Refused(f"args is one string, {args!r}", field="args", fix=f"give a list: {args.split()!r}")
        self.name = name or ("task" if isinstance(module, bytes) else Path(module).stem)
        private, public = listed_files(files), listed_files(public_files)
        self._script: tuple[str, ...] = ()
        """What stands before the arguments on the command line of `python`."""
        if self.runtime == PYTHON:
            self._script, private = _place_script(module, private, public)
        self.script_path = None if isinstance(module, bytes) or not self.is_script else Path(module).resolve()
        upward = [(name, path) for name, path in (*private, *public) if ".." in path.parts]
        self.args = tuple(_inside(_portable(str(argument), (*private, *public)), upward) for argument in args)
        self.env = tuple(_variable(name, value) for name, value in (env or {}).items())
        self.entropy: tuple[int, int] | None = None
        """The salt of its random bytes and the Unix time of its clock in ms, if every input is to have the same."""
        self.seeds = b""
        """Those of a single call of a function. Like the salt, they are no part of its `identity`."""
        self.is_for_another = False
        """Whether it runs for somebody else, and so gets neither this machine's time zone nor its text conventions."""
        self.may_share = False
        """Whether `run` treats it as if it had `share=True`."""
        self.chosen_runtime: str | None = None
        """The runtime that its operation has named, which holds instead of the client's."""
        self.loaded_bytes = 0
        """So much of its input it is sure to read into its memory."""
        self.start_fuel = 0
        """What the first attempt gets besides its usual fuel."""
        self._checked: object = None
        self.stdin = _open_stdin(stdin)
        self._stdin_path, self._has_input = _regular_file(stdin), stdin is not NO_INPUT
        mentioned = "\0".join((*self.args, *self.env))
        databases: Databases = "all" if self.runtime == PYTHON else "open"
        self._named = _open_files(private, mentioned, databases, public=False)
        self._named += _open_files(public, mentioned, databases, public=True)
        self._check_files()
        self.plaintext()  # raises Refused for names and arguments that a program cannot be given

        self.module = _load_module(module) if self.runtime == WASI else b""
        try:
            self.info = inspect(self.module, WASI) if self.runtime == WASI else _INTERPRETER
        except Refused as error:
            error.field = "module"
            raise
        self.lineage = hex0x(sha256(repr(self._script).encode()).digest() if self._script else self.info.digest)
        """Runs of the same lineage are expected to need similar limits."""
        self.cores, self.has_own_cores, self.expected_ms = 1, False, 0
        self.ask_for(cores, expected_seconds)
        if self.memory_pages is not None and self.memory_pages < self.info.memory_pages:
            needed = self.info.memory_pages
            raise Refused(
                f"the module starts with {format_bytes(needed * PAGE)} of memory, "
                f"{format_bytes(self.memory_pages * PAGE)} are offered",
                field="memory",
                fix="offer more, or leave the limit out",
            )

    @property
    def files(self) -> tuple[LocalFile, ...]:
        """What is uploaded: the named files, stdin if it is large, and the code that starts a script."""
        return (*self._own_files, runner()) if self.is_script else self._own_files

    @property
    def _own_files(self) -> tuple[LocalFile, ...]:
        return *(file for _, file in self._named), *([self.stdin] if isinstance(self.stdin, LocalFile) else ())

    @property
    def input_bytes(self) -> int:
        """The size of stdin and all files."""
        return sum(file.size for file in self.files) + (len(self.stdin) if isinstance(self.stdin, bytes) else 0)

    @property
    def is_fresh(self) -> bool:
        """Whether each run gets the date and new random bytes, so that no result can stand in for another."""
        return self._has_entropy and self.seed is None

    @property
    def has_files(self) -> bool:
        """Whether the program is given files by name."""
        return bool(self._named)

    def require_room(self, memory_bytes: int) -> None:
        """Raise TooLarge if it cannot even begin with this memory. A native task holds all its input there too."""
        if (needed := self.loaded_bytes + (self.input_bytes if self.wanted else 0)) > memory_bytes:
            detail = f"the data of {self.name} needs {format_bytes(needed)} of memory, and it may have {format_bytes(memory_bytes)}"
            fix = (
                "give each call a part of the data"
                if self.memory_pages is None
                else "allow more, or leave the limit out"
            )
            raise TooLarge(detail, field="memory", fix=fix)

    def attach(self, uploads: Sequence[LocalFile], names: Sequence[str] = ("",)) -> None:
        """Add files that are already packed under their names in the sandbox, or one with `names`. Raises Refused."""
        if uploads:
            self._named = [*self._named, *((names, upload) for upload in uploads)]
            self._check_files()
            self.plaintext()  # raises Refused for a name that is taken

    @property
    def may_change(self) -> bool:
        """Whether it is given files from the user's disk."""
        return self._stdin_path is not None or any(file.may_change for file in self.files)

    def current(self) -> "Program":
        """Return it with its files as they are now. This reads them. Raises Refused."""
        is_read_already = self._stdin_path is not None and isinstance(self.stdin, bytes) and self._stdin_path.exists()
        return (self.given(self._stdin_path) if is_read_already else self).with_files(LocalFile.current)

    def with_files(self, replacement: Callable[[LocalFile], LocalFile]) -> "Program":
        """Return a copy that has another upload in the place of each. Raises Refused."""
        other = copy(self)
        other._named = [(names, replacement(file)) for names, file in self._named]  # noqa: SLF001 - of the same class
        other.stdin = replacement(self.stdin) if isinstance(self.stdin, LocalFile) else self.stdin
        other._check_files()  # noqa: SLF001 - of the same class
        return other

    def run_natively(self, wanted: Wanted) -> None:
        """Have a Python program run in an environment. What it has needed in the sandbox says nothing there."""
        wanted = wanted._replace(is_optional=wanted.is_optional and self.cores == 1)
        self.wanted, self.lineage = wanted, f"{self.lineage.removesuffix('/native')}/native"

    def in_sandbox(self) -> "Program":
        """Return a copy that asks for no environment."""
        other = copy(self)
        other.wanted, other.lineage = None, self.lineage.removesuffix("/native")
        return other

    def ask_for(self, cores: int | None, expected_seconds: float | None) -> None:
        """Set these two, unless they are None. Raises Refused."""
        if expected_seconds is not None:
            self.expected_ms = expected_ms(expected_seconds)
        if cores is not None:
            self.cores, self.has_own_cores = checked_cores(cores), True
        if self.cores > 1:
            if self.runtime != PYTHON:
                raise Refused(f"cores is {cores}, and only Python can use several", field="cores", fix="leave it out")
            self.run_natively(self.wanted or Wanted(cause=f"cores={cores} needs threads"))

    def given(
        self, stdin: os.PathLike[str] | bytes | None = None, args: Sequence[object] = (), *, inline: bool = False
    ) -> "Program":
        """Return this program with another standard input, or with further arguments. Raises Refused.

        inline: Whether megabytes of input travel with the task, and not as a file.
        """
        other = copy(self)
        other.args += tuple(map(str, args))
        if stdin is not None:
            other.stdin = _open_stdin(stdin, MAX_INPUT // 2 if inline else _MAX_INLINE_STDIN)
            other._stdin_path, other._has_input = _regular_file(stdin), True  # noqa: SLF001 - of the same class
            other._check_files()  # noqa: SLF001 - of the same class
        return other

    def stdin_bytes(self) -> bytes:
        """Read all of stdin, for a consortium that takes no files."""
        if isinstance(self.stdin, bytes):
            return self.stdin
        return b"".join(map(self.stdin.read_chunk, range(chunk_count(self.stdin.size))))

    def plaintext(self, keys: Sequence[bytes] | None = None) -> bytes:
        """Return the input to seal, given the key of each of `files`. Without keys it only has the right size."""
        given = self.input(None if keys is None else keys[: len(self._own_files)])
        argv, env, files = given.argv, given.env, given.files
        if (self.is_script or self.is_function) and self.seed is None and not self.accept_differences:
            env += self._file_times()
        if self.wanted is not None:
            env += (REAL_DURATIONS,)
        if self.is_fresh:
            salt, time_ms = (0, _YEAR_2000_MS) if keys is None else self.entropy or fresh_entropy()
            env += (f"EDGORA_SALT={salt:032x}", f"EDGORA_TIME_MS={time_ms:015d}")
        if self.seeds:
            env += (f"EDGORA_SEEDS={self.seeds.hex()}",)
        if self.is_script:
            if self.accept_differences and not (self.is_for_another or any(each.startswith("HOME=") for each in env)):
                env += (f"HOME={HOME}",)
            settings = (
                IMPERSONAL if self.is_for_another else caller_settings() | zone_settings(is_native=bool(self.wanted))
            )
            start = command_line(self.env, settings, is_watched=not self.accept_differences, has_input=self._has_input)
            argv = (self.name, *start, *argv[1:])
            files += (InputFile(RUNNER_PATH, Extent(len(given.keys), 0, runner().size)),)
        given = ProgramInput(argv, env, given.stdin, files, given.keys + (b"",) * self.is_script)
        if (parts := (argv, self.env, files)) != self._checked:  # a package has thousands of files
            given.check([file.size for file in self.files])
            self._checked = parts
        return given.pack()

    def _file_times(self) -> tuple[str, ...]:
        """Return the variable that tells `guest.watch` when the user's files were last changed."""
        own = [(names, file) for names, file in self._named if file.may_change]
        if not 0 < sum(len(file.entries) for _, file in own) <= _MOST_FILE_TIMES:
            return ()
        times = {
            "/".join(filter(None, (name, path))): modified_ns
            for names, file in own
            for name in names
            for path, modified_ns in file.times()
        }
        return (f"EDGORA_FILE_TIMES={json.dumps(times, separators=(',', ':'))}",)

    def identity(self) -> bytes:
        """Return what the user has given it. So equal work is recognised, whatever its date and random bytes."""
        return b"".join((self.input().pack(), *(file.fingerprint for file in self._own_files)))

    def input(self, keys: Sequence[bytes] | None = None) -> ProgramInput:
        """Return the part of `plaintext` that the user has given."""
        env = self.env
        if self.wanted is not None:
            env += (f"{REPEATABLE}={self.is_verified or self.seed is not None:d}", *[LOG_APART] * self.is_verified)
        if self.seed is not None:
            env += (f"EDGORA_SALT={self.seed:032x}",)
        if keys is None:
            keys = [b"" if file.public else bytes(_KEY_BYTES) for file in self._own_files]
        paths = [path for index, (names, file) in enumerate(self._named) for path in _placed(index, tuple(names), file)]
        stdin = self.stdin if isinstance(self.stdin, bytes) else Extent(len(self._named), 0, self.stdin.size)
        return ProgramInput((self.name, *self._script, *self.args), env, stdin, tuple(paths), tuple(keys))

    def fingerprint(self) -> str:
        """Return a name for the computation: it changes with the module and with anything that the program is given."""
        parts = (self.info.digest, self.identity())
        # A run for members must not take up the task or the result of an unrestricted one.
        return sha256(b"".join(parts) + (b"members" if self.names_members else b"")).hexdigest()

    def lookups(self) -> Lookups | None:
        """Return what the record of a script's run is compared with. None if there is nothing to compare."""
        if not self.is_script or self.accept_differences:
            return None
        spelled = [os.fsencode("\0".join((*self._script, *self.args, *self.env)))]
        spelled += [self.stdin] if isinstance(self.stdin, bytes) else []
        spelled += [source for names, file in self._named for source in sources_of(file, names)]
        return Lookups(spelled, self.sent_paths, "", self.script_path and self.script_path.parent, is_script=True)

    @property
    def sent_paths(self) -> list[str]:
        """The paths in the task of the files and folders that it is given."""
        packed = [entry.path for names, file in self._named if "" in names for entry in file.entries]
        return [*(name for names, _ in self._named for name in names if name), *packed]

    def known_needs(self, journal: Entries) -> Known | None:
        """Return what a run is expected to need."""
        return known_needs(journal, self.lineage, self.fingerprint())

    def _runtime_for(self, module: AnyPath | bytes, named: str | None) -> str:
        if named is None:
            return PYTHON if not isinstance(module, bytes) and Path(module).suffix.lower() in {".py", ".pyz"} else WASI
        if named not in {WASI, PYTHON}:
            raise Refused(
                f"there is no runtime {named!r} for programs", field="runtime", fix=f"name {WASI} or {PYTHON}"
            )
        return named

    def _check_files(self) -> None:
        if len(self.files) > MAX_FILES:
            detail = f"files and packages are {len(self.files)} uploads; a task takes at most {MAX_FILES}"
            raise TooLarge(detail, field="files", fix="name their folder instead")
        total = sum(file.size for file in self.files)
        if total > _LIMITS.file_bytes:
            raise TooLarge(
                f"the files have {total:,} bytes; a task takes at most {_LIMITS.file_bytes:,}",
                field="files",
                fix="split the work, or leave out what the program does not read",
            )


def checked_acceptance(given: object) -> bool | None:
    """Raises Refused."""
    if given is None or isinstance(given, bool):
        return given
    raise Refused(f"accept_differences is {given!r:.60}", field="accept_differences", fix="give True or False")


def fresh_entropy() -> tuple[int, int]:
    return secrets.randbits(_SALT_BITS), time.time_ns() // 10**6


def _checked_seed(seed: object) -> int | None:
    if seed is None:
        return None
    if type(seed) is not bool and isinstance(seed, Integral) and 0 <= int(seed) < 2**_SALT_BITS:
        return int(seed)
    raise Refused(f"seed cannot be {seed!r:.60}", field="seed", fix="give a whole number from 0 to 2**128 - 1")


def expected_ms(seconds: float) -> int:
    """Raises Refused."""
    try:
        return parse_seconds(seconds, "expected_seconds")
    except TypeError, ArithmeticError:
        detail = f"expected_seconds cannot be {seconds!r:.60}"
        raise Refused(detail, field="expected_seconds", fix="give a number of seconds") from None


def _place_script(script: AnyPath | bytes, private: _Listed, public: _Listed) -> tuple[tuple[str, ...], _Listed]:
    """Return how the command line names a script, and the private files with it among them."""
    if isinstance(script, bytes):
        try:
            return ("-c", decode_source(script)), private
        except (SyntaxError, UnicodeError) as error:
            raise Refused(f"the script is not text: {error}", field="module", fix="save it as UTF-8") from None
    path = Path(script)
    if not path.exists():
        raise Refused(f"{path}: No such file or directory", field="module")
    for name, given in (*private, *public):
        if path.resolve().is_relative_to(given.resolve()):
            outer = _names_of(given, "")[0] if name is None else _plain_name(PurePath(name))
            return (_not_an_option(PurePosixPath(outer, *path.resolve().relative_to(given.resolve()).parts)),), private
    return (_not_an_option(PurePosixPath(_names_of(path, "")[0])),), [*private, (None, path)]


def _not_an_option(path: PurePosixPath) -> str:
    return f"./{path}" if str(path).startswith("-") else str(path)


def _load_module(module: AnyPath | bytes) -> bytes:
    wasm = module if isinstance(module, bytes) else read_file(module, MAX_MODULE_FILE, "module")
    if not wasm and not isinstance(module, bytes):
        raise Refused(f"{module} is empty", field="module", fix="did its build fail?")
    if not wasm.startswith(b"\0asm"):
        fix = "compile it for wasm32-wasi, or assemble text to .wasm first"
        raise Refused("the module is not a WebAssembly binary", field="module", fix=fix)
    return strip_custom_sections(wasm) if len(wasm) > RUNTIMES[CLASSIC].module_bytes else wasm


def _variable(name: str, value: str) -> str:
    if not name or "=" in name:
        raise Refused(f"{name!r} is not the name of a variable", field="env")
    return f"{name}={value}"


def _regular_file(stdin: os.PathLike[str] | bytes) -> Path | None:
    return Path(stdin).absolute() if isinstance(stdin, os.PathLike) and Path(stdin).is_file() else None


def _open_stdin(stdin: os.PathLike[str] | bytes, inline_bytes: int = _MAX_INLINE_STDIN) -> bytes | LocalFile:
    if isinstance(stdin, str):
        raise Refused("stdin is a str", field="stdin", fix="give text.encode(), or Path(name) for a file")
    if isinstance(stdin, os.PathLike):
        path = Path(stdin)
        if path.is_file() and path.stat().st_size > inline_bytes:
            return LocalFile.open(path)
        stdin = read_file(path, _LIMITS.file_bytes, "stdin")
    return bytes(stdin) if len(stdin) <= inline_bytes else LocalFile.of_bytes(stdin)


def listed_files(files: Files) -> _Listed:
    entries: Iterable[AnyPath | tuple[str, AnyPath]]
    if isinstance(files, Mapping):
        entries = files.items()
    else:
        entries = [files] if isinstance(files, str | os.PathLike) else files
    pairs = (entry if isinstance(entry, tuple) else (None, entry) for entry in entries)
    return list(dict.fromkeys((name, Path(path)) for name, path in pairs))


def _portable(argument: str, files: _Listed) -> str:
    """If an argument names one of `files`, or something in it, with a drive or backslashes, return it without them."""
    if os.altsep and ((given := PurePath(argument)).drive or os.sep in argument):
        is_sent = any(name is None and given.is_relative_to(path) for name, path in files)
        return portable_path(given) if is_sent and os.path.lexists(given) else argument
    return argument


def _inside(argument: str, files: _Listed) -> str:
    """If an argument is the path of one of `files`, or leads through it, return its path inside the sandbox."""
    for name, path in files:
        if name is None and f"{argument}/".startswith(f"{portable_path(path)}/"):
            return _names_of(path, "")[0] + argument.removeprefix(portable_path(path))
    return argument


def _open_files(
    files: _Listed, mentioned: str, databases: Databases, *, public: bool
) -> list[tuple[Sequence[str], LocalFile]]:
    """Return each upload with the names under which the program sees it.

    Each path is an upload of its own, so that other tasks can use it. If there are too many, the smallest share one.
    """
    named: dict[Path, list[str]] = {}
    for name, path in files:
        named.setdefault(path, []).extend(_names_of(path, mentioned) if name is None else [_plain_name(PurePath(name))])
    # The copy of a database has what its journal holds.
    merged = {path for path in named if is_journal(path) and Path(str(path).rpartition("-")[0]) in named}
    opened = [(named[path], path, LocalFile.open(path, public, databases)) for path in named if path not in merged]
    most = (MAX_FILES - 1) // 2  # private and public files, and stdin
    if len(opened) <= most:
        return [(names, file) for names, _, file in opened]
    opened.sort(key=lambda entry: -entry[2].size)
    rest: dict[str, Path | bytes] = {}
    for names, path, _ in opened[most - 1 :]:
        for name in names:
            if rest.setdefault(name, path) != path:
                raise Refused(f"{rest[name]!s} and {path} would both be {name}", field="files", fix="give each a name")
    return [
        *((names, file) for names, _, file in opened[: most - 1]),
        (("",), LocalFile(rest, public=public, databases=databases)),
    ]


def _names_of(path: Path, mentioned: str) -> Sequence[str]:
    """Return the names of a path inside the sandbox, where the program starts in "/".

    An absolute path keeps its folders only if an argument or a variable has it: they are nobody else's business.
    """
    if not path.root and ".." not in path.parts:
        return (_plain_name(path),)
    last = Path(os.path.abspath(path)).name  # noqa: PTH100 - resolve() would follow a link, and lose its name
    is_mentioned = ".." not in path.parts and portable_path(path) in mentioned
    return tuple(dict.fromkeys((last, _plain_name(path)))) if is_mentioned else (last,)


def _plain_name(path: PurePath) -> str:
    return "/".join(path.parts[1:] if path.anchor else path.parts)


_places = WeakKeyDictionary[LocalFile, dict[object, list[InputFile]]]()


def _placed(index: int, names: tuple[str, ...], file: LocalFile) -> list[InputFile]:
    """It is asked for several times in each call, and a package has thousands of files."""
    known = _places.setdefault(file, {})
    if (index, names) not in known:
        known[index, names] = [
            InputFile("/".join(filter(None, (name, path))), extent)
            for name in names
            for path, extent in _contents(index, file)
            if name or path
        ]
    return known[index, names]


def _contents(index: int, file: LocalFile) -> Iterable[tuple[str, Extent | None]]:
    """Return what is in an upload: files with their places, and empty folders."""
    yield from ((entry.path, Extent(index, entry.offset, entry.size)) for entry in file.entries)
    yield from ((folder, None) for folder in file.empty_folders)
    if not file.entries and not file.empty_folders:
        yield "", None
