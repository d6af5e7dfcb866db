"""What a user does on Windows with the servers of EDGORA_NODE, whose chain is that of ETH_RPC_URL."""

import asyncio
import os
import re
import runpy
from os import listdir
from os import path as os_path
from os.path import isfile, join
from pathlib import Path

import pytest
from user import edgora, output_of, python

from edgora import AsyncClient, Client, Journal, Refused
from edgora.kernels.images import photo
from edgora.outbound.clients import http_client

PAGE = (Path(__file__).parents[2] / "docs/first_task.md").read_text("utf-8")
CALLER = """
import sys
from edgora import Client
with Client() as edge:
    print(edge.call(pow, 2, 10, seed=1))
    sys.stdin.read()
"""
GATEWAY = """
import signal, sys, threading
from edgora.cli import main

def interrupt():
    sys.stdin.read()
    signal.raise_signal(signal.SIGINT)

import edgora.gateway.server  # on Windows, loading a library waits while a thread reads the standard input
threading.Thread(target=interrupt, daemon=True).start()
main()
"""


def square(n):
    return n * n


def test_the_first_page_of_the_manual(capsys):
    Path("photo.png").write_bytes(photo())
    for number, program in enumerate(re.findall(r"^```python\n(.*?)^```", PAGE, re.DOTALL | re.MULTILINE)):
        Path(f"{number}.py").write_text(program)
        runpy.run_path(f"{number}.py", run_name="__main__")
    assert re.match(r"478\nOK .*\nSETTLED\n", capsys.readouterr().out)
    submit, verify = re.findall(r"^edgora (.*)", PAGE, re.MULTILINE)
    edgora(submit)
    edgora(verify)


def test_each_way_to_call():
    async def call():
        async with AsyncClient() as edge:
            return await edge.call(square, 2)

    assert asyncio.run(call()) == 4
    with Client() as edge:
        assert list(edge.map(square, range(3), proof="proof")) == [0, 1, 4]
        with edge.channel(square) as near:
            assert near(3) == 9
        with edge.offload(square, policy="edge") as anywhere:
            while not anywhere.decisions or anywhere.decisions[-1].place != "edge":  # at home until a server agrees
                assert anywhere(4) == 16
    edgora("verify proof")


def test_files_are_found_and_saved():
    def copy(source, target):
        target.write_bytes(source.read_bytes())
        return listdir("data"), isfile(join("data", "é.txt")), os_path.getsize(os_path.join("data", "é.txt"))

    Path("data").mkdir()
    (source := Path("data/é.txt").absolute()).write_bytes(b"a\r\n")
    target = Path("out/b.txt").absolute()
    with Client() as edge:
        assert edge.call(copy, source, target, files=[source, "data"], outputs=[target]) == (["é.txt"], True, 3)
    assert target.read_bytes() == b"a\r\n"

    Path("size.py").write_text("import sys\nprint([len(open(name, 'rb').read()) for name in sys.argv[1:]])\n")
    assert "[3, 3]" in edgora(
        f"submit size.py --file data --file {target} --yes -- {join('.', 'data', 'é.txt')} {target}"
    )


def test_a_killed_process_leaves_its_paid_result_and_a_living_one_keeps_it():
    def paid():
        return sum(
            task.get("name") == "pow"
            for task in Journal(Path(os.environ["EDGORA_HOME"], "ue.journal")).tasks().values()
        )

    def call():
        with Client() as edge:
            assert edge.call(pow, 2, 10, seed=1) == 1024

    with python(CALLER) as other:
        assert other.stdout.readline() == "1024\n", other.stderr.read()
        by_the_other = paid()
        call()
        assert (by_both := paid()) > by_the_other
        other.kill()
    call()
    assert paid() == by_both


def test_a_deposit_is_paid_on_the_chain():
    address = edgora("wallet address").strip()
    with http_client(timeout=None) as http:
        request = {"jsonrpc": "2.0", "id": 1, "method": "anvil_setBalance", "params": [address, hex(10**18)]}
        assert "error" not in http.post(os.environ["ETH_RPC_URL"], json=request).json()
    edgora("wallet deposit 0.1ether --yes")
    edgora("wallet balance")


def test_the_gateway_serves_until_ctrl_c():
    with python(GATEWAY, "gateway", "--play", "--listen", "127.0.0.1:0") as gateway, http_client(timeout=None) as http:
        url = next(filter(None, (re.match("gateway: (.*?);", line) for line in gateway.stderr)))[1]
        assert b"6.0" in http.post(f"{url}/v1/run/matmul", json={"a": [[2]], "b": [[3]]}).content
        output_of(gateway)


@pytest.mark.skipif(os.name != "nt", reason="needs its paths and line ends")
def test_text_files_are_as_at_home_and_a_backslash_is_refused():
    def note(text):
        Path("note.txt").write_text(text)
        return Path("note.txt").read_text(), os.linesep

    with Client() as edge:
        there = edge.call(note, "é\n", outputs="note.txt"), Path("note.txt").read_bytes()
        assert there == (note("é\n"), Path("note.txt").read_bytes())
        for function in (lambda name: os.path.basename(name)[:-4], lambda name: Path(name).stem):
            assert edge.call(function, "data/a.txt") == "a"
            with pytest.raises(Refused, match="no drives or backslashes"):
                edge.call(function, r"data\a.txt")
