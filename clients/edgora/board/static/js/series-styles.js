// How the series of a plot differ: in colour, and also in dash and marker or in hatching.

import { h } from "./dom.js";

const MARKER_SPACE = 24; // px of the plot's width for each marker of a line
const STYLES = [
  { dash: [], shape: "M-4 0a4 4 0 1 0 8 0a4 4 0 1 0 -8 0" },
  { dash: [7, 4], shape: "M-3.5 -3.5h7v7h-7z", hatchAngle: 45 },
  { dash: [2, 3], shape: "M0 -4.5L4.5 3.5H-4.5z", hatchAngle: -45 },
  { dash: [10, 3, 2, 3], shape: "M0 -5L5 0L0 5L-5 0z", hatchAngle: 90 },
  { dash: [5, 2], shape: "M-4 -4L4 4M-4 4L4 -4", hatchAngle: 0 },
  { dash: [1, 5], shape: "M-5 0H5M0 -5V5", hatchAngle: 20 },
];

// Return the theme's colours. A canvas understands neither var() nor light-dark(), so `element` resolves them.
export function readColours(element) {
  const resolve = (name) => {
    element.style.fill = `var(--${name})`;
    return getComputedStyle(element).fill;
  };
  return { ink: getComputedStyle(element).color, grid: resolve("line"), paper: resolve("paper"), series: STYLES.map((_, index) => resolve(`plot-${index}`)) };
}

// Return the style with this number. Lengths are in device pixels, as on uPlot's canvas.
export function seriesStyle(number, colours) {
  const { dash, shape, hatchAngle } = STYLES[number % STYLES.length];
  const colour = colours.series[number % STYLES.length];
  const fill = hatchAngle === undefined ? colour : hatching(colour, colours.paper, hatchAngle);
  return { colour, fill, dash: dash.map((length) => length * devicePixelRatio), shape: new Path2D(shape) };
}

function hatching(colour, paper, angle) {
  const tile = h("canvas", { width: 12, height: 12 }).getContext("2d");
  Object.assign(tile, { fillStyle: colour }).fillRect(0, 0, 12, 12);
  Object.assign(tile, { fillStyle: paper, globalAlpha: 0.55 }).fillRect(0, 0, 4, 12);
  const pattern = tile.createPattern(tile.canvas, "repeat");
  pattern.setTransform(new DOMMatrix().rotate(angle).scale(devicePixelRatio / 2));
  return pattern;
}

function shapesAt(shape, positions) {
  const path = new Path2D();
  for (const [x, y] of positions) path.addPath(shape, new DOMMatrix().translate(x, y).scale(devicePixelRatio));
  return path;
}

// Return the markers of a line as paths for uPlot. Of points with the same x, the last one counts.
// Thinning starts at the end, so that the last point always has a marker.
export function markers(plot, points, shape) {
  const stride = Math.ceil((points.length * MARKER_SPACE) / plot.width);
  const markedPoints = [...new Map(points)].reverse().filter((_, index) => index % stride === 0);
  const path = shapesAt(shape, markedPoints.map(([x, y]) => [plot.valToPos(x, "x", true), plot.valToPos(y, "y", true)]));
  return { stroke: path, fill: path };
}

// Return a small canvas with a bar, or with a piece of line and its marker.
export function legendSample({ colour, fill, dash, shape }, isBar) {
  const [width, height] = [34 * devicePixelRatio, 12 * devicePixelRatio];
  const context = h("canvas", { width, height, "aria-hidden": "true" }).getContext("2d");
  const path = isBar ? new Path2D(`M0 0H${width}V${height}H0z`) : shapesAt(shape, [[width / 2, height / 2]]);
  Object.assign(context, { strokeStyle: colour, fillStyle: isBar ? fill : colour, lineWidth: 2 * devicePixelRatio });
  context.fill(path);
  context.stroke(path);
  context.setLineDash(dash);
  if (!isBar) context.stroke(new Path2D(`M0 ${height / 2}H${width}`));
  return context.canvas;
}
