"""A native task does what Python does, keeps to its limits, and fails alone. All that it reaches for is the test's own."""

import itertools
import os
import resource
import signal
import socket
import subprocess
import sys
from contextlib import closing, suppress
from pathlib import Path

import psutil
import pytest

from edgora import Program
from edgora.client.programs.environments import Wanted
from edgora.compute.resident import Resident
from edgora.compute.runtimes.children import process
from edgora.compute.runtimes.environments import child, service
from edgora.compute.runtimes.wasi.snapshots import Snapshot
from edgora.compute.stop import Stop
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.inputs import ProgramOutput
from support.runtimes.science import MARKS, science_served

pytestmark = MARKS


@pytest.fixture(scope="module")
def science():
    with science_served() as served:
        yield served


def script(text, **options):
    source = f"import ctypes, mmap, os, sys, time\n{text}".encode()
    program = Program(source, runtime="python", accept_differences=True, **options)  # the server is under test
    program.run_natively(Wanted())
    return program


def printed(science, text, **options):
    result = science.run(script(text, **options))
    assert result.code is ResultCode.OK, (result.reason, result.log.stderr)
    return ProgramOutput.unpack(result.output).stdout.decode().strip()


CHECKED = """c = ctypes.CDLL(None, use_errno=True)
def checked(result):
  if result < 0: raise OSError(ctypes.get_errno(), '')
"""


def test_a_script_has_its_input_and_files_and_leaves_what_it_wrote(science, tmp_path):
    (tmp_path / "in.txt").write_text("given")
    text = (
        "import glob, pathlib, shutil, tempfile\n"
        "print(input(), os.environ['A'], open(sys.argv[1] + '/in.txt').read(), *glob.glob(sys.argv[1] + '/*'))\n"
        "print(*(entry.path for entry in os.scandir(sys.argv[1])), *pathlib.Path(sys.argv[1]).rglob('*.txt'))\n"
        "shutil.copy2(sys.argv[1] + '/in.txt', 'copy'); open('/tmp/x', 'w').write('x'); left = open('open', 'w')\n"
        "with tempfile.TemporaryDirectory() as folder: pathlib.Path(folder, 'y').touch()\n"
        "left.write('unflushed'); sys.exit(3)"
    )
    result = science.run(script(text, stdin=b"typed\n", args=[tmp_path], env={"A": "b"}, files=[tmp_path]))
    output, path = ProgramOutput.unpack(result.output), tmp_path / "in.txt"
    assert (output.stdout.decode(), output.exit_status) == (f"typed b given {path}\n{path} {path}\n", 3), (
        result.log.stderr
    )
    assert {file.path: file.content for file in output.files} == {"copy": b"given", "open": b"unflushed"}


def test_it_can_neither_read_nor_change_a_key(science, tmp_path):
    key = tmp_path / "signer.key"
    key.write_text("secret")
    before = key.stat()
    text = (  # through the C library, since Python's own functions take the path for one of the task's
        "c, key = ctypes.CDLL(None), sys.argv[1].encode(); c.chmod(key, 0o777); c.utimes(key, None)\n"
        "print({*(c.open(key, flags) for flags in (os.O_RDONLY, os.O_WRONLY, os.O_TRUNC)), c.truncate(key, 0),\n"
        "  c.unlink(key), c.rename(key, b'a'), c.link(key, b'b'), c.symlink(key, b'c'), c.mkdir(key + b'2', 0o700),\n"
        "  c.open(os.path.dirname(key), os.O_RDONLY), c.open(b'..', os.O_RDONLY)}, c.open(b'own', os.O_CREAT, 0o600) > 0)"
    )
    assert printed(science, text, args=[key]) == "{-1} True"
    assert (key.stat(), key.read_text()) == (before, "secret")


def test_it_reaches_no_listener_and_no_other_process(science):
    other = subprocess.Popen([sys.executable, "-S", "-c", "import sys; sys.stdin.read()"], stdin=subprocess.PIPE)
    with other, socket.create_server(("127.0.0.1", 0)) as listener:
        attempts = [
            f"socket.socket().connect({listener.getsockname()})",
            f"socket.socket(socket.AF_UNIX, socket.SOCK_SEQPACKET).connect({str(science.socket)!r})",
            f"os.kill({other.pid}, 9)",
            f"checked(c.syscall(434, {other.pid}, 0))",
            f"fcntl.fcntl(0, fcntl.F_SETOWN, {other.pid})",
            f"resource.prlimit({other.pid}, resource.RLIMIT_NOFILE, (9, 9))",
            f"open('/proc/{other.pid}/environ')",
            f"ctypes.CDLL(None).ptrace(0x4206, {other.pid}, 0, 0) == -1 and os.fork()",
            "os.execv(sys.executable, ['python', '-V'])",
            "os.fork()",
            "checked(c.memfd_create(b'more', 0))",
            "mmap.mmap(-1, 4096)",
            "os.nice(1)",
        ]
        text = CHECKED + (
            "import fcntl, resource, socket, threading\nfor attempt in sys.argv[1:]:\n"
            "  try: eval(attempt); print(attempt)\n  except (PermissionError, RuntimeError): pass"
        )
        assert printed(science, text, args=attempts) == ""
        assert other.poll() is None


