"""A node does not keep the memory that lies free between its objects."""

import platform
import subprocess
import sys

import pytest

NODE = """
import asyncio, psutil
from edgora.node.host import heap
from edgora.node.host.process import run_main

async def work():
    buffers, lasting = zip(*((b"x" * size, b"y" * (size // 100)) for size in [100_000] * 500))
    lasting += (b"z" * len(buffers[0]),)  # at the top of the heap
    del buffers
    before = psutil.Process().memory_info().rss
    await asyncio.sleep(2 * heap._EVERY_S)
    print(before - psutil.Process().memory_info().rss)

heap._EVERY_S = 0.01
run_main(work)
"""


@pytest.mark.skipif(platform.libc_ver()[0] != "glibc", reason="needs glibc")
def test_holes_in_the_heap_go_back_to_the_system():
    assert int(subprocess.check_output([sys.executable, "-c", NODE])) > 25_000_000
