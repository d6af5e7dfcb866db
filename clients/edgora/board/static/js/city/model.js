// The tasks on the city map. Ledger events are folded into one track per task, from which any instant can be shown.
//
// A track is a list of marks. A mark is a time and the phase that begins then. Most marks come from ledger events. The
// page estimates three steps for which the ledger has no event: the upload of the sealed input (the UPLOAD_MS before
// its TASK), the forwarding (from the source's advertised uplink) and the result's return to the UE. A pose is a task's
// state at one instant. It is a pure function of the marks, so pausing and stepping back need no other state.

import { programOf } from "../kernel-names.js";
import { isBound } from "../market/terms.js";
import { isRequestFailure } from "../platform.js";
import { END_PHASES, PHASE_BY_STATE, TASK_STATES } from "./phases.js";

const UPLOAD_MS = 900;
const ALLOCATED_MS = 350; // how long a task is shown as allocated before it is forwarded or runs
const RETURN_MS = 900;
const MIN_FORWARD_MS = 500;
const MAX_FORWARD_MS = 3_000;
const KEEP_MS = 5 * 60_000; // how far back the timeline reaches, and how long a paid or ended task stays visible

export class Track {
  constructor(id, offer) {
    this.id = id;
    this.ue = offer.ue;
    this.source = offer.source; // the server to which the UE uploaded the input
    this.kernel = programOf(offer);
    this.octets = offer.input_octets;
    this.executor = null;
    this.expectedMs = null; // the run's expected duration
    this.endState = null; // the ledger's state name, if the task ended without pay
    this.why = ""; // a node's explanation of the task's state
    this.marks = [];
  }

  // `extra` may hold `until`, the end of the task's movement, and `predicted`, for a mark that no event has confirmed.
  mark(at, phase, extra = {}) {
    this.marks.push({ at, phase, executor: this.executor, ...extra });
    this.marks.sort((a, b) => a.at - b.at);
  }

  // Drop the predicted marks that lie after `at`.
  #dropPredictions(at) {
    this.marks = this.marks.filter((mark) => mark.at <= at || !mark.predicted);
  }

  markOpened(at) {
    this.mark(at - UPLOAD_MS, "sealed", { until: at });
    this.mark(at, "ordered");
  }

  markAssigned(at, executor, expectedMs, uplink) {
    this.executor = executor;
    this.expectedMs = expectedMs;
    this.mark(at, "allocated");
    let start = at + ALLOCATED_MS;
    if (executor !== this.source) {
      const transferMs = uplink ? (1000 * this.octets) / uplink : 0;
      const forwardMs = Math.min(MAX_FORWARD_MS, Math.max(MIN_FORWARD_MS, transferMs));
      this.mark(start, "forwarded", { until: start + forwardMs, predicted: true });
      start += forwardMs;
    }
    this.mark(start, "running", { predicted: true });
  }

  // Record that the result was filed. If that happened before the predicted start of the run, spread the predicted
  // marks evenly between allocation and filing.
  markFiled(at) {
    const allocation = this.marks.findLast((mark) => mark.phase === "allocated");
    const predictions = this.marks.filter((mark) => mark.predicted && mark.at > allocation?.at);
    if (allocation && predictions.some((mark) => mark.at >= at)) {
      const stepMs = (at - allocation.at) / (predictions.length + 1);
      predictions.forEach((mark, index) => {
        mark.at = allocation.at + stepMs * (index + 1);
        if (mark.until) mark.until = mark.at + stepMs;
      });
    }
    for (const mark of predictions) mark.predicted = false;
    this.mark(at, "filed");
  }

  markFinal(at) {
    this.mark(at, "final", { until: at + RETURN_MS });
  }

  markEnded(at, phase, endState = null) {
    this.#dropPredictions(at);
    this.endState = endState;
    this.mark(at, phase, { until: at + RETURN_MS / 2 });
  }

  markReopened(at) {
    this.#dropPredictions(at);
    this.executor = null;
    this.mark(at, "ordered");
  }

  get startsAt() {
    return this.marks[0]?.at ?? Infinity;
  }

  get hiddenAt() {
    const last = this.marks.at(-1);
    return last && END_PHASES.has(last.phase) ? last.at + KEEP_MS : Infinity;
  }

  // Return the task's pose at time `t`, {phase, since, progress, executor, previousPhase}, or null if the task is
  // not visible. `progress` runs from 0 to 1 while the task moves.
  poseAt(t) {
    let current = null;
    let previous = null;
    for (const mark of this.marks) {
      if (mark.at > t) break;
      previous = current;
      current = mark;
    }
    if (current === null || (END_PHASES.has(current.phase) && t > current.at + KEEP_MS)) return null;
    const progress = current.until ? Math.min(1, (t - current.at) / Math.max(1, current.until - current.at)) : 1;
    return { phase: current.phase, since: current.at, progress, executor: current.executor, previousPhase: previous?.phase ?? null };
  }
}

export class CityModel {
  #requestedTasks = new Set(); // ids of tasks already requested from a node; each is requested only once
  #certifiedBatches = new Set();

  constructor(platform) {
    this.platform = platform;
    this.tracks = new Map();
    this.rounds = [];
    this.uplinks = new Map(); // server id -> bytes per second
  }

