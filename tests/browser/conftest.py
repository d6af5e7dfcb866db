"""The board in a real Chromium, against the embedded platform with a seeded scenario.

    platform   a running platform with its board, four nodes and a small fleet whose tasks have ended; one for all
               files. Look, do not disturb.
    own_platform   another one, to be disturbed: nodes may be stopped, paused and cut off. Each test finds them well.
    selling_platform   one whose servers sell their processors, and have installed three small models that know colours.
    own_site   the origin and folder of a developer's own pages, which selling_platform admits.
    page       a page of 1280 x 800. It fails its test on any console error, uncaught exception, breach of the
               Content-Security-Policy or request to another host than the board. Loading the board costs more than most
               tests, so an earlier test may have loaded it. It then shows no view.
    first_visit   makes `page` a new one that no later test gets: for tests that watch it load, add scripts, or store things.
    shot       `shot("name")` keeps run/browser/name.png, with TEST_SIZE=full

Everything is awaited by an event or by playwright's own waiting; nothing sleeps. Playwright is the blocking one, so
the tests here are plain functions.
"""

import json
import re
import sys
import threading
from collections.abc import Callable, Iterator
from functools import partial
from http.server import SimpleHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

import pytest
from playwright.sync_api import Browser, BrowserContext, Page, expect, sync_playwright

from browser import chromium
from support.platforms.board_platform import SHOTS, BoardPlatform, wait_for_classes
from support.plugins.sizes import sized
from support.samples import small_models

ENDLESS_MS = 120_000
"""Ends a wait that would be endless; nothing is judged by how long it takes."""
expect.set_options(timeout=ENDLESS_MS)
_DESKTOP = {"width": 1280, "height": 800}
_PLATFORMS = ("platform", "own_platform", "selling_platform")


def _platform_of(test: pytest.Function | pytest.FixtureRequest) -> str:
    return next((name for name in reversed(_PLATFORMS) if name in test.fixturenames), "platform")


def _shares_page(test: pytest.Function) -> bool:
    """Only on the platform that nobody disturbs: a page remembers nodes that were gone."""
    is_undisturbed = _platform_of(test) == "platform" and not hasattr(test.module, "platform")
    return is_undisturbed and "first_visit" not in test.fixturenames


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    """An idle platform takes a twelfth of a core. So files that start their own come first, then each shared one's tests."""

    def turn(item: pytest.Item) -> tuple[int, bool]:
        if not isinstance(item, pytest.Function) or item.path.parent != Path(__file__).parent:
            return 0, False
        name = _platform_of(item)
        return (0, False) if hasattr(item.module, name) else (1 + _PLATFORMS.index(name), not _shares_page(item))

    items.sort(key=turn)


@pytest.fixture(scope="session")
def _running() -> Iterator[dict[str, BoardPlatform]]:
    running: dict[str, BoardPlatform] = {}
    yield running
    for one in running.values():
        one.__exit__()


def _shared(request: pytest.FixtureRequest, make: Callable[[], BoardPlatform]) -> BoardPlatform:
    """The fixture's platform, which runs until another one has its turn: all would compute in this one interpreter."""
    running = request.getfixturevalue("_running")
    if request.fixturename not in running:
        for name in running.keys() - set(request.fixturenames):
            running.pop(name).__exit__()
        running[request.fixturename] = make().__enter__()
    return running[request.fixturename]


@pytest.fixture
def platform(request: pytest.FixtureRequest) -> BoardPlatform:
    if sys.platform != "linux":
        pytest.skip("only Linux has 127.0.0.2")
    running = _shared(request, partial(BoardPlatform, "work.pace_ms=500", phones="127.0.0.2"))
    if running.fleet is None:
        running.play()
    return running


@pytest.fixture
def own_platform(request: pytest.FixtureRequest) -> BoardPlatform:
    return _shared(request, partial(BoardPlatform, "faults.allowed=true", "fleet.tasks=2", "plan.cancelled=0"))


@pytest.fixture(scope="session")
def own_site(tmp_path_factory: pytest.TempPathFactory) -> Iterator[tuple[str, Path]]:
    folder = tmp_path_factory.mktemp("site")
    with ThreadingHTTPServer(("127.0.0.1", 0), partial(SimpleHTTPRequestHandler, directory=folder)) as server:
        threading.Thread(target=server.serve_forever, daemon=True).start()
        yield f"http://127.0.0.1:{server.server_port}", folder
        server.shutdown()


@pytest.fixture
def selling_platform(
    request: pytest.FixtureRequest, tmp_path_factory: pytest.TempPathFactory, own_site: tuple[str, Path]
) -> BoardPlatform:
    tasks = "classify", "detect", "embed"

    def make() -> BoardPlatform:
        models = [str(small_models.ready(task, tmp_path_factory.mktemp(task))) for task in tasks]
        return BoardPlatform(f"models={json.dumps(models)}", paced=False)

    with pytest.MonkeyPatch.context() as patch:
        patch.setenv("EDGORA_CORS_ORIGINS", own_site[0])
        running = _shared(request, make)
    wait_for_classes(running.urls, len(tasks))
    return running


