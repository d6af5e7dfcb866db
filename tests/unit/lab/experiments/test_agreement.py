"""The verdict of `edgora bench agreement`."""

from edgora.lab.experiments.agreement import Comparison, Means, compare


def row(policy: str, virtual: tuple[float, float, float], real: tuple[float, float, float]) -> Comparison:
    return Comparison(scenario="rush", policy=policy, virtual=Means(*virtual), real=Means(*real), undecided=0)


def test_each_limit_counts() -> None:
    real = (100, 1_000, 0.3)
    assert row("a", (114, 860, 0.34), real).agrees
    assert not any(row("a", far, real).agrees for far in [(116, 1_000, 0.3), (100, 840, 0.3), (100, 1_000, 0.24)])


def test_policies_that_change_places_are_named_even_within_the_limits() -> None:
    rows = [row("a", (101, 1, 0.0), (99, 1, 0.01)), row("b", (100, 1, 0.0), (100, 1, 0.0))]
    assert compare(rows).problems == ["rush: by utility, a and b change places"]
