"""Runs one task that the contract must accept and three that it must reject, and writes their evidence to tasks.json."""

import json
from pathlib import Path

from edgora import Client, Program

programs = {
    "good": Program("primes.wasm", b"100000"),
    "other_input": Program("primes.wasm", b"100001"),
    "unverified": Program("primes.wasm", b"100000", verify=False),
    "failed": Program("primes.wasm", b"100000?"),
}
tasks: dict[str, object] = {}
with Client() as edge:
    results = {name: edge.run(program) for name, program in programs.items()}
    for name, result in results.items():
        evidence = edge.evidence(result.task)  # waits until the task is paid
        tasks[name] = {"evidence": evidence.encoded, "salt": "0x" + result.ticket.salt.hex()}
        tasks |= {"market": evidence.contract, "program": evidence.offer.module_digest}
        print(f"{name}: {result.code.name}, {result.stdout.decode().strip()}")
Path("tasks.json").write_text(json.dumps(tasks))
