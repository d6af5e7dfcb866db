// The city's SVG picture of servers, UEs, links and tasks. `draw` updates it for a given time.
//
// Elements persist between frames and are changed only where they differ. A moving task follows its computed position.
// A resting task whose position changes, because a neighbour left, glides to the new one. With reduced motion nothing
// glides. Assistive technology sees a single image, and the table below the picture is its text equivalent. Servers,
// UEs and tasks can be clicked. A token is the small shape that stands for a task. A task's track is its history, its
// pose is its state at one instant (model.js), and its spot is where it belongs then (layout.js).

import { formatFinePrice, formatSpeed, h, setChildren, setText, shortHex, svg } from "../dom.js";
import { deviceName } from "../links.js";
import { fineAsk } from "../market/terms.js";
import { solverName } from "../papers/texts.js";
import { coverageOf } from "./coverage.js";
import { MAX_NAMED_UES, NARROW_WIDTH } from "./layout.js";
import { PHASE_BY_NAME, tokenClasses } from "./phases.js";

const GLIDE_MS = 110; // time constant of gliding
const MAX_GLIDE_FRAME_MS = 400; // after a longer pause between frames, tasks jump to their places
const RING_LENGTH = 56.5; // circumference of a running task's progress ring
const SNAP_DISTANCE = 0.4; // a gliding task snaps to its target within this distance, in points

export class Scene {
  #tokens = new Map(); // task id -> {element, x, y, phase, ...}
  #links = new Map();
  #servers = new Map();
  #ues = new Map();
  #overflowLabels = [];
  #frame = 0;
  #networkKey = ""; // this and the next key describe what was last drawn
  #scaleKey = "";

  constructor(layout, { onPick, prefersReducedMotion }) {
    this.layout = layout;
    this.onPick = onPick;
    this.prefersReducedMotion = prefersReducedMotion; // returns true if the viewer prefers reduced motion
    this.layers = {
      base: svg("g", { class: "city-base" }), links: svg("g", { class: "city-links" }), ues: svg("g", { class: "city-ues" }),
      servers: svg("g", { class: "city-servers" }), tokens: svg("g", { class: "city-tokens" }), overflow: svg("g", { class: "city-more" }),
    };
    this.caption = h("p", { class: "city-round" }, "\u00a0");
    this.scale = svg("g", { class: "city-scale" });
    this.picture = svg("svg", { class: "city-picture", role: "img", "aria-label": "Map of servers, devices and tasks; the table of tasks below tells the same" },
      svg("defs", {}, svg("marker", { id: "city-arrow", viewBox: "0 0 10 10", refX: 9, refY: 5, markerWidth: 6, markerHeight: 6, orient: "auto-start-reverse" },
        svg("path", { d: "M0 0 10 5 0 10z", class: "city-arrow" }))),
      ...Object.values(this.layers), this.scale);
    this.element = h("div", { class: "city-frame" }, this.caption, this.picture);
    this.picture.addEventListener("click", (event) => {
      const picked = event.target.closest("[data-pick]");
      if (picked) this.onPick(picked.dataset.pick, picked.dataset.id);
    });
  }

  resize() {
    const width = Math.max(300, this.element.clientWidth);
    const height = Math.round(Math.min(640, Math.max(width < NARROW_WIDTH ? 480 : 380, width * 0.46)));
    this.picture.setAttribute("viewBox", `0 0 ${width} ${height}`);
    this.picture.setAttribute("height", height);
    this.layout.resize(width, height);
    this.#tokens.forEach((token) => { token.placed = false; });
    this.#drawScale();
  }