FILL = "for n in range(64):\n  f = open(f'/tmp/{n}', 'w+b'); f.write(bytes(2**21)); f.flush(); "


@pytest.mark.parametrize(
    ("text", "code"),
    [
        ("held = [bytearray(2**20) for _ in range(256)]", "MEMORY"),
        (FILL, "MEMORY"),
        ("held = []\n" + FILL + "held.append(f); os.unlink(f.name)\ntime.sleep(99)", "MEMORY"),
        (FILL + "ctypes.CDLL(None).mmap(None, 1, 1, 1, f.fileno(), None); os.unlink(f.name)\ntime.sleep(99)", "MEMORY"),
        ("while True: print('x' * 999)", "OUTPUT"),
        ("open('large', 'w').write('x' * 2**17)", "OUTPUT"),
        ("ctypes.string_at(0)", "TRAP"),
        ("open(b'\\xff', 'w')", "TRAP"),
        ("os.write(3, b'a'); time.sleep(99)", "TRAP"),
        ("for _ in range(60): os.mkdir('d' * 99); os.chdir('d' * 99)", "TRAP"),
    ],
)
def test_whatever_it_does_ends_in_a_paid_code_and_harms_no_other(science, text, code):
    result = science.run(script(text), memory_mib=32, output=2**16)
    assert result.code.name == code, (result.reason, result.log.stderr)
    assert printed(science, "print(os.listdir(), os.listdir('/tmp'))") == "['tmp'] []"


@pytest.mark.parametrize(
    "text",
    [
        "while True: pass",
        "time.sleep(9999)",
        "os.closerange(0, 9); time.sleep(9999)",
        "while True: os.kill(os.getpid(), 19)",
        "while True: os.write(3, b'p'); time.sleep(0.01)",
    ],
)
def test_its_time_runs_out_whether_it_computes_or_waits(science, text):
    assert science.run(script(text), ms=150).code is ResultCode.OUT_OF_FUEL


def test_nothing_lets_it_cancel_a_stop_or_hold_memory_that_is_not_counted(science):
    attempts = [
        "os.kill(os.getpid(), signal.SIGCONT)",
        "os.kill(0, signal.SIGCONT)",
        "signal.raise_signal(signal.SIGCONT)",
        "checked(c.sigqueue(os.getpid(), signal.SIGCONT, None))",
        "checked(c.timer_create(0, None, ctypes.create_string_buffer(8)))",
        "checked(c.prctl(1, signal.SIGCONT, 0, 0, 0))",
        "fcntl.fcntl(3, fcntl.F_SETOWN, os.getpid())",
        "fcntl.fcntl(3, fcntl.F_SETSIG, signal.SIGCONT)",
        "fcntl.fcntl(os.open('/tmp', os.O_RDONLY), fcntl.F_NOTIFY, fcntl.DN_CREATE)",
        "os.pipe()",
        "os.mkfifo('pipe')",
        "checked(c.shmget(0, 4096, 0o600))",
    ]
    text = CHECKED + (
        "import fcntl, select, signal\n"
        "for attempt in sys.argv[1:]:\n  try: eval(attempt); print(attempt)\n  except PermissionError: pass\n"
        "signal.signal(signal.SIGUSR1, lambda *_: print('other signals arrive'))\n"
        "os.kill(os.getpid(), signal.SIGUSR1); signal.raise_signal(signal.SIGUSR1)"
    )
    assert printed(science, text, args=attempts).splitlines() == ["other signals arrive"] * 2


def test_locks_take_no_memory_and_a_database_still_works(science):
    text = (
        "import fcntl, sqlite3, struct; file = open('/tmp/locked', 'w')\n"
        "for at in range(9): fcntl.lockf(file, fcntl.LOCK_EX | fcntl.LOCK_NB, 1, 2 * at)\n"
        "base = sqlite3.connect('/proc/self/cwd/tmp/base'); base.execute('create table t as select 7'); base.commit()\n"
        "print(os.fstat(file.fileno()).st_ino, *base.execute('select * from t').fetchone())\n"
        "sys.stdout.flush(); os.write(3, b'a'); time.sleep(99)"
    )
    with closing(resident := Resident(lambda _: None)):
        inode, found = science.run(script(text), resident=resident).output.decode().split()
        assert (found, f":{inode} " in Path("/proc/locks").read_text()) == ("7", False)


