"""No key of a scenario is ignored in silence: another value gives another result, or a message that names the key."""

import copy
import json
import re
from collections.abc import Iterator
from pathlib import Path
from typing import Any

import msgspec
import pytest

from edgora.allocator.experiment import sweep
from edgora.city.notes import forget_warnings
from edgora.city.settings import Group, Workload
from edgora.deploy.load import Load
from edgora.deploy.scenario import Scenario, Server, override, parse
from edgora.deploy.scenario.effects import unused_keys
from edgora.lab.policy_sim import VirtualRun, run_virtual
from edgora.wire.consortium.genesis import ConsensusParams
from edgora.wire.errors import EdgoraError
from edgora.wire.market.gas import PricedParams
from edgora.wire.market.work import WorkParams
from support.plugins.sizes import sized

# Values so far from the usual ones that a limit is reached.
OTHER: dict[str, dict[str, Any]] = {
    "": {"seed": 8, "paced": True, "models": ["embed"], "policy": "random", "enforce": False, "platform": None,
         "policy_grants": True},
    "consortium.": {"id": 2, "nodes": 5, "sellers": "approved"},
    "chain.": {"kind": "evm", "rpc_url": "http://chain.invalid", "chain_id": 5, "min_stake_gwei": 5, "unbond_delay_s": 5,
               "regions": "new"},
    "ports.": dict.fromkeys(("api", "api_step", "links", "chain", "board", "gateway", "allocator"), 9_000),
    "faults.": {"allowed": True},
    "chaos.": {"seconds": 5, "every_s": 2, "programs": 2, "faults": [{"at_s": 0, "for_s": 9, "kind": "kill", "nodes": [0]}]},
    "plan.": {"cancelled": 2, "expired": 2},
    "servers.0.": {"speed": 9e6, "capacity": 1_000, "slots": 5, "ask": 11, "uplink": 1e5, "forward": 9e6, "x_m": 90,
                   "y_m": 90, "radio": False, "delay_ms": 0.5, "compute_w": 3, "kappa": 1e-20, "policy": "absent:Policy",
                   "pricing": {"model": "load", "target": 0}, "slowdown": 3},
    "fleet.": {"ues": 7, "tasks": 5, "long_tasks": 1, "rate_per_s": 9, "arrivals": "times.csv", "area_m": 900,
               "kernels": {"sobel": 1}, "margin": [70, 80], "desired_ms": 1, "patience_ms": 30, "deposit_gwei": 1,
               "bandwidth_hz": 1e6, "power_w": 0.01, "fading": "rayleigh", "allocation": "dpe:gucaa", "burst": 3,
               "ongoing_per_minute": 9},
    "fleet.planning.": {"ues": 1, "tasks": 1, "every_s": 0.01, "offload": [0.1, 0.2], "clock": 9e6, "compute_w": 3,
                        "server_compute_w": 3, "server_power_w": 0.1, "w_t": 9, "w_e": 9, "budget_s": 0.001,
                        "settings": {"absent": 1}, "block_fuel_per_bit": 9, "binds": True},
    "fleet.mining.": {"policy": "NO", "ues": 2, "slots": 3, "slot_ms": 10, "beta": 0.9, "bits": 1, "clock": 1e3},
    "city.": {"seconds": 1, "step_ms": 70, "mobility": "walk", "path_loss": "power-law", "shadowing": "log-normal",
              "fading": "rician", "handover": "never", "handover_ms": 400.5, "energy": {"idle_w": 1}, "battery_j": 1e-6,
              "warmup_s": 0.5, "sharing": "none", "rate_bits_s": 1e6, "noise_dbm_per_hz": -150, "noise_w": 1e-10,
              "origin": [1, 2], "pricing_ms": 300},
    "device.": {"policy": "here", "speed": 9e6, "compute_w": 3, "kappa": 1e-17, "miss_cost": 9, "joule_cost": 9},
    "groups.0.": {"name": "other", "count": 1, "speed": 9e6, "compute_w": 3, "kappa": 1e-17, "power_w": 0.01,
                  "battery_j": 1e-6, "arrive_s": 1, "stay_s": 1, "mobility": "walk", "policy": "here"},
    "workloads.0.": {"name": "other", "arrivals": "bursts", "ues": [0, 0], "group": "some", "fuel": 9e3,
                     "input_bytes": 9, "output_bytes": 9e4, "deadline_ms": 16.7, "desired_ms": 1, "price": 90,
                     "fuel_per_bit": 2, "laxity_ms": 0.5, "splittable": False, "after": ["absent"], "channel": True},
    "virtual.": {"thinking": "measured", "think_ms": 400, "plan_ms": 1, "steps": 1, "commit_ms": 9, "request_ms": 9,
                 "start_ms": 9, "processor_speed": 1e6, "call_ms": 90, "validators": 5, "consensus_bits_s": 1e6,
                 "sign_ms": 2, "verify_ms": 2, "message_ms": 2, "execute_ms": 2, "block_ms": 9},
    "market.": {"round_ms": 900, "proposal_ms": 61, "solve_ms": 1, "slack_ms": 99_000, "file_ms": 1, "batch_ms": 1,
                "floor_bps": 0, "prefer": "random", "credit0": 1_000, "probe": 1, "audit_bps": 0, "auditors": 2,
                "audit_max_ms": 1, "draw_ms": 1, "audit_pay": 1, "keep_ms": 9e6, "lambda_bps": 1, "margin_ms": 1e7,
                "exit_delay_s": 601, "gas_price": 1e15},
    "consensus.": {"window": 1, "block_txs": 1, "block_octets": 16_384, "block_gap_ms": 90, "first_tx_delay_ms": 90,
                   "seal_delay_ms": 9, "timeout_ms": 9, "timeout_cap_ms": 9e3, "checkpoint_every": 9, "valid_blocks": 9,
                   "clock_skew_ms": 9},
    "work.": {"pace_ms": 9e4, "tries_per_s": 90, "least": 59, "greatest": 61, "mean": 21, "best_ppm": 1,
              "prefer": "baas:random", "fixed_gwei": 1, "line_gwei": 1},
}  # fmt: skip
VALUES = {table + key: value for table, keys in OTHER.items() for key, value in keys.items()}
BOUNDS = {
    "device.miss_cost", "fleet.planning.budget_s", "consensus.block_txs", "consensus.block_octets",
    *(f"virtual.{key}" for key in ("thinking", "think_ms", "steps", "processor_speed")),
    *(f"market.{key}" for key in ("round_ms", "proposal_ms", "solve_ms", "batch_ms", "floor_bps", "probe")),
    *(f"market.{key}" for key in ("audit_bps", "auditors", "draw_ms")),
}  # fmt: skip
"""These act only if a task is missed or audited, a solver needs its time, or a limit is met. Only a sweep can name them."""
IN_GENESIS = ("market.", "consensus.", "work.", "chain.", "consortium.")
"""The digest of the genesis document draws a market's audits, as the message about such a key says."""
IN_OFFERS = ("workloads.0.desired_ms", "fleet.desired_ms")
"""A larger number takes more bytes on the ledger's links, as their message says."""
SERVERS = [
    {"speed": 2e6 + 5e5 * i, "slots": 1, "ask": 18 - i if i < 2 else 20, "x_m": 200 + 60 * i, "y_m": 200}
    for i in range(4)
]
PLAIN = {
    "enforce": True,
    "servers": SERVERS,
    "fleet": {"ues": 4},
    "city": {"seconds": 2},
    "workloads": [
        {"arrivals": {"rate_per_s": 6}},
        {"name": "hopeless", "arrivals": {"model": "bursts", "size": 1}, "deadline_ms": 1},
    ],
}
RICH = {
    **PLAIN,
    "policy": "deadline",
    "city": {"seconds": 2, "mobility": {"model": "drive", "speed_m_s": 300}},
    "device": {"policy": {"model": "edge", "share": 0.7}},
    "fleet": {"ues": 6},
    "groups": [{"name": "some", "count": 2}, {"name": "plain", "count": 2, "policy": "any"}],
}
PLANNED = {
    "enforce": True,
    "servers": SERVERS,
    "fleet": {
        "ues": 3,
        "tasks": 14,
        "rate_per_s": 4,
        "kernels": {"matmul": 1},
        "allocation": "tcr:gucaa",
        "planning": {"tasks": 6},
    },
}


