// PBFT's phases of one block, drawn as in Castro and Liskov's paper: a line for each validator, and time to the right.
//
// A node knows only when it sent its own messages and when the others' arrived. So each message stands on its sender's
// line at that time, with arrows to all other lines, and only the arrows that end at the recording node are solid.

import { formatInteger, h, svg, table } from "../dom.js";
import { nodeLink } from "../links.js";

const PHASES = new Map([
  ["VIEW_CHANGE", "view change"], ["NEW_VIEW", "new view"], ["PRE_PREPARE", "pre-prepare"], ["PREPARE", "prepare"], ["COMMIT", "commit"], ["EXECUTE", "execute"],
]);
const [LEFT, TOP, ROW, STEP] = [120, 44, 52, 76];
const MAX_DRAWN_FANS = 7; // with more validators, the arrows that nobody has recorded would hide the others

// `record` is a rest.BlockPhases, or null if the node does not tell one.
export function drawPhases(record, height) {
  if (!record?.marks.length) {
    return h("p", { class: "muted" }, "This node has no record of the messages. It keeps them in memory, for the newest 1,024 blocks in which it took part.");
  }
  const { server, marks } = record;
  const since = ({ at_ms }) => `${formatInteger(at_ms - marks[0].at_ms)} ms`;
  const newView = marks.findLast(({ phase }) => phase === "NEW_VIEW");
  return h("figure", { class: "phases" },
    h("div", { class: "phases-frame", tabindex: "0", role: "img", "aria-label": "PBFT's messages for this block; the table below has the same" }, picture(record, since)),
    h("figcaption", { class: "muted" },
      newView ? `A view change came first: the validators asked for another primary, and view ${newView.view} began. ` : null,
      "This is the record of ", nodeLink(server), ", by its clock: when it sent a message, or got one (solid arrows). It cannot see when the dotted ones arrived. ",
      "The messages stand in the order of their times, not to scale. The primary's pre-prepare is also its prepare."),
    h("details", {}, h("summary", {}, "messages as a table"),
      table("PBFT's messages", [{ text: "After", class: "num" }, "Step", "By", { text: "View", class: "num" }], marks.map((mark) => [
        since(mark), `${PHASES.get(mark.phase)}${mark.height === height ? "" : ` of block ${mark.height}, which counts for this one too`}`, nodeLink(mark.server), mark.view ?? "",
      ]))));
}

function picture({ server, validators, marks }, since) {
  const nodes = [...new Set([...validators, ...marks.map((mark) => mark.server), server])];
  const primary = marks.findLast(({ phase }) => phase === "PRE_PREPARE")?.server;
  const yOf = (node) => TOP + ROW * nodes.indexOf(node);
  const [width, bottom] = [LEFT + STEP * marks.length + 10, TOP + ROW * (nodes.length - 1)];
  const lines = nodes.map((node) => svg("g", { class: "phase-node", "data-node": node },
    svg("text", { x: 0, y: yOf(node) + 4 }, `node ${node}${node === primary ? ", primary" : ""}`), svg("line", { x1: LEFT - 8, x2: width, y1: yOf(node), y2: yOf(node) })));
  const messages = marks.map((mark, index) => {
    const [x, y] = [LEFT + STEP * index + 8, yOf(mark.server)];
    const isDrawn = (node) => node !== mark.server && (node === server || mark.server === server || nodes.length <= MAX_DRAWN_FANS);
    return svg("g", { class: "phase", "data-phase": mark.phase, "data-node": mark.server },
      svg("rect", { x: x - 8, y: TOP - 18, width: STEP, height: bottom - TOP + 36 }),
      marks[index - 1]?.phase === mark.phase ? null : svg("text", { x: x - 6, y: TOP - 26 }, PHASES.get(mark.phase)),
      mark.phase === "EXECUTE" ? null : nodes.filter(isDrawn).map((node) => arrow(x, y, x + STEP - 16, yOf(node), node === server)),
      svg("circle", { cx: x, cy: y, r: 5 }), svg("text", { x: x - 6, y: bottom + 36 }, since(mark)));
  });
  return svg("svg", { viewBox: `0 0 ${width} ${bottom + 44}`, width, height: bottom + 44, "aria-hidden": "true" }, lines, messages);
}

function arrow(x1, y1, x2, y2, isRecorded) {
  const degrees = (180 * Math.atan2(y2 - y1, x2 - x1)) / Math.PI;
  return svg("g", { class: isRecorded ? "arrow" : "arrow unseen" }, svg("line", { x1, y1, x2, y2 }),
    svg("path", { d: "M0 0l-9 -3.5v7z", transform: `translate(${x2} ${y2}) rotate(${degrees.toFixed(1)})` }));
}
