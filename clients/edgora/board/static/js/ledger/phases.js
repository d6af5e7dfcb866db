// PBFT's phases of one block, drawn as in Castro and Liskov's paper: a line for each validator, and a column for each phase.
//
// A node knows only when it sent its own messages and when the others' arrived. So each message stands on its sender's
// line with that time, with arrows to all other lines, and only the arrows that end at the recording node are solid.

import { formatInteger, h, svg, table } from "../dom.js";
import { nodeLink } from "../links.js";

const PHASES = new Map([
  ["VIEW_CHANGE", "view change"], ["NEW_VIEW", "new view"], ["PRE_PREPARE", "pre-prepare"], ["PREPARE", "prepare"], ["COMMIT", "commit"], ["EXECUTE", "execute"],
]);
const [LEFT, TOP, ROW, PAGE_MARGINS] = [52, 50, 50, 44];
const [NARROWEST, WIDEST, EXECUTE_WIDTH] = [78, 240, 60]; // of a column
const MAX_DRAWN_FANS = 7; // with more validators, the arrows that nobody has recorded would hide the others

export const fetchPhases = (platform, height, signal) => platform.get(`/v1/blocks/${height}/phases`, { signal }).catch((error) => {
  if (error.status !== 404) throw error; // this node does not have the block
  return null;
});

// `record` is a rest.BlockPhases, or null if the node does not tell one.
export function drawPhases(record, height) {
  if (!record?.marks.length) {
    return h("p", { class: "muted" }, "This node has no record of the messages. It keeps them in memory, for the newest 1,024 blocks in which it took part, and longer for those with a task or a view change.");
  }
  const { server, marks } = record;
  const since = ({ at_ms }) => `${formatInteger(at_ms - marks[0].at_ms)} ms`;
  const newView = marks.findLast(({ phase }) => phase === "NEW_VIEW");
  return h("figure", { class: "phases" },
    h("div", { class: "phases-frame", tabindex: "0", role: "img", "aria-label": "PBFT's messages for this block; the table below has the same" }, picture(record, since)),
    h("figcaption", { class: "muted" },
      newView ? `A view change came first: the validators asked for another primary, and view ${newView.view} began. ` : null,
      "This is the record of ", nodeLink(server), ", by its clock: when it sent a message, or got one (solid arrows). It cannot see when the dotted ones arrived. ",
      "Times count from the first message, and phases overlap. The primary's pre-prepare is also its prepare."),
    h("details", {}, h("summary", {}, "messages as a table"),
      table("PBFT's messages", [{ text: "After", class: "num" }, "Step", "By", { text: "View", class: "num" }], marks.map((mark) => [
        since(mark), `${PHASES.get(mark.phase)}${mark.height === height ? "" : ` of block ${mark.height}, which counts for this one too`}`, nodeLink(mark.server), mark.view ?? "",
      ]))));
}

// Return [phase, marks] for each phase that occurred. Of one that was repeated in a later view, that is the last try.
function columnsOf(marks) {
  return [...PHASES.keys()].flatMap((phase) => {
    const all = marks.filter((mark) => mark.phase === phase);
    return all.length ? [[phase, all.filter(({ view }) => view === all.at(-1).view)]] : [];
  });
}

function picture({ server, validators, marks }, since) {
  const nodes = [...new Set([...validators, ...marks.map((mark) => mark.server), server])];
  const primary = marks.findLast(({ phase }) => phase === "PRE_PREPARE")?.server;
  const yOf = (node) => TOP + ROW * nodes.indexOf(node);
  const columns = columnsOf(marks);
  const withArrows = columns.filter(([phase]) => phase !== "EXECUTE").length;
  const room = document.documentElement.clientWidth - PAGE_MARGINS - LEFT - EXECUTE_WIDTH;
  const step = Math.max(NARROWEST, Math.min(WIDEST, Math.floor(room / withArrows)));
  const [width, height] = [LEFT + step * withArrows + EXECUTE_WIDTH, TOP + ROW * (nodes.length - 1) + 24];
  const lines = nodes.map((node) => svg("g", { class: "phase-node", "data-node": node },
    svg("text", { x: 0, y: yOf(node) + 4 }, `node ${node}`), node === primary ? svg("text", { x: 0, y: yOf(node) + 18 }, "primary") : null,
    svg("line", { x1: LEFT, x2: width, y1: yOf(node), y2: yOf(node) })));
  const drawn = columns.map(([phase, sent], index) => {
    const left = LEFT + step * index;
    const message = ({ server: sender }) => {
      const isDrawn = (node) => phase !== "EXECUTE" && node !== sender && (node === server || sender === server || nodes.length <= MAX_DRAWN_FANS);
      return svg("g", { "data-node": sender }, nodes.filter(isDrawn).map((node) => arrow(left + 8, yOf(sender), left + step - 4, yOf(node), node === server)),
        svg("circle", { cx: left + 8, cy: yOf(sender), r: 5 }));
    };
    return svg("g", { class: "phase", "data-phase": phase },
      svg("rect", { x: left, y: 22, width: Math.min(step - 2, width - left), height: height - 22 }), svg("text", { x: left + 2, y: 15 }, PHASES.get(phase)),
      sent.map(message), sent.map((mark) => svg("text", { class: "time", x: left + 3, y: yOf(mark.server) - 10 }, since(mark))));
  });
  return svg("svg", { viewBox: `0 0 ${width} ${height}`, width, height, "aria-hidden": "true" }, lines, drawn);
}

function arrow(x1, y1, x2, y2, isRecorded) {
  const degrees = (180 * Math.atan2(y2 - y1, x2 - x1)) / Math.PI;
  return svg("g", { class: isRecorded ? "arrow" : "arrow unseen" }, svg("line", { x1, y1, x2, y2 }),
    svg("path", { d: "M0 0l-9 -3.5v7z", transform: `translate(${x2} ${y2}) rotate(${degrees.toFixed(1)})` }));
}