@pytest.fixture(scope="session")
def browser() -> Iterator[Browser]:
    if chromium.found() is None:
        pytest.fail("no chromium found: apt-get install chromium-headless-shell", pytrace=False)
    with sync_playwright() as play:
        running = chromium.launch(play.chromium)
        yield running
        running.close()


class Watched:
    """What a page complained of. `expect` names what a test provokes on purpose."""

    def __init__(self, page: Page, allowed: Callable[[str], bool]) -> None:
        self.said: list[str] = []
        self._expected: list[re.Pattern[str]] = []
        self._allowed = allowed
        self._page = page
        self._listeners = {
            "console": lambda m: (
                m.type in {"error", "warning"} and self._note(f"console {m.type}: {m.text} ({_at(m)})")
            ),
            "pageerror": lambda e: self._note(f"uncaught: {e}"),
            "request": lambda r: self._request(r.url),
        }
        for event, listener in self._listeners.items():
            page.on(event, listener)

    def end(self) -> None:
        """A page that was provoked is closed, or its last complaint could reach the next test."""
        for event, listener in self._listeners.items():
            self._page.remove_listener(event, listener)
        if self._expected:
            _drop_routes(self._page)
            self._page.close()

    def _note(self, words: str) -> None:
        self.said.append(words)

    def _request(self, url: str) -> None:
        if urlsplit(url).scheme not in {"data", "blob"} and not self._allowed(url):
            self._note(f"request to a foreign host: {url}")

    def expect(self, pattern: str) -> None:
        self._expected.append(re.compile(pattern))

    @property
    def complaints(self) -> list[str]:
        return [words for words in self.said if not any(p.search(words) for p in self._expected)]


def _at(message: Any) -> str:
    place: dict[str, Any] = message.location
    return f"{place.get('url', '')}:{place.get('lineNumber', 0)}"


@pytest.fixture
def first_visit() -> None:
    """`context` looks for this name."""


@pytest.fixture(scope="session")
def _kept() -> list[BrowserContext]:
    """The context whose page the next test may take over, if there is one."""
    return []


@pytest.fixture
def context(browser: Browser, request: pytest.FixtureRequest) -> Iterator[BrowserContext]:
    kept, failures = request.getfixturevalue("_kept"), request.session.testsfailed
    if kept and not _shares_page(request.node):
        kept.pop().close()
    settings = {"viewport": _DESKTOP, "timezone_id": "Europe/Vienna", "locale": "en-GB", "reduced_motion": "reduce"}
    made = kept.pop() if kept else browser.new_context(**settings)
    made.set_default_timeout(ENDLESS_MS)
    yield made
    if _shares_page(request.node) and made.pages and request.session.testsfailed == failures:
        _leave_view(made.pages[0])
        kept.append(made)
    else:
        for each in made.pages:
            _drop_routes(each)
        made.close()


def _drop_routes(page: Page) -> None:
    """A handler that still runs when its page closes would raise in the next test."""
    if not page.is_closed():
        page.unroute_all(behavior="ignoreErrors")
    page.context.unroute_all(behavior="ignoreErrors")


def _leave_view(page: Page) -> None:
    page.evaluate("location.hash = '#/none'")
    expect(page.locator("#view")).to_have_attribute("data-view", "none")
    page.mouse.move(0, 0)
    page.unroute_all(behavior="wait")
    page.set_viewport_size(_DESKTOP)


@pytest.fixture
def page(context: BrowserContext, request: pytest.FixtureRequest) -> Page:
    """Without a graphics card an animation keeps a core busy, so in CI only the city's own tests see any."""
    made = context.pages[0] if context.pages else context.new_page()
    motion = "no-preference" if sized(request.path.name == "test_board_city.py", True) else "reduce"
    made.emulate_media(color_scheme="light", reduced_motion=motion)
    return made


@pytest.fixture(autouse=True)
def watched(page: Page, request: pytest.FixtureRequest) -> Iterator[Watched]:
    """Fails the test at its end for whatever the page complained of and the test did not expect."""
    running: BoardPlatform = request.getfixturevalue(_platform_of(request))
    if _platform_of(request) == "own_platform":
        running.restore()
    watching = Watched(page, lambda url: urlsplit(url).netloc == urlsplit(running.url).netloc)
    yield watching
    watching.end()
    assert watching.complaints == []


@pytest.fixture
def shot(page: Page) -> Callable[..., Path]:
    """Keep a picture of the page as it is now."""

    def keep(name: str, *, full_page: bool = False) -> Path:
        SHOTS.mkdir(parents=True, exist_ok=True)
        path = SHOTS / f"{name}.png"
        if sized(False, True):  # nobody looks at those of CI
            page.screenshot(path=path, full_page=full_page)
        return path

    return keep
