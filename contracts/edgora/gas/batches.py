"""The batches of `edgora gas --sweep`: which are possible, and the CSV file of their gas (gas.md)."""

import csv
from collections.abc import Mapping, Sequence
from itertools import product
from pathlib import Path
from typing import NamedTuple

from edgora.reading.names import name_key
from edgora.reading.tables import Table
from edgora.reading.user_files import SMALL_FILE_BYTES
from edgora.wire.chain.settlement import (
    MAX_GAS,
    MAX_LINES,
    MAX_PAYLOAD,
    MAX_VALIDATORS,
    MIN_VALIDATORS,
    Line,
    Payload,
    Section,
    ServerRow,
    fits,
)
from edgora.wire.errors import Refused

COLUMNS = ("tasks", "users", "validators", "gas", "gas_per_task")
PAID_SERVERS = 4
"""The servers among which the tasks of a measured batch are spread, however many validators there are."""


class BatchSize(NamedTuple):
    tasks: int
    users: int
    validators: int = MIN_VALIDATORS

    def __str__(self) -> str:
        return " ".join(f"{key}={value}" for key, value in self._asdict().items())

    @property
    def tasks_by_user(self) -> list[int]:
        return [len(range(user, self.tasks, self.users)) for user in range(self.users)]

    @property
    def why_impossible(self) -> str:
        """Why the ledger would never make this batch; "" if it may."""
        if not MIN_VALIDATORS <= self.validators <= MAX_VALIDATORS:
            return f"a consortium has {MIN_VALIDATORS} to {MAX_VALIDATORS} validators"
        if not 1 <= self.users <= self.tasks:
            return "a batch has at least one user, and each of them has a task"
        if self.tasks > MAX_LINES * self.users:
            return f"a batch holds at most {MAX_LINES} tasks of one user"
        if self.tasks > MAX_PAYLOAD or not fits(self._placeholder(), self.validators):
            return f"a batch holds at most {MAX_PAYLOAD:,} bytes and {MAX_GAS:,} gas"
        return ""

    def _placeholder(self) -> Payload:
        sections = tuple(Section(b"", 0, 0, (Line(0, 0, 0, 0),) * tasks) for tasks in self.tasks_by_user)
        return Payload((ServerRow(0, 0, 0),) * PAID_SERVERS, sections)


def combinations(swept: Mapping[str, str]) -> list[BatchSize]:
    """Return each combination of values such as {"tasks": "1,8"}. Unless users are swept, each task has its own."""
    values = {"tasks": [1], "validators": [MIN_VALIDATORS]}
    for key, text in swept.items():
        if key not in BatchSize._fields:
            raise Refused(f"--sweep {key}: gas has no such key", field="--sweep", fix="give tasks, users or validators")
        try:
            values[key] = sorted({int(part) for part in text.strip("[]").split(",")})
        except ValueError:
            detail = f"--sweep {key}={text}: the values must be whole numbers"
            raise Refused(detail, field="--sweep", fix=f"write them as in {key}=4,7,10") from None
    if "tasks" not in swept and "users" in swept:
        return [BatchSize(users, users, n) for n, users in product(values["validators"], values["users"])]
    return [
        BatchSize(tasks, users, validators)
        for validators, tasks in product(values["validators"], values["tasks"])
        for users in values.get("users", [tasks])
    ]


def table_rows(gas: Mapping[BatchSize, int]) -> list[Sequence[int]]:
    return [(*size, used, round(used / size.tasks)) for size, used in gas.items()]


def write_csv(path: Path, gas: Mapping[BatchSize, int]) -> None:
    with path.open("w", encoding="utf-8", newline="") as file:
        csv.writer(file, lineterminator="\n").writerows([COLUMNS, *table_rows(gas)])


def read_csv(path: Path) -> dict[BatchSize, int]:
    """Read what `write_csv` wrote. Raises Refused."""
    table, names = Table(path, str(path), "--check", SMALL_FILE_BYTES), (*BatchSize._fields, "gas")
    gas = {}
    if start := next((start for start in table.head() if {*names} <= {*map(name_key, start.cells)}), None):
        table.begin(start)
        columns = [list(map(name_key, start.cells)).index(name) for name in names]
        for line, cells in table.rows():
            *size, used = (round(table.number(cells[index], line, index, least=0)) for index in columns)
            gas[BatchSize(*size)] = used
    if not gas or min(gas.values()) <= 0:
        detail = f"{path} is no table with whole numbers under tasks, users, validators and gas"
        raise Refused(detail, field="--check", fix="give the gas.csv of `edgora gas --sweep ... --out DIR`")
    return gas
