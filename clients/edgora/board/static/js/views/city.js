// The first view: the steps of a task with their totals, and a map of servers, UEs and tasks on their way.
//
// city/model folds ledger events into one track per task, city/timeline picks the time, and city/filters selects tasks.
// city/layout places those tasks, city/scene draws them, and city/list shows them as a table. While the page is
// visible, it draws at the screen's refresh rate if a task is moving, and at four frames a second otherwise.

import { append, h, link, setText } from "../dom.js";
import { kernelName } from "../kernel-names.js";
import { LieButton } from "../lie/button.js";
import { RECENT_ROUNDS } from "../papers/deciding.js";
import { isRequestFailure } from "../platform.js";
import { Filters } from "../city/filters.js";
import { Layout } from "../city/layout.js";
import { TaskList } from "../city/list.js";
import { CityModel } from "../city/model.js";
import { Movement } from "../city/movement.js";
import { PaperActivity } from "../city/paper-activity.js";
import { PHASE_BY_NAME } from "../city/phases.js";
import { Steps } from "../city/steps.js";
import { presentDevices } from "../city/presence.js";
import { Scene } from "../city/scene.js";
import { Timeline } from "../city/timeline.js";

const LIST_REFRESH_MS = 500;
const MAP_POLL_MS = 5_000;
const MOVING_POLL_MS = 1_000; // less than the picture lags, so a device is drawn between two reports
const TOTALS_POLL_MS = 2_000;
const TASKS_POLL_MS = 3_000;
const LISTED_TASKS = 60; // as many as the table lists; each task's `why`, a node's explanation of its state, is fetched
const REDUCED_MOTION_MS = 500; // frame interval with reduced motion; #draw also uses it for two time limits
const IDLE_FRAME_MS = 250; // frame interval while nothing moves
const FRAME_MS = 17; // frame interval of a 60 Hz screen
const ACTIVE_STATES = new Set(["OPEN", "ASSIGNED", "DONE", "FINAL", "CERTIFIED"]);
// These elements handle keys themselves, so the timeline's shortcuts do not apply in them.
const KEY_CONSUMERS = "input, select, textarea, button, a, summary, .table-frame";

export async function mount(root, platform, params) {
  const view = new CityView(root, platform, params);
  view.start();
  return () => view.stop();
}

class CityView {
  #cleanups = [];
  #timers = [];
  #cancelFrame = null; // cancels the scheduled frame
  #animating = false;
  #lastFrameMs = 0;
  #stopped = new AbortController();
  #servers = [];
  #movement = new Movement();
  #reported = { items: [] }; // what fleets have told the node of their devices
  #positions = null; // of the devices, as they are drawn
  #dirty = true; // whether a paused scene still needs redrawing

