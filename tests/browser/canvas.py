"""What a plot's canvas shows: its pixels, and the texts and lines that were drawn on it. No pytest in here."""

from typing import Any

from playwright.sync_api import Locator, Page

__all__ = ["calls", "colour", "pixels", "record", "wait_for_series"]

_RECORD = """if (!window.isRecorded) for (const name of ["clearRect", "fillText", "stroke"]) {
  const original = CanvasRenderingContext2D.prototype[name];
  CanvasRenderingContext2D.prototype[name] = function (...args) {
    if (name === "clearRect") this.canvas.calls = [];
    const box = this.measureText("0");
    (this.canvas.calls ??= []).push({
      name, text: String(args[0]), colour: name === "stroke" ? this.strokeStyle : this.fillStyle,
      dash: this.getLineDash(), slanted: Math.abs(this.getTransform().a * this.getTransform().b) > 0.1,
      height: (box.fontBoundingBoxAscent + box.fontBoundingBoxDescent) * this.canvas.clientWidth / this.canvas.width,
    });
    return original.apply(this, args);
  };
}
window.isRecorded = true;"""

_COLOUR = """(name) => {
  const probe = document.body.appendChild(document.createElement("i"));
  probe.style.color = `var(--${name})`;
  const parts = getComputedStyle(probe).color.match(/\\d+/g);
  probe.remove();
  return "#" + parts.map((part) => Number(part).toString(16).padStart(2, "0")).join("");
}"""

_PIXELS = """([figure, colours]) => {
  const canvas = figure.querySelector(".plot-canvas canvas");
  if (!canvas) return null;
  const copy = new OffscreenCanvas(canvas.width, canvas.height).getContext("2d");
  copy.drawImage(canvas, 0, 0);
  const view = new DataView(copy.getImageData(0, 0, canvas.width, canvas.height).data.buffer);
  const wanted = colours.map((colour) => parseInt(`${colour.slice(1)}ff`, 16));
  const found = [];
  for (let at = 0; at < view.byteLength / 4; at++)
    if (wanted.includes(view.getUint32(4 * at))) found.push([at % canvas.width, Math.floor(at / canvas.width)]);
  return found.length ? found.join(" ") : null;
}"""


def record(page: Page) -> None:
    """Have canvases remember what is drawn on them. Call it before the plot is drawn."""
    page.evaluate(_RECORD)
    page.add_init_script(_RECORD)


def calls(figure: Locator, name: str) -> list[dict[str, Any]]:
    """The calls of `fillText` or `stroke` that made the plot's current drawing."""
    found = figure.evaluate("figure => figure.querySelector('.plot-canvas canvas').calls")
    return [call for call in found if call["name"] == name]


def colour(page: Page, name: str) -> str:
    """A colour of the current theme, as #rrggbb."""
    return str(page.evaluate(_COLOUR, name))


def pixels(figure: Locator, *styles: int) -> set[tuple[int, int]]:
    """Wait until the drawing has pixels in the colours of these styles, and return them. The legend does not count."""
    colours = [colour(figure.page, f"plot-{style}") for style in styles]
    found = figure.page.wait_for_function(_PIXELS, arg=[figure.element_handle(), colours])
    return {(int(x), int(y)) for x, y in (place.split(",") for place in found.json_value().split())}


def wait_for_series(figure: Locator) -> None:
    """Wait until some series is drawn in a colour of the current theme."""
    assert pixels(figure, *range(6))
