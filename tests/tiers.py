"""Every test has the marker of exactly one tier: its own, its module's, or else that of its folder."""

from pathlib import Path

import pytest

TIERS = ("unit", "virtual", "realtime")
_OF_FOLDER = {
    "api": "virtual",
    "virtual": "virtual",
    **dict.fromkeys(("integration", "e2e", "browser", "helm"), "realtime"),
}
_TESTS = Path(__file__).parent


def pytest_itemcollected(item: pytest.Item) -> None:
    if item.get_closest_marker("ray"):
        item.add_marker("realtime")
    named = {mark.name for mark in item.iter_markers() if mark.name in TIERS}
    if len(named) > 1:
        raise pytest.UsageError(f"{item.nodeid} is in several tiers: {', '.join(sorted(named))}")
    if not named:
        folder = next((parent.name for parent in item.path.parents if parent.parent == _TESTS), "")
        item.add_marker(_OF_FOLDER.get(folder, "unit"))


def pytest_report_collectionfinish(config: pytest.Config, items: list[pytest.Item]) -> list[str]:
    """For `make left-out`."""
    if not config.option.collectonly:
        return []
    return [f"{item.nodeid} needs {mark.args[0]}" for item in items for mark in item.iter_markers("needs")]