  // Draw the servers and UEs. `records` maps a server's id to its REST record (`live`, `advert`) plus `reachable`.
  drawMap(records) {
    const { servers, ues } = this.layout;
    syncElements(this.#servers, servers, this.layers.servers, (id) => this.#newServer(id));
    syncElements(this.#ues, ues, this.layers.ues, (ue) => this.#newUe(ue));
    for (const [id, point] of servers) {
      const marker = this.#servers.get(id);
      const record = records.get(id);
      move(marker.element, point);
      marker.slots = record?.advert?.slots ?? 0;
      setAttr(marker.element, "data-state", serverState(record));
      setText(marker.title, record?.advert
        ? `server ${id}: ${record.advert.slots} slots, ${formatSpeed(record.advert.speed)}, asks ${formatFinePrice(fineAsk(record.advert))} gwei/Mfuel; pick to filter by it`
        : `server ${id}: no advert; pick to filter by it`);
    }
    for (const [ue, point] of ues) move(this.#ues.get(ue).element, point);
    setAttr(this.layers.ues, "data-crowd", ues.size > MAX_NAMED_UES);
    this.#drawNetwork();
    this.#drawScale();
  }

  // Draw the picture at time `t`. `frameMs` is the time since the last frame and sets how far tasks glide. Return true
  // if a task is moving or gliding. Progress rings do not count: they need no high frame rate.
  draw({ tasks, t, round, frameMs, hasHistory }) {
    const { spots, overflow, links } = this.layout.placeTasks(tasks);
    const glide = this.prefersReducedMotion() || frameMs > MAX_GLIDE_FRAME_MS ? 1 : 1 - Math.exp(-frameMs / GLIDE_MS);
    const frame = ++this.#frame;
    let animating = false;
    for (const spot of spots) animating = this.#drawToken(spot, t, glide, frame) || animating;
    for (const [id, token] of this.#tokens) {
      if (token.lastFrame === frame) continue;
      token.element.remove();
      this.#tokens.delete(id);
    }
    this.#drawLinks(links);
    this.#drawOverflow(overflow);
    this.#drawLoads(tasks, hasHistory);
    setText(this.caption, !hasHistory ? "\u00a0" : round ? describeRound(round) : "no round in view");
    return animating;
  }

  // Draw one task. `glide` is the share of the way to its spot that it covers in this frame.
  // Return true if it is moving or gliding.
  #drawToken(spot, t, glide, frame) {
    const { track, pose } = spot;
    let token = this.#tokens.get(track.id);
    if (!token) {
      token = this.#newToken(track);
      this.#tokens.set(track.id, token);
    }
    token.lastFrame = frame;
    if (token.phase !== pose.phase) {
      token.phase = pose.phase;
      const phase = PHASE_BY_NAME[pose.phase];
      setAttr(token.element, "class", tokenClasses(phase));
      setAttr(token.element, "data-phase", pose.phase);
      setAttr(token.shape, "d", phase.shape);
      token.title.textContent = `task ${shortHex(track.id)}: ${phase.description}${pose.phase === "ended" ? ` (${track.endState})` : ""}; pick to open`;
    }
    if (!token.placed || glide === 1) [token.x, token.y, token.placed] = [spot.x, spot.y, true];
    else if (spot.moving) { // follow closely, but do not jump onto the path
      const pull = Math.max(glide, 0.35);
      token.x += (spot.x - token.x) * pull;
      token.y += (spot.y - token.y) * pull;
    } else {
      token.x += (spot.x - token.x) * glide;
      token.y += (spot.y - token.y) * glide;
      if (Math.abs(spot.x - token.x) + Math.abs(spot.y - token.y) < SNAP_DISTANCE) [token.x, token.y] = [spot.x, spot.y];
    }
    move(token.element, token);
    const progress = pose.phase === "running" && track.expectedMs ? Math.min(1, (t - pose.since) / track.expectedMs) : 0;
    setAttr(token.ring, "stroke-dasharray", progress ? `${(progress * RING_LENGTH).toFixed(1)} 60` : "0 60");
    return spot.moving || token.x !== spot.x || token.y !== spot.y;
  }

  #newToken(track) {
    const shape = svg("path", { class: "shape" });
    const ring = svg("circle", { class: "ring", r: 9, transform: "rotate(-90)" });
    const title = svg("title", {});
    const element = svg("g", { "data-pick": "task", "data-id": track.id }, title, svg("circle", { class: "grip", r: 10 }), ring, shape);
    this.layers.tokens.append(element);
    return { element, shape, ring, title, phase: null, placed: false, x: 0, y: 0 };
  }

  #newServer(id) {
    const title = svg("title", {});
    const load = svg("text", { class: "server-load", y: 7 });
    const bar = svg("path", { class: "load-bar" });
    const element = svg("g", { class: "server", "data-pick": "server", "data-id": id }, title,
      svg("rect", { x: -44, y: -26, width: 88, height: 52, rx: 7 }), svg("text", { class: "server-name", y: -8 }, `server ${id}`),
      svg("path", { class: "load-track", d: "M-34 17h68" }), bar, load);
    return { element, title, load, bar };
  }