def keys_of(table: type[msgspec.Struct], prefix: str = "") -> Iterator[str]:
    lists = {"servers": Server, "groups": Group, "workloads": Workload}
    parameters = {"market": PricedParams, "consensus": ConsensusParams, "work": WorkParams}
    for field in msgspec.structs.fields(table):
        if field.name in lists:
            yield from keys_of(lists[field.name], f"{field.name}.0.")
        elif field.name in parameters or isinstance(field.default, msgspec.Struct):
            yield from keys_of(parameters.get(field.name, field.type), f"{prefix}{field.name}.")
        else:
            yield prefix + field.name


def test_every_key_but_the_scenarios_name_is_tried() -> None:
    assert set(keys_of(Scenario)) == {*VALUES, "name"}


@pytest.mark.slow
@pytest.mark.parametrize(
    ("base", "platform"),
    [
        pytest.param(PLAIN, "ideal", id="plain-ideal"),
        pytest.param(RICH, "market", id="rich-market", marks=pytest.mark.slow),
        pytest.param(PLANNED, "ideal", id="planned-ideal", marks=pytest.mark.slow),
        *sized([], [(PLAIN, "market"), (RICH, "ideal"), (PLANNED, "market")]),
    ],
)
def test_a_changed_key_changes_the_result_or_is_named(
    base: dict[str, Any], platform: str, tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    monkeypatch.chdir(tmp_path)
    Path("times.csv").write_text("time\n0\n1\n5\n")
    tables = {**base, "platform": platform}
    usual = VirtualRun(parse(tables)).finish()
    assert unused_keys(parse(tables), "simulated") == []
    silent, wrongly_named = [], []
    for key, value in (VALUES | {"platform": "market" if platform == "ideal" else "ideal"}).items():
        try:
            scenario = parse(override(copy.deepcopy(tables), [f"{key}={json.dumps(value)}"]))
            is_same = VirtualRun(scenario).finish() == usual
        except EdgoraError as error:
            word = {"market.margin_ms": "margin", "fleet.planning.settings": "absent"}.get(key, key.rpartition(".")[2])
            silent += [key] * (word not in f"{error.detail} {error.field} {error.fix}")
            continue
        lines = (line for line in unused_keys(scenario, "simulated") if "no effect" in line)
        is_named = any(key in re.split(",? ", line.partition(":")[0]) for line in lines)
        silent += [key] * (is_same and not is_named)
        wrongly_named += [key] * (is_named and not is_same)
    assert set(silent) - BOUNDS == ({"enforce"} if platform == "ideal" else set())
    assert [key for key in wrongly_named if platform == "ideal" or not key.startswith(IN_GENESIS + IN_OFFERS)] == []


@pytest.mark.slow
def test_a_sweep_names_what_changed_nothing(
    tmp_path: Path, caplog: pytest.LogCaptureFixture, capsys: pytest.CaptureFixture[str]
) -> None:
    fixed = {"city.seconds": 3, "policy": "deadline", "enforce": False, "fleet.rate_per_s": 9}
    sweep("rush", fixed, {"virtual.steps": [5, 9], "fleet.ues": [2, 3]}, range(1), tmp_path, time="ideal")
    assert caplog.messages == ["virtual.steps has no effect here: all its values gave the same figures"]
    said = capsys.readouterr().err
    assert (said.count("fleet.rate_per_s has no effect"), said.count("enforce = false has no effect")) == (1, 1)


def test_a_single_run_names_its_unused_keys_too(caplog: pytest.LogCaptureFixture) -> None:
    forget_warnings()
    scenario = parse({**PLAIN, "chaos": {"seconds": 3}, "virtual": {"commit_ms": 1}})
    run_virtual(scenario)
    assert [line.split()[0] for line in caplog.messages if "no effect" in line] == ["chaos.seconds"]
    assert [line.split()[0] for line in Load.lasting(scenario, 30, 1).notes] == ["chaos.seconds", "virtual.commit_ms"]


def test_a_group_that_computes_nothing_and_links_that_are_not_kept_are_named() -> None:
    groups = [{"name": "a", "count": 1, "speed": 9e6, "policy": "greedy"}, {"name": "b", "count": 1, "speed": 9e6}]
    scenario = parse({"groups": groups, "workloads": [{}], "servers": [{"speed": 10**7}]})
    speed, links = unused_keys(scenario, "simulated")
    assert (speed.startswith("groups.1.speed has no effect"), links.startswith("without enforce")) == (True, True)
