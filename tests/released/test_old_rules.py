"""Only the state machine knows the rules before the working version, because a stored ledger must replay."""

import ast
import re
from dataclasses import fields
from pathlib import Path

import pytest

from edgora.wire.versions import WORKING_VERSION, RuleSet, rules_of

ROOT = Path(__file__).parents[2]
STATE_MACHINE = tuple(ROOT / "services/edgora" / package for package in ("market", "ledger", "wire"))
FLAGS = {"last_kind", "has_kind"} | {
    flag.name for flag in fields(RuleSet) if getattr(rules_of(WORKING_VERSION), flag.name) is True
}
RULES = re.compile(r"(^|[._])rules$|(^|\.)rules_of\(")


def flags_read_by(source):
    nodes = list(ast.walk(ast.parse(source)))
    given_rules = {
        ast.unparse(node.targets[0])
        for node in nodes
        if isinstance(node, ast.Assign) and RULES.search(ast.unparse(node.value))
    } | {node.arg for node in nodes if isinstance(node, ast.arg) and "RuleSet" in ast.unparse(node)}
    reads = ((node.attr, node.value) for node in nodes if isinstance(node, ast.Attribute) and node.attr in FLAGS)
    return [flag for flag, owner in reads if RULES.search(ast.unparse(owner)) or ast.unparse(owner) in given_rules]


@pytest.mark.parametrize(
    ("source", "flags"),
    [
        ("member.market.rules.grace", ["grace"]),
        ("versions.rules_of(version).permits", ["permits"]),
        ("now = market.rules\nnow.has_kind(3)", ["has_kind"]),
        ("def f(these: RuleSet): these.channels", ["channels"]),
        ("settings.channels, info.rules.version", []),
    ],
)
def test_a_read_of_a_flag_is_found(source, flags):
    assert flags_read_by(source) == flags


@pytest.mark.slow
def test_no_other_package_reads_a_flag_that_always_holds():
    files = [file for file in ROOT.glob("*/edgora/**/*.py") if not any(map(file.is_relative_to, STATE_MACHINE))]
    assert len(files) > 500
    sources = {str(file.relative_to(ROOT)): file.read_text("utf-8") for file in files}
    found = {name: flags_read_by(source) for name, source in sources.items() if "rule" in source.lower()}
    assert {name: flags for name, flags in found.items() if flags} == {}
