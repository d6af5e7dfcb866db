"""Integration tests of a small program. Copy this file anywhere, and run `pytest`."""

import subprocess
from dataclasses import replace

import httpx2
import pytest

from edgora import Client, order_for_kernel


def digits_of_power(exponent):
    """The program under test."""
    with Client() as edge:
        return edge.call(lambda n: len(str(3**n)), exponent)


def test_my_program_outlives_a_server(edgora_virtual):
    edgora_virtual.stop_node(0)
    assert digits_of_power(1000) == 478


@pytest.mark.edgora("market.audit_bps=10000")  # every result is audited
def test_a_false_result_is_refunded(edgora_virtual):
    edgora_virtual.lie(3)
    edge, order = edgora_virtual.edge, order_for_kernel("spin", b"", {"rounds": 1000})
    ticket = edge.submit(replace(order, source=3, at_source=True))
    assert edge.finish(ticket.task).reason.code == "LOST_DISPUTE"


@pytest.mark.edgora(allocators=True)
def test_other_programs_reach_real_processes(edgora_processes):
    solve = f"{edgora_processes.allocator_url}/problems/mta/solve"
    assert httpx2.post(solve, json={"solver": "qlearning"}, timeout=300).json()["objective"] > 0
    subprocess.run(["edgora", "ledger", "blocks"], check=True)
    edgora_processes.stop_node(3)
    answer = httpx2.post(f"{edgora_processes.gateway_url}/v1/run/matmul", json={"a": [[6]], "b": [[7]]}, timeout=300)
    assert answer.json()["c"] == [[42]]
    edgora_processes.start_node(3)
    assert edgora_processes.get("/healthz", node=3).is_success