def test_a_task_that_does_not_stop_still_ends_with_its_time(science, monkeypatch):
    monkeypatch.setattr(signal, "SIGSTOP", signal.SIGCONT)
    assert science.run(script("while True: pass"), ms=300).code is ResultCode.OUT_OF_FUEL


def test_its_time_runs_out_while_its_node_reads_nothing(science):
    """The task's pieces fill the socket to the node, which goes on only when the task's process is gone."""

    def wait_for_its_end(piece):
        with suppress(psutil.NoSuchProcess):
            psutil.Process(int(piece)).wait(60)

    text = "print(os.getpid(), flush=True); os.write(3, b'p' * 9999)\nwhile True: pass"
    with closing(resident := Resident(wait_for_its_end)):
        assert science.run(script(text), ms=1000, resident=resident).code is ResultCode.OUT_OF_FUEL


HEAP = "held = b'x' * 40 * 2**20\n"
FILE = "f = open('/tmp/f', 'w+b')\nfor _ in range(40): f.write(bytes(2**20))\nf.flush()\n"
SCATTERED_PAGES = """c = ctypes.CDLL(None); c.mmap.restype = ctypes.c_void_p
for n in range(1, 8000): ctypes.memset(c.mmap(ctypes.c_void_p(2**44 + n * 2**30), 1, 3, 0x22, -1, None), 1, 1)
"""
INHERITED_PAGES = """for line in open('/proc/self/maps').readlines():
  span, rights, _, _, inode = line.split()[:5]; start, end = (int(at, 16) for at in span.split('-'))
  if (rights, inode) == ('rw-p', '0'):
    for at in range(start, end, 4096):
      if ctypes.string_at(at, 8).strip(b'\\0'): ctypes.memmove(at, at, 1)
"""
REMOVED_FOLDERS = """held = []
for _ in range(100):
  for depth in range(1, 201): os.mkdir('d/' * depth)
  held.append(os.open('d/' * 200, os.O_RDONLY))
  for depth in range(200, 0, -1): os.rmdir('d/' * depth)
"""


@pytest.mark.parametrize(
    "text",
    [HEAP + FILE, HEAP + "sys.stderr.buffer.write(held)\n", SCATTERED_PAGES, HEAP + INHERITED_PAGES, REMOVED_FOLDERS],
    ids=["file", "standard error", "page tables", "copies of inherited pages", "removed folders"],
)
def test_all_that_it_holds_is_one_sum(science, text):
    result = science.run(script(text + "time.sleep(99)"), ms=20_000, memory_mib=64)
    assert result.code is ResultCode.MEMORY, (result.reason, result.log.stderr)
    assert result.log.memory_wanted > 64 * 2**20


@pytest.mark.parametrize("text", [HEAP, FILE, FILE + "m = mmap.mmap(f.fileno(), 0); m[::4096] = bytes(10240)\n"])
def test_nothing_counts_twice(science, text):
    result = science.run(script(text + "time.sleep(0.7)"), memory_mib=64)
    assert result.code is ResultCode.OK, (result.reason, result.log.stderr)


def test_short_naps_count_in_full(science, monkeypatch):
    """They fall between the looks of the service."""
    monkeypatch.setattr(
        child.Child, "_excess", lambda *_: None
    )  # its pauses are not billed, and a busy host's are long
    slept = [science.run(script(f"for _ in range({naps}): time.sleep(0.001)")).cpu_ms for naps in (0, 1000)]
    assert slept[0] < 800 < slept[1]


def file_system(used_blocks):
    return os.statvfs_result((4096, 4096, 2**20, *[2**20 - used_blocks] * 2, 999, 999, 999, 0, 255))


