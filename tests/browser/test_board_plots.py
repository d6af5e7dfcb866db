"""The drawing of plots, with values that the tests choose."""

from typing import Any

import pytest
from playwright.sync_api import Locator, Page, expect

from browser import canvas
from support.platforms.board_platform import BoardPlatform

pytestmark = pytest.mark.browser
NOON_MS = 1_749_981_600_000  # 15 June 2025 in Vienna


@pytest.fixture(autouse=True)
def board(platform: BoardPlatform, page: Page) -> None:
    canvas.record(page)
    page.goto(f"{platform.url}/#/plots")
    expect(page.locator("#view")).to_contain_text("there is no view named plots")


def show(page: Page, kind: str, **spec: Any) -> Locator:
    """Replace the view by one plot, which scripts reach as `plot`."""
    page.evaluate(
        """async ([kind, spec]) => {
            const plots = await import(new URL('plot.js', document.querySelector('script[type=module]').src));
            window.plot = plots[kind]({ title: 'Title', xLabel: 'x', yLabel: 'y', ...spec });
            document.getElementById('view').replaceChildren(plot.element);
        }""",
        [kind, spec],
    )
    return page.locator("figure.plot")


def texts(figure: Locator) -> list[str]:
    return [call["text"] for call in canvas.calls(figure, "fillText")]


def test_lines_differ_in_dash_and_marker(page: Page) -> None:
    figure = show(page, "lines", series=[{"name": f"s{n}", "points": [[0, n], [1, n]]} for n in range(6)])
    colours = [canvas.colour(page, f"plot-{n}") for n in range(6)]
    strokes = canvas.calls(figure, "stroke")
    assert len({tuple(next(s["dash"] for s in strokes if s["colour"] == colour)) for colour in colours}) == 6
    markers = set()
    for style in range(6):
        found = canvas.pixels(show(page, "lines", series=[{"name": "s", "style": style, "points": [[0, 1]]}]), style)
        markers.add(frozenset(found))
    assert len(markers) == 6


def test_bars_stand_side_by_side_and_are_hatched(page: Page) -> None:
    series = [{"name": f"s{n}", "values": [value]} for n, value in enumerate((4, 2, 0))]
    figure = show(page, "bars", names=["a"], whole=True, series=series)
    plain, hatched = canvas.pixels(figure, 0), canvas.pixels(figure, 1)
    assert max(x for x, _ in plain) <= min(x for x, _ in hatched)
    assert len({y for _, y in plain}) == pytest.approx(2 * len({y for _, y in hatched}), abs=4)
    assert 0.15 < len(hatched) / len(plain) < 0.4, "a plain bar of half the height would have half the pixels"
    assert texts(figure) == ["x", "a", "y", "0", "1", "2", "3", "4"]


def test_ticks_of_a_narrow_range_are_exact(page: Page) -> None:
    figure = show(page, "lines", zero=False, series=[{"name": "s", "points": [[0, 99.98], [1, 100]]}])
    drawn = texts(figure)
    assert drawn[drawn.index("y") + 1 :] == ["99.95", "100", "100.05"]


def test_a_step_holds_its_value_along_the_viewers_clock(page: Page) -> None:
    series = [{"name": "s", "points": [[NOON_MS, 1], [NOON_MS + 600_000, 2]]}]
    figure = show(page, "lines", time=True, step=True, series=series)
    assert {"12:00", "12:10"} <= set(texts(figure))
    line = canvas.pixels(figure, 0)
    assert len({y for x, y in line if 200 < x < 900}) <= 2


def test_the_cursor_marks_only_values_that_exist(page: Page) -> None:
    series = [{"name": "a", "points": [[0, 1], [1, 2], [2, 3]]}, {"name": "b", "points": [[0, 2], [2, 1]]}]
    figure = show(page, "lines", series=series)
    rings = figure.locator(".u-cursor-pt:visible")
    expect(rings).to_have_count(0)
    figure.get_by_role("slider").press("Home")
    expect(rings).to_have_count(2)
    figure.get_by_role("slider").press("ArrowRight")
    page.evaluate("plot.update({})")
    expect(figure.locator(".plot-readout")).to_have_text("x 1: a 2")
    expect(rings).to_have_count(1)


@pytest.mark.usefixtures("first_visit")
def test_a_plot_follows_the_theme_and_the_width(page: Page) -> None:
    page.emulate_media(color_scheme="light")
    names = [f"a long name {n}" for n in range(4)]
    figure = show(page, "bars", names=names, series=[{"name": "s", "values": [1, 2, 3, 4]}])
    inks = []
    for switch in (lambda: None, lambda: page.emulate_media(color_scheme="dark"), page.locator("#theme").click):
        switch()
        canvas.wait_for_series(figure)
        inks.append(canvas.colour(page, "ink"))  # the audit measures the contrast of this colour
        assert {call["colour"] for call in canvas.calls(figure, "fillText")} == {inks[-1]}
    assert inks[0] == inks[2] != inks[1]
    assert not any(call["slanted"] for call in canvas.calls(figure, "fillText"))
    page.set_viewport_size({"width": 360, "height": 740})
    page.wait_for_function("() => document.querySelector('.plot-canvas canvas').width < 360")
    assert [call["text"] for call in canvas.calls(figure, "fillText") if call["slanted"]] == names


def test_a_plot_without_values_says_so(page: Page) -> None:
    figure = show(page, "lines", series=[], empty="no round yet")
    slider = figure.get_by_role("slider")
    slider.hover()
    slider.press("Home")
    expect(slider).to_have_text("Asking the node.")
    page.evaluate("plot.update({ series: [] })")
    expect(slider).to_have_text("no round yet")
    page.evaluate("plot.update({ series: [{ name: 's', points: [[1, 1]] }] })")
    canvas.wait_for_series(figure)
    expect(slider).to_have_text("")
    page.evaluate("plot.update({ series: [] })")
    expect(slider).to_have_text("no round yet")
    expect(slider).to_have_attribute("aria-valuetext", "no round yet")


def test_a_plot_that_left_the_page_is_freed(page: Page) -> None:
    show(page, "lines", series=[{"name": "s", "points": [[1, 1]]}])
    page.evaluate("""async () => {
        const drawing = () => new WeakRef(plot.element.querySelector('canvas'));
        window.references = [new WeakRef(plot), drawing()];
        plot.update({});
        references.push(drawing());
        plot.element.remove();
        plot.update({});  // an answer that arrives after the view was left
        delete window.plot;
        for (let frame = 0; frame < 2; frame++) await new Promise(requestAnimationFrame);
    }""")
    page.request_gc()
    assert page.evaluate("references.map((reference) => !reference.deref())") == [True] * 3
