// The layout of the city, the live map: converts metres to picture coordinates, and places each task at a given time.
//
// Servers and UEs are drawn at their reported positions. A task either rests at its UE, source (the server that it
// was uploaded to) or executor, or moves between two of them. Resting tasks form small grids: waiting tasks left of
// a server, running tasks right of it, and those with a filed result below it. Tasks back at their UE are below the UE.
// A task is a {track, pose} of model.js: its history, and its state at the time shown.

export const NARROW_WIDTH = 560; // a narrower picture is laid out more tightly
const UE_MARGIN_X = 48; // the least distance of a moved UE from the picture's left and right edges
// Tasks drawn per grid. The rest are shown as "+n".
const MAX_PER_GRID = { waiting: 12, running: 12, filed: 8, ue: 3 };
const SERVER_AREA = { x: 92, y: 66 }; // how far the area reaches that is kept free for a server and its tasks
const UE_SPACING = { x: 94, y: 62 }; // space for each UE, with its name and its tasks
export const MAX_NAMED_UES = 40; // with more, their names would hide the map
// The moves that are tried for a UE, shortest first: 16 directions at every 12 points.
const NUDGES = Array.from({ length: 16 * 14 }, (_, index) => [Math.cos, Math.sin].map((part) => 12 * Math.floor(index / 16) * part((index * Math.PI) / 8)));
const RING_RADIUS = 0.34; // UEs without a position go on a ring with this radius, as a share of the servers' spread

export class Layout {
  servers = new Map(); // id -> {x, y} in points
  ues = new Map();
  hasGuessedPositions = false; // true if some UE reported no position and was placed on a ring
  #extent = []; // two corners around all reported positions so far. It only grows: the map holds still while devices move

  constructor() {
    this.world = { servers: new Map(), ues: new Map(), sources: new Map() };
    this.size = { width: 800, height: 480 };
  }

  // Set the positions of servers and UEs, in metres (null for a server without one). `sources` maps UEs to servers.
  setPositions({ servers, ues, sources }) {
    this.world = { servers, ues, sources };
    this.#layOut();
  }

  resize(width, height) {
    this.size = { width, height };
    this.#layOut();
  }

  get cellSize() {
    return this.size.width < NARROW_WIDTH ? 15 : 19;
  }

  #layOut() {
    const serverPositions = this.#serverPositions();
    const uePositions = this.#uePositions(serverPositions);
    this.#extent = corners([...this.#extent, ...this.world.ues.values()]);
    const positions = [...serverPositions.values(), ...uePositions.values(), ...this.#extent];
    if (!positions.length) return;
    const pad = { x: this.size.width < NARROW_WIDTH ? 52 : 84, top: 44, bottom: 64 };
    const xs = positions.map(([x]) => x);
    const ys = positions.map(([, y]) => y);
    const [left, top] = [Math.min(...xs), Math.min(...ys)];
    const [spanX, spanY] = [Math.max(1, span(xs)), Math.max(1, span(ys))];
    // The two axes are scaled independently to fill the picture. The scale bar shows both scales.
    this.scale = { x: (this.size.width - 2 * pad.x) / spanX, y: (this.size.height - pad.top - pad.bottom) / spanY };
    const project = ([x, y]) => ({ x: pad.x + (x - left) * this.scale.x, y: pad.top + (y - top) * this.scale.y });
    this.servers = new Map([...serverPositions].map(([id, point]) => [id, project(point)]));
    this.ues = this.#spreadOut([...uePositions].map(([ue, point]) => [ue, project(point)]));
  }