  constructor(root, platform, params) {
    this.platform = platform;
    this.reducedMotion = matchMedia("(prefers-reduced-motion: reduce)");
    this.model = new CityModel(platform);
    this.layout = new Layout();
    this.filters = new Filters(params, kernelName, () => this.#onChange());
    this.timeline = new Timeline(platform, params.place, {
      nearestChange: (t, direction) => this.model.nearestChange(t, direction, this.filters.matches), onMove: () => { this.#updateMap(); this.#onChange(); },
    });
    this.list = new TaskList(kernelName);
    this.scene = new Scene(this.layout, { prefersReducedMotion: () => this.reducedMotion.matches, onPick: (kind, id) => this.#onPick(kind, id) });
    this.papers = new PaperActivity();
    this.steps = new Steps();
    this.lie = new LieButton(platform);
    this.note = h("p", { class: "muted city-note" }, "Reading where servers and devices stand.");
    append(root,
      h("div", { class: "view-head" }, h("h1", {}, "Phones pay edge servers to compute"),
        h("p", { class: "muted" }, "Seven steps lead to the payment. ", link("#/try", "Send one yourself"), "."), this.lie.element),
      this.steps.element,
      h("div", { class: "city" },
        h("div", { class: "city-side" }, this.steps.figures, this.papers.element, this.steps.note),
        h("section", { class: "city-stage", "aria-label": "Map and time" }, this.scene.element, this.note, this.timeline.element,
          h("p", { class: "muted city-keys" }, "Keys: ", h("kbd", {}, "Space"), " pauses, ", h("kbd", {}, "Left"), " and ",
            h("kbd", {}, "Right"), " step 1 s, with ", h("kbd", {}, "Shift"), " to the next change, ", h("kbd", {}, "End"), " goes live. The map lags by 1.2 s."))),
      h("h2", {}, "Tasks of the last five minutes"), this.filters.element, this.list.element, h("p", {}, link("#/tasks", "All tasks")));
  }

  start() {
    for (const event of this.platform.history) this.model.applyEvent(event);
    this.#cleanups.push(this.platform.on("event", (event) => this.#onEvent(event)));
    this.#cleanups.push(this.platform.on("status", () => this.#updateMap()));
    const resizeObserver = new ResizeObserver(() => { this.scene.resize(); this.#updateMap(); this.#onChange(); });
    resizeObserver.observe(this.scene.element);
    const onKey = (event) => this.#onKey(event);
    document.addEventListener("keydown", onKey);
    this.#cleanups.push(() => resizeObserver.disconnect(), () => document.removeEventListener("keydown", onKey));
    this.#repeat(LIST_REFRESH_MS, () => this.#refreshPanels());
    this.#repeat(MAP_POLL_MS, () => this.#fetchMap());
    this.#repeat(MOVING_POLL_MS, () => this.#movement.isUnderWay(this.platform.now()) && this.#fetchPositions());
    this.#repeat(TASKS_POLL_MS, () => this.#fetchTasks());
    this.#repeat(TOTALS_POLL_MS, () => this.#fetchTotals());
    this.#runFrame();
  }

  stop() {
    this.#stopped.abort();
    this.#cancelFrame?.();
    this.lie.stop();
    for (const timer of this.#timers) clearInterval(timer);
    for (const cleanup of this.#cleanups) cleanup();
  }

  // ---- the frame loop

  #runFrame() {
    if (this.#stopped.signal.aborted) return;
    this.#animating = this.#draw(performance.now());
    this.#scheduleFrame(this.#animating && !this.reducedMotion.matches);
  }

  // Schedule the next frame: at the next screen refresh if `soon` is set, otherwise on a timer.
  #scheduleFrame(soon) {
    this.#cancelFrame?.();
    const run = () => this.#runFrame();
    if (soon) {
      const frame = requestAnimationFrame(run);
      this.#cancelFrame = () => cancelAnimationFrame(frame);
    } else {
      const timer = setTimeout(run, this.reducedMotion.matches ? REDUCED_MOTION_MS : IDLE_FRAME_MS);
      this.#cancelFrame = () => clearTimeout(timer);
    }
  }

  // Draw one frame. Return true if a task is moving.
  #draw(now) {
    if (document.hidden || (!this.timeline.isLive && !this.#dirty)) return false;
    const t = this.timeline.shownTime();
    // A paused scene is redrawn only for half a second after a change, which is enough for gliding to end.
    this.#dirty = this.#dirty && now - this.changedMs < REDUCED_MOTION_MS;
    if (this.#movement.at(t) !== this.#positions) this.#updateMap();
    const elapsed = now - this.#lastFrameMs;
    this.#lastFrameMs = now;
    const frameMs = !this.#animating && elapsed < REDUCED_MOTION_MS ? FRAME_MS : elapsed; // no jump after an idle period
    return this.scene.draw({ tasks: this.model.tasksAt(t, this.filters.matches), t, round: this.model.roundAt(t), frameMs, hasHistory: this.platform.hasHistory });
  }

  #markDirty() {
    this.#dirty = true;
    this.changedMs = performance.now();
  }

  #onChange() {
    this.#markDirty();
    if (this.list) this.#refreshPanels();
    if (this.#cancelFrame) this.#scheduleFrame(true); // show the change at once
  }

  #refreshPanels() {
    if (document.hidden) return;
    this.timeline.tick();
    if (!this.platform.hasHistory) return; // the counts would be too low
    const t = this.timeline.shownTime();
    const visibleTasks = this.model.tasksAt(t);
    this.list.show(visibleTasks.filter(({ track, pose }) => this.filters.matches(track, pose)), t, this.timeline.isLive);
    const counts = new Map();
    for (const { pose } of visibleTasks) {
      const { state } = PHASE_BY_NAME[pose.phase];
      counts.set(state, (counts.get(state) ?? 0) + 1);
    }
    const tracks = [...this.model.tracks.values()];
    this.filters.updateOptions({
      ues: unique(tracks.map((track) => track.ue)), kernels: unique(tracks.map((track) => track.kernel)),
      servers: this.#servers.map((server) => server.id), counts,
    });
    if (this.timeline.isLive) this.model.prune(this.platform.now());
  }

  #onKey(event) {
    if (event.ctrlKey || event.altKey || event.metaKey || event.target.closest(KEY_CONSUMERS)) return;
    if (this.timeline.handleKey(event)) event.preventDefault();
  }

  // ---- data

  #onEvent(event) {
    const trackCount = this.model.tracks.size;
    this.model.applyEvent(event);
    if (this.model.tracks.size !== trackCount && event.type === "TaskOpened" && !this.layout.ues.has(event.data.offer.ue)) this.#updateMap();
    if (event.time_ms <= this.timeline.shownTime()) this.#markDirty(); // a page that loads paused gets its past bit by bit
  }

  async #fetchMap() {
    const servers = await this.#tryGet("/v1/servers");
    if (!servers) return;
    this.#servers = servers.items;
    for (const { id, advert } of servers.items) if (advert) this.model.uplinks.set(id, advert.uplink);
    this.#updateMap();
    const positions = await this.#fetchPositions();
    if (!positions) return;
    this.#updateMap();
    const papers = await this.#tryGet("/v1/papers");
    const rounds = papers && await this.#tryGet(RECENT_ROUNDS);
    if (rounds) this.papers.show(papers.items, rounds.items, this.platform.now());
  }

  async #fetchTotals() {
    const totals = await this.#tryGet("/v1/totals");
    if (totals) this.steps.show(totals, this.platform);
  }

  async #fetchPositions() {
    const positions = await this.#tryGet("/v1/positions");
    if (!positions) return null;
    this.#reported = positions;
    this.#movement.record(new Map(positions.items.map(({ ue, x_m, y_m }) => [ue, [x_m, y_m]])), this.platform.now());
    return positions;
  }

  async #fetchTasks() {
    const page = await this.#tryGet(`/v1/tasks?limit=${LISTED_TASKS}`);
    for (const task of page?.items ?? []) {
      const track = this.model.tracks.get(task.id);
      if (track) track.why = task.why;
      else if (ACTIVE_STATES.has(task.state)) this.model.addTask(task);
    }
  }

  // Fetch JSON. Return null if the request fails or the page is hidden; the picture then stays as it is.
  async #tryGet(path) {
    if (document.hidden) return null;
    try {
      return await this.platform.get(path, { signal: this.#stopped.signal });
    } catch (error) {
      if (isRequestFailure(error)) return null;
      throw error;
    }
  }

  #updateMap() {
    if (!this.#servers.length) return;
    const sources = presentDevices([...this.model.tracks.values()], this.#reported, this.timeline.shownTime());
    this.#positions = this.#movement.at(this.timeline.shownTime());
    const ues = new Map([...this.#positions ?? []].filter(([ue]) => sources.has(ue)));
    this.layout.setPositions({ servers: new Map(this.#servers.map(({ id, position_m }) => [id, position_m])), ues, sources });
    this.scene.drawMap(new Map(this.#servers.map((server) => {
      const pollState = this.platform.statuses.get(server.id);
      return [server.id, { ...server, reachable: pollState ? pollState.ok : null }];
    })));
    this.#markDirty();
    const devices = !sources.size && this.platform.hasHistory ? " Phones appear when they send tasks."
      : this.layout.hasGuessedPositions ? " A device that told no position is drawn near its server." : "";
    setText(this.note, `Each colour is the area nearest to one server.${devices}`);
  }

  #onPick(kind, id) {
    if (kind === "task") location.hash = `#/task/${id}`;
    else this.filters.toggle(kind, id);
  }

  // Call `action` now and then every `periodMs` ms. Skip a call while the previous one is still running.
  #repeat(periodMs, action) {
    let busy = false;
    const tick = async () => {
      if (busy) return;
      busy = true;
      try {
        await action();
      } finally {
        busy = false;
      }
    };
    this.#timers.push(setInterval(tick, periodMs));
    tick();
  }
}

const unique = (values) => [...new Set(values)].sort();
