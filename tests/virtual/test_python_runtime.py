"""Python on a platform: scripts are sealed, audited and paid, and members get the runtime from each other."""

import asyncio
import shutil

import pytest

from edgora import Program
from edgora.compute.generations import NEWEST, id_in
from edgora.compute.runtimes.classic.engine import assemble
from edgora.compute.runtimes.installed.installer import install
from edgora.wire.errors import Refused
from edgora.wire.tasks.runtimes import PYTHON
from support.runtimes.python_runtime import INSTALL_S, python_offered
from support.samples.varied_functions import SCRIPTS
from virtual import Virtual

pytestmark = pytest.mark.timeout(INSTALL_S)


def saying(text):
    """A stand-in for an interpreter that prints `text`, and is large enough to travel in pieces."""
    return assemble(f"""(module (import "wasi_snapshot_preview1" "fd_write" (func $write (param i32 i32 i32 i32) (result i32)))
      (memory (export "memory") 32) (data (i32.const 0) "\\10\\00\\00\\00\\01\\00\\00\\00") (data (i32.const 16) "{text * 1_500_000}")
      (func (export "_start") (drop (call $write (i32.const 1) (i32.const 0) (i32.const 1) (i32.const 8)))))""")


@pytest.mark.slow
def test_scripts_run_and_other_servers_confirm_them(tmp_path):
    (tmp_path / "app").mkdir()
    (tmp_path / "app" / "words.py").write_text("def count(path): return len(open(path).read().split())")
    (script := tmp_path / "app" / "main.py").write_text(
        "import sys, words\nopen('n', 'w').write(str(words.count(sys.argv[1])))"
    )
    (text := tmp_path / "text.txt").write_text("one two three")

    async def confirm(platform, wallet):
        async with platform.async_client(wallet) as edge:
            turn = asyncio.Semaphore(8)

            async def run(source):
                async with turn:
                    return await edge.run(Program(source.encode(), runtime=PYTHON, verify=True))

            return await asyncio.gather(*map(run, SCRIPTS[::10]))

    with python_offered(), Virtual() as platform:
        wallet = platform.funded(10**18)
        with platform.client(wallet) as edge:
            assert edge.run(Program(script, args=["text.txt"], files=[script.parent, text])).check().files == {
                "n": b"3"
            }
            failed = edge.run(Program(script))
            assert (failed.exit_status, failed.stderr.splitlines()[-1]) == (
                1,
                b"ModuleNotFoundError: No module named 'words'",
            )
            grown = edge.run(Program(b"print(len(bytearray(10**8)))", runtime=PYTHON))
            assert (grown.stdout, grown.attempts) == (b"100000000\n", 2)
        for result in platform.run(confirm(platform, wallet)):
            assert len(set(result.check().servers)) >= 2


@pytest.mark.slow
def test_members_fetch_the_build_that_two_validators_installed_while_they_ran(tmp_path):
    program = Program(b"pass", runtime=PYTHON, verify=True)
    with Virtual() as platform, platform.client() as edge:
        for index in range(4):  # each on a machine of its own
            platform.simulated.settings |= {"runtimes": PYTHON, "runtimes_dir": tmp_path / str(index)}
            platform.run(platform.simulated.reboot(index, 0))
        with pytest.raises(Refused, match="no server has the runtime python"):
            edge.run(program)
        assert "run `edgora runtime install python`" in platform.get("/v1/status").json()["duties"]["runtimes"]
        install(PYTHON, tmp_path / "2", wasm=saying("b"))
        (build,) = {install(PYTHON, tmp_path / name, wasm=saying("a")) for name in "01"}

        def engines():
            return [s["advert"]["terms"]["runtimes"].get(PYTHON) for s in platform.get("/v1/servers").json()["items"]]

        platform.until(lambda: engines() == [id_in(NEWEST, build.engine)] * 4)
        with platform.client() as newcomer:
            assert newcomer.run(program).check().stdout == b"a"
        fetched = tmp_path / "3" / PYTHON / f"{build.digest.hex()}.wasm"
        assert fetched.read_bytes() == saying("a")
        shutil.rmtree(tmp_path / "3")  # as when somebody clears the cache
        platform.until(fetched.exists)
