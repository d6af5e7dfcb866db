"""The SDK leaves the state of the whole process as the host program has set it."""

import ast
import subprocess
import sys
import warnings
from concurrent.futures import ThreadPoolExecutor

import pytest

from edgora.foundation.quiet_parsing import parse_quietly, quietly

HOST = """
import asyncio, decimal, gc, locale, logging, os, random, resource, signal, socket, sys, threading, warnings
from concurrent.futures import ThreadPoolExecutor
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer

def state():
    os.umask(umask := os.umask(0))
    return dict(
        filters=[each for each in warnings.filters if each[0] != "ignore" or not (each[1] or each[3])],
        logging=(logging.root.level, [*logging.root.handlers], logging.root.manager.disable, logging.getLoggerClass()),
        signals=[signal.getsignal(number) for number in signal.valid_signals()],
        recursion=sys.getrecursionlimit(), path=[*sys.path], environment=dict(os.environ), cwd=os.getcwd(), umask=umask,
        gc=(gc.isenabled(), gc.get_threshold(), gc.get_freeze_count()), files=resource.getrlimit(resource.RLIMIT_NOFILE),
        loops=asyncio.events._event_loop_policy and type(asyncio.events._event_loop_policy).__module__,
        random=random.getstate(), locale=locale.setlocale(locale.LC_ALL), decimal=repr(decimal.getcontext()),
        hooks=(sys.stdout, sys.stderr, sys.excepthook, threading.excepthook), timeout=socket.getdefaulttimeout(),
    )

asyncio.run(asyncio.sleep(0))
before = state()
from edgora import Client
import work

server = ThreadingHTTPServer(("127.0.0.1", 0), BaseHTTPRequestHandler)  # it refuses all, after the source is read
threading.Thread(target=server.serve_forever, daemon=True).start()
with Client(f"http://127.0.0.1:{server.server_port}") as edge, ThreadPoolExecutor(8) as pool:
    calls = [pool.submit(edge.limited(timeout=1).call, work.step_0, n) for n in range(8)]
    assert all(isinstance(call.exception(), TimeoutError) for call in calls)
print({name: (before[name], value) for name, value in state().items() if value != before[name]})
"""


@pytest.mark.slow
def test_importing_and_calling_from_threads_changes_nothing(tmp_path, monkeypatch):
    (tmp_path / "work.py").write_text("".join(f"def step_{n}(x):\n    return [x * {n}, x]\n" for n in range(500)))
    (tmp_path / "host.py").write_text(HOST)
    monkeypatch.setenv("EDGORA_HOME", str(tmp_path / "home"))
    run = subprocess.run([sys.executable, "host.py"], cwd=tmp_path, capture_output=True, text=True, check=False)
    assert run.stdout == "{}\n", run.stderr


def test_reading_source_hides_only_its_own_warnings_in_any_order_of_threads():
    with warnings.catch_warnings(record=True, action="always") as shown, ThreadPoolExecutor(1) as other:
        before, first, second = [*warnings.filters], quietly(), quietly()
        first.__enter__()
        other.submit(second.__enter__).result()
        other.submit(warnings.warn, "meanwhile").result()
        warnings.filterwarnings("error", "added meanwhile")
        first.__exit__(None, None, None)
        other.submit(second.__exit__, None, None, None).result()
        parse_quietly(r"'\d'")
        assert [str(each.message) for each in shown] == ["meanwhile"]
        assert warnings.filters[1:] == before
        ast.parse(r"'\d'")
        assert len(shown) == 2