  // Apply one ledger event.
  applyEvent(event) {
    const handler = EVENT_HANDLERS[event.type];
    if (handler === undefined) return;
    if (event.task === null || event.type === "TaskOpened") handler.call(this, event);
    else {
      const track = this.tracks.get(event.task);
      if (track) handler.call(this, event, track);
      else this.#fetchTask(event.task);
    }
  }

  // Return the tasks visible at time `t` as [{track, pose}], oldest first.
  tasksAt(t, matches = () => true) {
    const visible = [];
    for (const track of this.tracks.values()) {
      if (track.startsAt > t) continue;
      const pose = track.poseAt(t);
      if (pose !== null && matches(track, pose)) visible.push({ track, pose });
    }
    return visible;
  }

  roundAt(t) {
    return this.rounds.findLast((round) => round.at <= t) ?? null;
  }

  // Return the time of the nearest phase change before (`direction` -1) or after (+1) `t`, or null if there is none.
  nearestChange(t, direction, matches) {
    let nearest = null;
    for (const track of this.tracks.values()) {
      if (!matches(track, null)) continue; // no pose: any phase matches
      for (const mark of track.marks) {
        const closer = direction < 0 ? mark.at < t && (nearest === null || mark.at > nearest) : mark.at > t && (nearest === null || mark.at < nearest);
        if (closer) nearest = mark.at;
      }
    }
    return nearest;
  }

  prune(now) {
    const horizon = now - KEEP_MS;
    for (const [id, track] of this.tracks) if (track.hiddenAt < horizon) this.tracks.delete(id);
    this.rounds = this.rounds.filter((round, index) => round.at >= horizon || index === this.rounds.length - 1);
  }

  // Build a track from the REST record of a task that opened before the page's event history begins.
  addTask(task) {
    if (this.tracks.has(task.id)) return;
    const phase = PHASE_BY_STATE[task.state] ?? "ended";
    const track = new Track(task.id, task.offer);
    track.markOpened(task.opened_ms);
    if (task.executor !== null && task.assigned_ms !== null) {
      track.markAssigned(task.assigned_ms, task.executor, null, this.uplinks.get(task.offer.source));
      if (task.done_ms !== null) track.markFiled(Math.max(task.done_ms, task.assigned_ms));
    }
    if (phase === "ended") track.markEnded(task.done_ms ?? task.assigned_ms ?? task.opened_ms, "ended", task.state);
    else if (!["ordered", "running", "filed"].includes(phase)) track.mark((task.done_ms ?? task.opened_ms) + 1, phase);
    track.why = task.why;
    this.tracks.set(task.id, track);
  }

  async #fetchTask(id) {
    if (this.#requestedTasks.has(id)) return;
    this.#requestedTasks.add(id);
    try {
      this.addTask(await this.platform.get(`/v1/tasks/${id}`));
    } catch (error) {
      if (!isRequestFailure(error)) throw error; // if the request fails, the task stays out of the picture
    }
  }

  // Mark the tasks of a batch as certified. No event lists those tasks, so the batch is fetched.
  async markCertified(batchId, at) {
    if (this.#certifiedBatches.has(batchId)) return;
    this.#certifiedBatches.add(batchId);
    try {
      const batch = await this.platform.get(`/v1/batches/${batchId}`);
      for (const id of batch.tasks) {
        const track = this.tracks.get(id);
        if (!track) continue;
        const alreadyPast = track.marks.some((mark) => mark.phase === "certified" || (mark.phase === "paid" && mark.at <= at));
        if (!alreadyPast) track.mark(at, "certified");
      }
    } catch (error) {
      // If the request fails, for example because the batch has left the node's archive, its tasks stay "final" until
      // they are paid.
      if (!isRequestFailure(error)) throw error;
    }
  }
}

// Each handler is called with the CityModel as `this`.
const EVENT_HANDLERS = {
  TaskOpened(event) {
    if (this.tracks.has(event.task)) return;
    const track = new Track(event.task, event.data.offer);
    track.markOpened(event.time_ms);
    track.isBound = isBound(event.data.offer);
    this.tracks.set(event.task, track);
  },
  TaskAssigned(event, track) {
    track.markAssigned(event.time_ms, event.data.executor, event.data.expected_ms, this.uplinks.get(track.source));
  },
  TaskReopened(event, track) { track.markReopened(event.time_ms); },
  ResultFiled(event, track) { track.markFiled(event.time_ms); },
  TaskFinal(event, track) { track.markFinal(event.time_ms); },
  TaskRequeued(event, track) { track.mark(event.time_ms, "final"); }, // the chain skipped it; a later batch can pay
  TaskSettled(event, track) { track.markEnded(event.time_ms, "paid"); },
  TaskEnded(event, track) { track.markEnded(event.time_ms, "ended", TASK_STATES[event.data.state] ?? "ended"); },
  BatchCertified(event) { this.markCertified(event.data.batch_id, event.time_ms); },
  RoundClosed(event) {
    const { round, policy, choices, winner } = event.data;
    const placed = choices.filter((choice) => choice.server !== null).length;
    const isBound = choices.every((choice) => this.tracks.get(choice.offer_id)?.isBound);
    this.rounds.push({ at: event.time_ms, round, policy, winner, placed, isBound, tasks: choices.length });
  },
  AdvertFiled(event) { this.uplinks.set(event.server, event.data.advert.uplink); },
};
