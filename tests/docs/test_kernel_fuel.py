"""Users take a `fuel_limit` from the reference's table of kernels, so it must have the manifests' factors."""

import re
from pathlib import Path

import pytest

from edgora import kernels

PAGE = (Path(__file__).parents[2] / "docs/reference/limits.md").read_text().partition("## Kernels")[2]


@pytest.mark.parametrize("name", kernels.names())
def test_the_table_has_every_factor_of_a_kernels_fuel(name):
    row = next(line for line in PAGE.splitlines() if line.startswith("|") and f"`{name}`" in line)
    fuel = kernels.load(name).manifest.fuel
    shown = {int(number.replace(",", "")) for number in re.findall(r"\d[\d,]*", row.split("|")[-2])}
    assert {fuel.base, fuel.per_octet, *(term.factor for term in fuel.terms)} - {0} <= shown
