"""A native task may have threads and several cores, and its limits cover them all."""

import shutil

import pytest

from edgora.compute.runtimes.environments.folder import EnvironmentFolder
from edgora.wire.market.transactions import ResultCode
from edgora.wire.tasks.environments import FUEL_PER_MS
from edgora.wire.tasks.inputs import ProgramOutput
from support.runtimes.science import MARKS, bytecode_lent, science_served
from unit.compute.environments.test_native_runs import printed, script

pytestmark = MARKS
POOL = "import hashlib, queue, threading; from concurrent.futures import ThreadPoolExecutor as Pool\n"


@pytest.fixture(scope="module")
def science():
    with science_served() as served:
        yield served


@pytest.mark.parametrize("verify", [False, True])
def test_libraries_that_start_threads_work(science, verify):
    text = (
        "import asyncio, io, pandas, pyarrow.csv; from matplotlib import pyplot\n"
        "table = pandas.read_parquet(io.BytesIO(pandas.DataFrame({'a': range(9999)}).to_parquet()))\n"
        "table.plot(title='a'); pyplot.savefig(picture := io.BytesIO())\n"
        "print(len(table), pyarrow.csv.read_csv(io.BytesIO(b'a\\n1')).num_rows, picture.getvalue()[1:4],"
        " asyncio.run(asyncio.to_thread(abs, -7)))"
    )
    assert printed(science, text, verify=verify) == "9999 1 b'PNG' 7"


@pytest.mark.needs("a minute to install further libraries")
def test_added_libraries_with_their_own_pools_work_on_their_defaults(tmp_path):
    text = (
        "import duckdb, polars; polars.DataFrame({'key': [1, 1, 2], 'value': [1, 2, 4]}).write_parquet('t.parquet')\n"
        "print(polars.scan_parquet('t.parquet').group_by('key').sum().sort('key').collect().rows())\n"
        "print(duckdb.sql('select key, sum(value) from t.parquet group by key order by key').fetchall())"
    )
    lock = EnvironmentFolder(tmp_path).extended(["polars==2.2.0", "duckdb==2.0.1"])
    with bytecode_lent(), science_served(lock, tmp_path) as extended:
        for cores in (1, 2):
            result = extended.run(script(text), cores=cores)
            assert ProgramOutput.unpack(result.output).stdout == 2 * b"[(1, 3), (2, 4)]\n", result.log.stderr
    shutil.rmtree(tmp_path)


def test_a_verified_run_gives_a_thread_the_time_of_its_timeout(science):
    text = (
        POOL
        + "import asyncio; print(asyncio.run(asyncio.wait_for(asyncio.to_thread(threading.Event().wait, 0.2), 50)))"
    )
    assert printed(science, text, verify=True) == "False"


def test_a_script_ends_after_its_threads(science):
    assert printed(science, POOL + "threading.Timer(0.05, print, [7]).start()") == "7"


@pytest.mark.parametrize("cores", [1, 2])
def test_pools_are_as_large_as_the_cores_that_were_bought(science, cores):
    text = POOL + (
        "import joblib, pyarrow, threadpoolctl; meeting = threading.Barrier(os.cpu_count())\n"
        "met = joblib.Parallel(-1)(joblib.delayed(meeting.wait)() for _ in range(os.cpu_count()))\n"
        "print({len(met), pyarrow.cpu_count(), *(pool['num_threads'] for pool in threadpoolctl.threadpool_info())})"
    )
    result = science.run(script(text), cores=cores)
    assert ProgramOutput.unpack(result.output).stdout.decode() == f"{{{cores}}}\n", result.log.stderr
    assert result.fuel_used // (cores * FUEL_PER_MS) == result.cpu_ms


@pytest.mark.parametrize(
    ("step", "most"),
    [
        ("threading.Thread(target=time.sleep, args=[99], daemon=True).start()", 63),
        ("watch.register(3); watch.unregister(3)", 16_384),
    ],
)
def test_threads_and_watches_are_bounded(science, step, most):
    text = (
        f"import select, threading; watch = select.epoll()\ntry:\n  for n in range({most + 9}): {step}\n"
        "except (RuntimeError, BlockingIOError): print(n)"
    )
    assert printed(science, text) == str(most)


def test_the_time_of_all_threads_counts(science):
    text = POOL + (
        "def work(_):\n  while time.thread_time() < 0.2: hashlib.sha256(bytes(2**20))\n"
        "list(Pool(4).map(work, range(4))); print(round(1000 * time.process_time()))"
    )
    for cores in (1, 2):
        result = science.run(script(text), cores=cores)
        assert cores * (result.cpu_ms + 1) >= int(ProgramOutput.unpack(result.output).stdout) >= 400
    endless = text.replace("time.thread_time() < 0.2", "True")  # so that it cannot end between two looks of the service
    assert science.run(script(endless), ms=300).code is ResultCode.OUT_OF_FUEL


def test_threads_get_no_more_cores_than_were_bought(science):
    text = POOL + (
        "def work(_):\n  while time.process_time() < 3: hashlib.sha256(bytes(2**20))\n"
        "began = time.monotonic(); list(Pool(8).map(work, range(8))); print(time.monotonic() - began)"
    )
    assert float(printed(science, text)) > 2.25, "two cores would take 1.5 s, and a busy machine only takes longer"


def test_the_memory_of_all_threads_counts(science):
    text = POOL + "held = list(Pool(4).map(lambda _: b'x' * 20 * 2**20, range(4))); time.sleep(99)"
    assert science.run(script(text), memory_mib=64).code is ResultCode.MEMORY


def test_a_task_ends_with_its_first_thread(science):
    text = POOL + "threading.Timer(99, print).start(); ctypes.CDLL(None).pthread_exit(0)"
    assert science.run(script(text), ms=20_000).code is ResultCode.TRAP


@pytest.mark.parametrize(
    ("wait", "is_blocked"),
    [
        ("queue.Queue().get()", True),
        ("Pool().submit(threading.Event().wait).result()", True),
        ("import asyncio; asyncio.run(asyncio.Event().wait())", True),
        ("threading.Event().wait(99)", False),
        ("Pool().submit(time.sleep, 99).result()", False),
        ("done = threading.Event(); threading.Timer(99, done.set).start(); done.wait()", False),
        ("time.sleep(0.1); Pool().submit(sum, range(10**12)).result()", False),
    ],
)
def test_a_run_that_more_time_would_not_help_says_where_it_stood(science, wait, is_blocked):
    result = science.run(script(f"{POOL}def stuck(): {wait}\nstuck()"), ms=1000)
    assert result.code is (ResultCode.TRAP if is_blocked else ResultCode.OUT_OF_FUEL)
    assert (b"line 3 in stuck" in result.log.stderr) == is_blocked


def test_a_run_is_found_blocked_however_late_it_last_computed(science):
    text = POOL + (
        "used = lambda: time.process_time() + os.fstat(2).st_atime\n"
        "while used() < 0.75: sum(range(10**5))\n"
        "queue.Queue().get()"
    )
    assert "blocked" in science.run(script(text), ms=1000).reason