  #newUe(ue) {
    const element = svg("g", { class: "ue", "data-pick": "ue", "data-id": ue }, svg("title", {}, `device ${ue}; pick to filter by it`),
      svg("circle", { class: "grip", r: 11 }), svg("rect", { class: "ue-dot", x: -7, y: -11, width: 14, height: 23, rx: 3 }),
      svg("path", { class: "ue-dot", d: "M-2 8h4" }), svg("text", { y: -16 }, deviceName(ue)));
    return { element };
  }

  // Draw coverage and links. Node statuses arrive every second but seldom move anything, so redraw only after a change.
  #drawNetwork() {
    const segments = [];
    const sells = (id) => !["gone", "idle"].includes(this.#servers.get(id)?.element.dataset.state);
    const servers = [...this.layout.servers].filter(([id]) => sells(id)).map(([, site]) => site);
    for (const [ue, source] of this.layout.world.sources) {
      const [from, to] = [this.layout.ues.get(ue), this.layout.servers.get(source)];
      if (from && to) segments.push([from, to, "access"]);
    }
    const key = JSON.stringify([servers, segments, this.layout.size]);
    if (key === this.#networkKey) return;
    this.#networkKey = key;
    const cells = servers.map((site, index) => svg("polygon", {
      class: "coverage", style: { fill: `var(--plot-${index % 6})` },
      points: coverageOf(site, servers, this.layout.size, this.layout.scale).map(({ x, y }) => `${x.toFixed(1)},${y.toFixed(1)}`).join(" "),
    }));
    this.layers.base.replaceChildren(...cells, ...segments.map(([from, to, name]) => createLine(from, to, name)));
  }

  #drawLinks(links) {
    for (const [key, { from, to, phase }] of links) {
      let arrow = this.#links.get(key);
      if (!arrow) {
        arrow = createLine(from, to, "used");
        arrow.setAttribute("marker-end", "url(#city-arrow)");
        this.#links.set(key, arrow);
        this.layers.links.append(arrow);
      }
      setEnds(arrow, from, shorten(from, to));
      setAttr(arrow, "data-phase", phase);
    }
    for (const [key, arrow] of this.#links) {
      if (links.has(key)) continue;
      arrow.remove();
      this.#links.delete(key);
    }
  }

  #drawOverflow(labels) {
    while (this.#overflowLabels.length < labels.length) {
      const text = svg("text", {});
      this.#overflowLabels.push(text);
      this.layers.overflow.append(text);
    }
    this.#overflowLabels.forEach((text, index) => {
      const label = labels[index];
      setAttr(text, "display", label ? "inline" : "none");
      if (!label) return;
      setAttr(text, "x", label.x);
      setAttr(text, "y", label.y);
      setText(text, `+${label.count}`);
    });
  }

  #drawLoads(tasks, hasHistory) {
    const running = new Map();
    for (const { pose } of tasks) if (pose.phase === "running") running.set(pose.executor, (running.get(pose.executor) ?? 0) + 1);
    for (const [id, { element, load, bar, slots }] of this.#servers) {
      const count = running.get(id) ?? 0;
      const { state } = element.dataset;
      const work = !count ? "idle" : count <= slots ? `runs ${count} of ${slots}` : `has ${count} tasks`;
      setText(load, state === "gone" ? "no answer" : state === "idle" && !count ? "sells nothing" : hasHistory ? work : "");
      setAttr(bar, "d", `M-34 17h${(68 * Math.min(1, count / (slots || 1))).toFixed(1)}`);
    }
  }

  // Draw the scale bar. The axes are scaled independently, so it has two arms that show the same distance.
  #drawScale() {
    if (!this.layout.scale) return;
    const { scale: { x, y }, size: { height } } = this.layout;
    const key = `${x} ${y} ${height}`;
    if (key === this.#scaleKey) return;
    this.#scaleKey = key;
    const metres = [2000, 1000, 500, 200, 100, 50, 20, 10].find((size) => size * x <= 130 && size * y <= 90) ?? 10;
    setChildren(this.scale,
      svg("path", { d: `M12 ${(height - 14 - metres * y).toFixed(1)}V${height - 14}H${(12 + metres * x).toFixed(1)}` }),
      svg("text", { x: 20, y: height - 20 }, `${metres} m`));
  }
}

function serverState(record) {
  if (!record) return "unknown";
  if (record.reachable === false) return "gone";
  return record.live ? "live" : "idle";
}

function describeRound({ round, winner, policy, placed, tasks, isBound }) {
  const allocator = isBound ? "the devices' plan" : winner === null ? "built-in greedy" : `${solverName(policy)} on server ${winner}`;
  return `round ${round}: ${allocator} placed ${placed} of ${tasks} ${tasks === 1 ? "task" : "tasks"}`;
}

// ---- SVG helpers

function syncElements(items, wanted, layer, create) {
  for (const [id, item] of items) {
    if (wanted.has(id)) continue;
    item.element.remove();
    items.delete(id);
  }
  for (const id of wanted.keys()) {
    if (items.has(id)) continue;
    const item = create(id);
    items.set(id, item);
    layer.append(item.element);
  }
}

function setAttr(element, name, value) {
  if (element.getAttribute(name) !== String(value)) element.setAttribute(name, value);
}

function move(element, { x, y }) {
  setAttr(element, "transform", `translate(${x.toFixed(1)} ${y.toFixed(1)})`);
}

function createLine(from, to, name) {
  const element = svg("line", { class: name });
  setEnds(element, from, to);
  return element;
}

function setEnds(element, from, to) {
  setAttr(element, "x1", from.x.toFixed(1));
  setAttr(element, "y1", from.y.toFixed(1));
  setAttr(element, "x2", to.x.toFixed(1));
  setAttr(element, "y2", to.y.toFixed(1));
}

// Return an end point just short of `to`, so that the target does not hide the arrowhead.
function shorten(from, to) {
  const length = Math.hypot(to.x - from.x, to.y - from.y) || 1;
  const share = Math.max(0, length - 44) / length;
  return { x: from.x + (to.x - from.x) * share, y: from.y + (to.y - from.y) * share };
}
