"""A live run has the groups, clocks, batteries and shared uplinks of virtual time."""

import asyncio

import pytest
from rich.console import Console

from edgora.deploy.scenario import parse
from edgora.lab.demo import run_scenario
from edgora.lab.policy_sim import run_virtual


def test_live_phones_and_links_obey_the_same_model() -> None:
    groups = [
        {"name": "thrifty", "policy": {"model": "greedy", "shares": [], "speeds": [0.5]}, "speed": "2 MHz"},
        {"name": "flat", "policy": "here", "battery_j": "1 mJ"},
        {"name": "gone", "policy": "here", "stay_s": "10 ms"},
        {"name": "late", "arrive_s": 9},
        {"name": "far", "policy": "cloud", "power_w": "10 dBm"},
        {"name": "placed"},
    ]
    work = {"fuel": 1e5, "input_bytes": "20 kB", "deadline_ms": 60_000.5}
    clouds = 3 * [{"speed": 2e6, "slots": 1, "radio": False, "delay_ms": 0.5}]
    burst = {"model": "bursts", "size": 3, "within_s": 0}
    scenario = parse(
        {
            "enforce": True,
            "market": {"batch_ms": 1_000, "audit_bps": 0},
            "servers": [{"speed": 2e6, "ask": 99, "uplink": "40 kB/s"}, *clouds],
            "city": {"seconds": 1, "noise_dbm_per_hz": -165},
            "groups": [{"count": 1, **group} for group in groups],
            "workloads": [{"group": group["name"], "arrivals": burst, **work} for group in groups],
        }
    )
    live, virtual = asyncio.run(run_scenario(scenario, None, Console(quiet=True))).outcome, run_virtual(scenario)
    assert live is not None
    assert [(task.group, task.reason) for task in live.tasks] == [(task.group, task.reason) for task in virtual.tasks]
    assert {task.reason for task in live.tasks} == {"IN_TIME", "BATTERY_EMPTY", "DEVICE_LEFT"}
    assert [task.device_energy_j for task in live.tasks] == pytest.approx([t.device_energy_j for t in virtual.tasks])
    assert [task.latency_ms for task in live.tasks[:3]] == pytest.approx([100, 200, 300])
    assert max(task.latency_ms or 0 for task in live.tasks) >= 6 * 500, "six inputs cross one uplink"
