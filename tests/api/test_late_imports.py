"""A library that imports numpy or ssl only when it is called runs natively, but never on a server's word alone."""

import sys

import pytest

from api.test_environments import edge, platform, science, told  # noqa: F401 - fixtures
from edgora.wire.market import events
from support.runtimes.science import MARKS

# ruff: noqa: F811 - the fixtures

pytestmark = MARKS
LIBRARY = """
def total(count):
    if count:
        import numpy
        return numpy.arange(count).sum()
    return 0

def is_secure():
    import ssl
    return hasattr(ssl, "SSLContext")

def claim(name):
    raise ModuleNotFoundError(f"No module named {name!r}")
"""


@pytest.fixture
def lazy(tmp_path, monkeypatch):
    (folder := tmp_path / "site-packages").mkdir()
    (folder / "lazy.py").write_text(LIBRARY)
    monkeypatch.syspath_prepend(folder)
    yield __import__("lazy")
    del sys.modules["lazy"]


def native_tasks(platform):
    return sum(opened.offer.runtime != "python" for opened in told(platform, events.TaskOpened))


def test_it_works_on_default_settings_with_the_usual_notice(platform, edge, lazy, caplog):
    assert (edge.call(lazy.total, 0), native_tasks(platform)) == (0, 0)
    assert (edge.call(lazy.total, 4), edge.call(lazy.is_secure)) == (6, True)
    assert "rests on its server's word" in caplog.text
    counts = [0, 0, *range(30)]
    assert list(edge.map(lazy.total, counts)) == list(map(lazy.total, counts))
    with edge.executor() as pool:
        assert pool.submit(lazy.total, 5).result() == 10


def test_it_stays_in_the_sandbox_if_the_user_says_so_or_the_code_has_no_such_import(platform, edge, lazy):
    for client, function, argument in (edge.limited(runtime="sandbox"), lazy.total, 4), (edge, lazy.claim, "scipy"):
        with pytest.raises(ModuleNotFoundError):
            client.call(function, argument)
        with pytest.raises(ModuleNotFoundError):
            list(client.map(function, [argument]))
    assert not native_tasks(platform)


def test_it_is_repeated_once(platform, edge, lazy):
    with pytest.raises(ModuleNotFoundError):
        edge.call(lazy.claim, "numpy")
    with pytest.raises(ModuleNotFoundError):
        list(edge.map(lazy.claim, ["numpy"]))
    assert native_tasks(platform) == 2


def test_both_tasks_together_keep_to_max_cost(platform, edge, lazy, monkeypatch):
    run, results = type(edge).run, []
    monkeypatch.setattr(type(edge), "run", lambda *given: results.append(run(*given)) or results[-1])
    edge.call(lazy.total, 4)
    first, second = results
    limit = first.cost + second.ticket.offer.max_cost // 2
    assert edge.call(lazy.total, 5, max_cost=limit) == 10
    assert results[2].cost + results[3].ticket.offer.max_cost <= limit


def test_a_channel_names_the_fix(edge, lazy):
    with edge.channel(lazy.total) as near, pytest.raises(ModuleNotFoundError, match='runtime="native"'):
        near(4)