def without_neighbours(folder):
    return file_system(sum(file.stat().st_blocks for file in Path(folder).rglob("*")) // 8)


def test_a_neighbour_that_writes_small_files_does_not_get_it_paused(science, monkeypatch):
    """Its files are counted at its start and twice a second. A pause takes milliseconds, and it pays for them."""
    used = itertools.count()
    monkeypatch.setattr(os, "statvfs", lambda _: file_system(next(used)))
    monkeypatch.setattr(child, "_AHEAD_US", 10**9)  # the other reason for a pause
    text = (
        "import signal; pauses = []; signal.signal(signal.SIGCONT, lambda *_: pauses.append(1))\n"
        "while time.process_time() < 0.7: pass\nprint(len(pauses))"
    )
    result = science.run(script(text))
    resumed = int(ProgramOutput.unpack(result.output).stdout)
    assert resumed <= 2 + result.cpu_ms // 500, "one signal starts it"


@pytest.mark.parametrize(
    ("text", "code"),
    [
        pytest.param(FILL + "time.sleep(0.02)\ntime.sleep(99)", "MEMORY", id="files grow slowly"),
        pytest.param("time.sleep(0.1)\n" + FILE + HEAP + "time.sleep(99)", "MEMORY", id="the heap grows later"),
        pytest.param(FILE + "time.sleep(0.1); f.truncate(0)\n" + HEAP + "time.sleep(0.1)", "OK", id="a file has gone"),
    ],
)
def test_files_are_counted_as_soon_as_they_could_exceed_its_memory(science, monkeypatch, text, code):
    monkeypatch.setattr(child, "_RECOUNT_US", 10**9)
    monkeypatch.setattr(os, "statvfs", without_neighbours)
    result = science.run(script(text), ms=20_000, memory_mib=64)
    assert result.code.name == code, (result.reason, result.log.stderr)


def test_a_task_leaves_disk_space_to_the_others(science, monkeypatch):
    real = os.statvfs
    monkeypatch.setattr(os, "statvfs", lambda path: os.statvfs_result((*real(path)[:4], 256, *real(path)[5:])))
    assert printed(science, "print(open('/tmp/small', 'w').write('x' * 9999))") == "9999"
    result = science.run(script(FILL))
    assert (result.code, "other tasks" in result.reason) == (ResultCode.TRAP, True)


def test_it_dumps_no_core_even_to_a_program(science):
    """Linux pipes a dump to a program whatever the limit is, unless it is 1."""
    text = "import resource; print(resource.getrlimit(resource.RLIMIT_CORE)[0])"
    assert printed(science, text) == ("1" if resource.getrlimit(resource.RLIMIT_CORE)[1] else "0")


@pytest.fixture
def few_imports():
    """A warm process takes seconds to import all its libraries."""
    warm = service.Warm
    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(service, "Warm", lambda packages, _: warm(packages, ("numpy",)))
        yield


def test_a_warm_process_that_hangs_is_replaced(monkeypatch, few_imports):
    monkeypatch.setattr(process, "TIMEOUT_S", 5)
    others = set(psutil.Process().children())
    with science_served() as served:
        (warm,) = set(psutil.Process().children()) - others
        warm.suspend()
        lost = served.run(script("pass"))
        monkeypatch.undo()
        assert (lost.code, lost.reason) == (
            ResultCode.UNAVAILABLE,
            "the environment's warm process did not answer in time",
        )
        assert printed(served, "print(7)") == "7"


def test_it_works_with_a_python_that_was_built_on_an_old_system(monkeypatch, few_imports):
    """conda-forge's lacks these functions."""
    for module, name in (os, "memfd_create"), (os, "pidfd_open"), (signal, "pidfd_send_signal"):
        monkeypatch.delattr(module, name, raising=False)
    with science_served() as served:
        assert printed(served, "print(7)") == "7"
    Snapshot.new_file(is_sealed=True).close()


def test_it_can_be_cancelled(science):
    stop = Stop()
    stop.cancel()
    assert science.run(script("while True: pass"), stop=stop).code is ResultCode.CANCELLED


def test_a_task_finds_nothing_of_the_service_or_of_an_earlier_task(science):
    text = "import numpy; print(hasattr(numpy, 'left'), 'PATH' in os.environ, os.getcwd()); numpy.left = 1"
    for _ in range(2):
        *found, folder = printed(science, text).split()
        assert (found, Path(folder).is_relative_to("/dev/shm")) == (["False", "False"], True)


def test_chance_and_the_process_id_repeat_only_if_the_result_is_verified(science):
    text = (
        "import asyncio, numpy, random, uuid; asyncio.run(asyncio.sleep(0.01))\n"
        "print(random.random(), random.Random().random(), numpy.random.rand(), numpy.random.default_rng().random(),"
        " uuid.uuid4(), os.getpid())"
    )
    assert set(printed(science, text, verify=False).split()).isdisjoint(printed(science, text, verify=False).split())
    program = script(text, verify=True)
    assert science.run(program).output != science.run(program).output, "each task has chance of its own"
    program.entropy = 1, 0
    assert science.run(program).output == science.run(program).output
