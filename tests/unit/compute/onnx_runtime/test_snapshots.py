"""Which loaded models a server keeps. Files of some bytes stand in for their images."""

from edgora.adapters.workers.pool_runner import PoolRunner
from edgora.compute.limits import Limits
from edgora.compute.runtimes.classic.engine import assemble, compile_module
from edgora.compute.runtimes.wasi.snapshots import Snapshot, Snapshots
from edgora.compute.sandbox import Sandbox
from edgora.ports.runner import Job
from edgora.wire.tasks.inputs import ProgramInput
from edgora.wire.tasks.module import module_digest
from edgora.wire.tasks.runtimes import WASI, host_bytes

MIB = 2**20


def load(snapshots, key, mib):
    """Return whether it was there already."""
    with snapshots.use(key) as snapshot:
        if snapshot.file is not None:
            return True
        with Snapshot.new_file(is_sealed=False) as file:
            file.write(bytes(mib * MIB))
            snapshot.keep(file, 1)
        return False


def test_the_least_recently_used_gives_way_and_one_in_use_never():
    snapshots = Snapshots()
    assert [load(snapshots, key, mib) for key, mib in ((b"a", 1), (b"b", 2), (b"c", 3), (b"a", 1))][-1]
    snapshots.room_bytes = 5 * MIB
    snapshots.trim()
    assert snapshots.kept_bytes == [3 * MIB, MIB]
    snapshots.room_bytes = 0
    with snapshots.use(b"c") as snapshot:
        assert (snapshots.kept_bytes, snapshot.file.closed) == ([3 * MIB], False)


def test_their_number_is_bounded():
    snapshots = Snapshots()
    for key in range(200):
        load(snapshots, bytes([key]), 0)
    assert len(snapshots.kept_bytes) == 64


async def test_a_task_that_needs_their_memory_gets_it():
    wasm = assemble('(module (memory (export "memory") 1) (func (export "_start")))')
    sandbox = Sandbox(compiler=compile_module)
    runner = PoolRunner(sandbox, 1, memory_bytes=host_bytes(64, 100, WASI))
    for key in (b"a", b"b", b"c"):
        load(sandbox.snapshots, key, 1)
    for pages, kept in ((16, 3), (48, 1), (64, 0)):
        await runner.run(
            Job(module_digest(wasm), wasm, ProgramInput().pack(), Limits(10**6, pages, 100, 60_000), None, WASI)
        )
        assert len(sandbox.snapshots.kept_bytes) == kept
    await runner.close()