  // Return each server's [x, y] in metres.
  #serverPositions() {
    const { servers } = this.world;
    const serverPositions = new Map();
    const unlocatedServers = [...servers].filter(([, point]) => point === null).map(([id]) => id);
    for (const [id, point] of servers) if (point !== null) serverPositions.set(id, point);
    unlocatedServers.forEach((id, index) => { // servers without a position go on a circle
      const angle = (2 * Math.PI * index) / unlocatedServers.length - Math.PI / 2;
      serverPositions.set(id, [500 + 350 * Math.cos(angle), 500 + 350 * Math.sin(angle)]);
    });
    return serverPositions;
  }

  // Return each UE's [x, y] in metres. UEs without a position go on a ring around their source.
  #uePositions(serverPositions) {
    const { ues, sources } = this.world;
    const serverPoints = [...serverPositions.values()];
    const spread = Math.max(200, span(serverPoints.map(([x]) => x)), span(serverPoints.map(([, y]) => y)));
    const uePositions = new Map();
    this.hasGuessedPositions = false;
    const rings = new Map(); // source -> its UEs without a position
    for (const [ue, source] of sources) {
      if (ues.has(ue) || !serverPositions.has(source)) continue;
      this.hasGuessedPositions = true;
      const ring = rings.get(source) ?? [];
      rings.set(source, ring);
      ring.push(ue);
    }
    for (const [source, ring] of rings) {
      const [x, y] = serverPositions.get(source);
      ring.sort().forEach((ue, index) => {
        const angle = (2 * Math.PI * index) / ring.length + 0.6;
        uePositions.set(ue, [x + spread * RING_RADIUS * Math.cos(angle), y + spread * RING_RADIUS * Math.sin(angle)]);
      });
    }
    for (const [ue, point] of ues) uePositions.set(ue, point);
    return uePositions;
  }

  // Move each UE to the nearest place where it covers no server and no other UE, so that all can be read and clicked.
  // In a crowd, where there is no such place nearby, it stays.
  #spreadOut(uePositions) {
    const { width, height } = this.size;
    const taken = [...this.servers.values()].map((at) => [at, SERVER_AREA]);
    const isFree = ({ x, y }) => x >= UE_MARGIN_X && x <= width - UE_MARGIN_X && y >= 30 && y <= height - 36
      && taken.every(([at, area]) => Math.abs(x - at.x) >= area.x || Math.abs(y - at.y) >= area.y);
    if (uePositions.length > MAX_NAMED_UES) return new Map(uePositions);
    return new Map(uePositions.sort(([a], [b]) => (a < b ? -1 : 1)).map(([ue, { x, y }]) => {
      const [dx, dy] = NUDGES.find((nudge) => isFree({ x: x + nudge[0], y: y + nudge[1] })) ?? [0, 0];
      const at = { x: x + dx, y: y + dy };
      taken.push([at, UE_SPACING]);
      return [ue, at];
    }));
  }

  // Place the tasks. Return {spots: [{track, pose, x, y, moving}], overflow: [{x, y, count}], links}.
  // `overflow` holds the "+n" labels. `links` maps a key such as "s0>s1" to {from, to, phase} for each link that
  // carries a task. Each end in the key is "u<ue>" or "s<id>".
  placeTasks(tasks) {
    const spots = [];
    const links = new Map();
    const grids = new Map();
    for (const { track, pose } of tasks) {
      const placement = this.#placement(track, pose);
      if (placement === null) continue;
      if (placement.to) {
        links.set(`${placement.fromKey}>${placement.toKey}`, { from: placement.from, to: placement.to, phase: pose.phase });
        const eased = ease(pose.progress);
        spots.push({ track, pose, moving: true, x: placement.from.x + (placement.to.x - placement.from.x) * eased,
          y: placement.from.y + (placement.to.y - placement.from.y) * eased });
      } else {
        const grid = grids.get(placement.key) ?? { ...placement, tasks: [] };
        grids.set(placement.key, grid);
        grid.tasks.push({ track, pose });
      }
    }
    const overflow = [];
    for (const grid of grids.values()) this.#layOutGrid(grid, spots, overflow);
    return { spots, overflow, links };
  }

  // Return the link on which a task moves, or the grid in which it rests. Return null if one of its places is unknown.
  #placement(track, pose) {
    const ue = this.ues.get(track.ue);
    const source = this.servers.get(track.source);
    const executor = this.servers.get(pose.executor ?? track.source);
    if (!ue || !source || !executor) return null;
    const sourceKey = `s${track.source}`;
    const executorKey = `s${pose.executor ?? track.source}`;
    const ueKey = `u${track.ue}`;
    if (pose.progress < 1) {
      if (pose.phase === "sealed") return { from: ue, fromKey: ueKey, to: source, toKey: sourceKey };
      if (pose.phase === "forwarded") return { from: source, fromKey: sourceKey, to: executor, toKey: executorKey };
      // A task that falls back from "certified" to "final" is at its UE already.
      if (pose.phase === "final" && pose.previousPhase !== "certified") return { from: executor, fromKey: executorKey, to: ue, toKey: ueKey };
    }
    switch (pose.phase) {
      case "sealed": case "ordered": case "allocated":
        return { key: `${sourceKey} left`, at: source, side: "left", maxTasks: MAX_PER_GRID.waiting };
      case "forwarded": case "running":
        return { key: `${executorKey} right`, at: executor, side: "right", maxTasks: MAX_PER_GRID.running };
      case "filed":
        return { key: `${executorKey} below`, at: executor, side: "below", maxTasks: MAX_PER_GRID.filed };
      default:
        return { key: ueKey, at: ue, side: "ue", maxTasks: MAX_PER_GRID.ue };
    }
  }

  #layOutGrid({ at, side, maxTasks, tasks }, spots, overflowLabels) {
    const cell = this.cellSize;
    const shown = tasks.length > maxTasks ? tasks.slice(tasks.length - maxTasks) : tasks;
    shown.forEach((task, index) => {
      let x;
      let y;
      if (side === "left") [x, y] = [-56 - cell * Math.floor(index / 3), -cell + cell * (index % 3)];
      else if (side === "right") [x, y] = [56 + cell * Math.floor(index / 3), -cell + cell * (index % 3)];
      else if (side === "below") [x, y] = [-1.5 * cell + cell * (index % 4), 38 + cell * Math.floor(index / 4)];
      else [x, y] = [-cell + cell * (index % 3), 24 + cell * Math.floor(index / 3)];
      spots.push({ ...task, moving: false, x: at.x + x, y: at.y + y });
    });
    if (shown.length < tasks.length) {
      const labelOffsets = { left: [-56, 2.1 * cell], right: [56, 2.1 * cell], below: [0, 38 + 2 * cell], ue: [2.3 * cell, 28] };
      const [x, y] = labelOffsets[side];
      overflowLabels.push({ x: at.x + x, y: at.y + y, count: tasks.length - shown.length });
    }
  }
}

const span = (values) => (values.length ? Math.max(...values) - Math.min(...values) : 0);
const corners = (points) => (points.length ? [Math.min, Math.max].map((end) => [0, 1].map((axis) => end(...points.map((point) => point[axis])))) : []);
const ease = (progress) => (progress < 0.5 ? 2 * progress * progress : 1 - (2 - 2 * progress) ** 2 / 2);
