"""What a server sells follows from its settings and from its part of the machine."""

from pathlib import Path
from typing import Any

import pytest

from edgora.node.host.machine import Machine, this_machine
from edgora.node.host.settings import NodeSettings, read_settings
from edgora.node.host.supply import Supply
from edgora.wire.encoding.codec import decode, encode
from edgora.wire.errors import Refused
from edgora.wire.market.terms import DEFAULT_CREDIT, LongAdvert
from edgora.wire.tasks.runtimes import WASI, host_bytes

MIB, GIB = 2**20, 2**30
SPEED = 3 * 10**9
SERVER = Machine(millicores=8_000, memory_bytes=32 * GIB)


def advert(machine: Machine = SERVER, credit: int = DEFAULT_CREDIT, **settings: Any) -> LongAdvert:
    supply = Supply(NodeSettings(**settings), machine)
    return decode(encode(supply.advert(SPEED, {WASI: "engine"}, credit)), LongAdvert)


def test_a_server_sells_its_cores_and_most_of_its_memory() -> None:
    found = advert()
    assert (found.speed, found.slots, found.terms.cores, found.terms.memory_mib) == (SPEED, 32, 8_000, 24 * 1024 - 256)
    assert found.capacity == 8 * 3_600 * SPEED
    limits = found.terms.limits
    assert (limits.run_ms, limits.memory_pages, limits.output_bytes) == (600_000, 32_768, 256 * MIB)
    assert (limits.module_bytes, limits.file_bytes) == (64 * MIB, 2 * GIB)


def test_nodes_on_one_machine_divide_it_and_each_still_takes_ten_minutes() -> None:
    found = advert(Machine(2_000, 24 * GIB), nodes_per_machine=4)
    assert (found.speed, found.slots, found.terms.cores, found.terms.memory_mib) == (SPEED, 16, 500, 4_352)
    limits = found.terms.limits
    assert (limits.memory_pages, limits.output_bytes) == (32_768, 256 * MIB)
    assert limits.fuel >= 3 * 600 * SPEED, "also for code that is three times faster than ordinary"


@pytest.mark.parametrize("gib", [0.25, 1, 2, 3, 4, 5, 8, 64])
def test_the_largest_task_leaves_memory_to_short_ones(gib: float) -> None:
    terms = advert(Machine(1_000, int(gib * GIB))).terms
    largest = host_bytes(terms.limits.memory_pages, terms.limits.output_bytes, WASI)
    assert terms.limits.memory_pages >= 1_024, "what the classic runtime allows"
    assert largest + 32 * MIB <= terms.memory_mib * MIB <= gib * GIB


def test_a_task_never_takes_all_of_a_small_credit() -> None:
    assert advert(credit=4 * 10**9).terms.limits.fuel == 3 * 10**9


def test_a_stated_speed_keeps_the_terms_of_a_paced_server() -> None:
    found = advert(advert={"speed": 4_000_000})
    assert (found.speed, found.capacity, found.slots, found.ask, found.forward) == (4_000_000, 2 * 10**9, 2, 20, 1_000)
    assert (found.terms.cores, found.terms.fine_ask) == (0, 20_000)
    assert advert(advert={"speed": 10**12, "slots": 16}, measured_speed=0).speed == SPEED // 2, "on eight cores"


def test_operators_lower_limits_and_cannot_raise_them(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    file = tmp_path / "node.toml"
    file.write_text('[advert]\nask = 0.015\ncores = 1.5\n[tasks]\nseconds = 30\nmemory = "512MiB"\nfiles = "1TB"\n')
    monkeypatch.setenv("EDGORA_TASKS__OUTPUT", "1MB")
    found = Supply(read_settings(file), SERVER).advert(SPEED, {}, DEFAULT_CREDIT)
    terms = decode(encode(found), LongAdvert).terms
    assert (terms.fine_ask, found.ask, terms.cores) == (15, 1, 1_500)
    assert (terms.limits.run_ms, terms.limits.memory_pages, terms.limits.output_bytes) == (30_000, 8_192, 10**6)
    assert terms.limits.file_bytes == 2 * GIB


@pytest.mark.parametrize(
    ("section", "name", "value"),
    [
        ("advert", "ask", "0.0001"),
        ("advert", "ask", "0"),
        ("advert", "ask", '"cheap"'),
        ("advert", "cores", "nan"),
        ("advert", "memory", "8"),
        ("tasks", "memory", "512"),
        ("tasks", "files", '"much"'),
        ("tasks", "seconds", "0"),
    ],
)
def test_a_wrong_setting_is_named(tmp_path: Path, section: str, name: str, value: str) -> None:
    file = tmp_path / "node.toml"
    file.write_text(f"[{section}]\n{name} = {value}\n")
    with pytest.raises(Refused, match=f"{section}.{name}"):
        read_settings(file)


def machine_with(root: Path, files: dict[str, str], containers: int = 1) -> Machine:
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)
    return this_machine(containers, root)


@pytest.mark.parametrize(
    "files",
    [
        {
            "proc/self/cgroup": "0::/system.slice/node.service\n",
            "sys/fs/cgroup/system.slice/cpu.max": "25000 100000\n",
            "sys/fs/cgroup/system.slice/node.service/cpu.max": "max 100000\n",
            "sys/fs/cgroup/system.slice/node.service/memory.max": f"{300 * MIB}\n",
        },
        {
            "proc/self/cgroup": "4:memory:/docker/ab\n3:cpu,cpuacct:/docker/ab\n",
            "sys/fs/cgroup/cpu,cpuacct/cpu.cfs_quota_us": "25000\n",
            "sys/fs/cgroup/cpu,cpuacct/cpu.cfs_period_us": "100000\n",
            "sys/fs/cgroup/memory/memory.limit_in_bytes": f"{300 * MIB}\n",
        },
    ],
    ids=["version 2, limited above", "version 1, in a container"],
)
def test_cgroups_limit_the_machine(tmp_path: Path, files: dict[str, str]) -> None:
    assert machine_with(tmp_path, files) == Machine(250, 300 * MIB)


def test_containers_divide_the_host_and_not_their_own_limit(tmp_path: Path) -> None:
    host = this_machine(root=tmp_path)
    files = {"proc/self/cgroup": "0::/\n", "sys/fs/cgroup/memory.max": f"{100 * MIB}\n"}
    assert machine_with(tmp_path, files, containers=4) == Machine(host.millicores // 4, 100 * MIB)
