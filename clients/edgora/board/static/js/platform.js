// The page's connection to the platform. It reads from one node, watches all validators, and follows one event stream,
// all through the board's relay.
//
// Every node serves the same public REST API and streams the same events with the same ids, so any node will do. `node`
// is the current one. The page polls each node's /v1/status once a second. If the current node stops answering or falls
// behind, the page switches to the best other node, resumes after the last event id, and shows a notice. It stays with
// the new node until that node fails too. When a node recovers, the page reports it but does not switch back.
//
// A node is late only in comparison with the others. While all of them are slow, the page waits longer for each.
//
//   const platform = connect(config);                     // config: /board.json
//   await platform.get("/v1/servers");                    // parsed JSON; throws Problem or Unreachable
//   const off = platform.on("event", (event) => ...);     // each ledger event, once, in order; off() unsubscribes
//   await platform.readEvents(path, options);             // one stream; throws when the page changes its node
//   platform.on("status", (statuses) => ...);             // Map of {index, url, ok, status, error, since_ms, gone_ms}
//   platform.on("node", ({kind, node, sentence}) => ...); // kind: connecting, connected, lost, switched, back
//   platform.history                                      // array of the events of the last 5 minutes
//   platform.hasHistory                                   // false until `history` has reached the newest task
//   platform.info                                         // the latest /v1/info; undefined until a node has answered
//   platform.isSlow                                       // true while nodes take seconds to answer
//   platform.now()                                        // the nodes' clock, ms

import { readText } from "../edgora/network/replies.js";
import { parseLosslessJson } from "./lossless-json.js";
import { EventHistory, readEventStream } from "./event-stream.js";
import { formatClock } from "./dom.js";

const [LEAST_PATIENCE_MS, MOST_PATIENCE_MS] = [4_000, 30_000];
const PATIENCE_FACTOR = 4; // between those limits, a request may take so many times as long as nodes take now
const PATIENCE_CHECK_MS = 250;
const SLOW_MS = 2_000;
const STATUS = "/v1/status";
const POLL_MS = 1_000;
const CLOCK_SYNC_MS = 15_000;
export const HIDDEN_SLOWDOWN = 5; // polling is this many times slower while the page is hidden
const BEHIND_MS = 5_000; // the page leaves a node whose ledger time lags the best other node's by more than this
const RETRY_MS = 500;
const MAX_RETRY_MS = 4_000;
const PAGE_SIZE = 200;
const MAX_PAGES = 10; // by default, `list` fetches at most this many pages

// An error response from a node, with its problem+json body.
export class Problem extends Error {
  constructor(status, body) {
    super(body?.detail ?? `the node answered ${status}`);
    this.status = status;
    this.code = body?.code ?? "unknown";
    this.body = body ?? {};
  }
}

// No node answered.
export class Unreachable extends Error {}

// Whether an error is an expected request failure: an error response, no reachable node, or an aborted request. Any
// other error is a bug in this page.
export function isRequestFailure(error) {
  return error instanceof Problem || error instanceof Unreachable || error.name === "AbortError";
}

export const sleep = (delay) => new Promise((resolve) => { setTimeout(resolve, delay); });
const visibilityChange = () => new Promise((resolve) => { document.addEventListener("visibilitychange", resolve, { once: true }); });

export function connect(config) {
  return new Platform(config);
}

class Platform {
  #listeners = { event: new Set(), node: new Set(), status: new Set() };
  #stop = new AbortController();
  #stream = null;
  #stay = new AbortController(); // aborted when the page leaves its current node
  #polls = new Map(); // node's index -> {tookMs, sentMs}: how long its last answer took, and when an open poll began
  #queuedMs = new Map(); // a status's URL -> how long its last request waited for one of the browser's six connections
  #clockOffset = 0;
  #lastEventId = null;
  #newestTaskMs = null; // when the task opened that was the newest as the page loaded
  #previousNode = null;
  #probing = Promise.resolve();

  constructor(config) {
    this.config = config;
    this.nodes = config.relayed.map((index) => ({ index, url: new URL(`nodes/${index}`, document.baseURI).href }));
    this.node = this.nodes[0];
    this.history = new EventHistory();
    this.hasHistory = false;
    this.notice = { kind: "connecting", node: this.node, sentence: `connecting to node ${this.node.index}` };
    // `ok` is null before the first poll. `since_ms` is when it last changed, `gone_ms` when it last became false.
    this.statuses = new Map(this.nodes.map(({ index, url }) => [
      index, { index, url, ok: null, status: null, error: null, since_ms: Date.now(), gone_ms: null },
    ]));
    new PerformanceObserver((list) => {
      for (const { name, fetchStart, requestStart } of list.getEntries()) if (name.endsWith(STATUS) && requestStart) this.#queuedMs.set(name, requestStart - fetchStart);
    }).observe({ type: "resource" });
    for (const node of this.nodes) this.#watch(node);
    this.#watchLedger();
    this.#followEvents();
    // Browsers allow six connections per origin across all tabs, so a hidden tab closes its event stream.
    document.addEventListener("visibilitychange", () => document.hidden && this.#stream?.abort(), { signal: this.#stop.signal });
    this.#syncClock();
  }

  // Return the current time on the nodes' clock, in ms.
  now() {
    return Date.now() + this.#clockOffset;
  }

  get isSlow() {
    return this.#delayMs() >= SLOW_MS;
  }

  // Fetch JSON from the current node. Try the other nodes if it does not answer or returns 503.
  async get(path, { signal } = {}) {
    const candidates = [this.node, ...this.#rankedOthers()];
    let lastError = null;
    for (const node of candidates) {
      try {
        const body = await this.getFrom(node, path, signal);
        if (node !== this.node && !this.#isReachable(this.node)) this.#switchTo(node);
        return body;
      } catch (error) {
        if (signal?.aborted) throw error;
        const noAnswer = error instanceof TypeError || error.name === "TimeoutError" || error.status === 503;
        if (!noAnswer) throw error;
        lastError = error;
      }
    }
    if (lastError instanceof Problem) throw lastError;
    throw new Unreachable(`no node answers: tried ${candidates.map((node) => `node ${node.index}`).join(", ")}`);
  }

  // Fetch the items of a paged list, newest first. Stop after `maxItems` items, or once `stopAt(item)` returns true.
  async list(path, { stopAt = () => false, maxItems = PAGE_SIZE * MAX_PAGES, signal } = {}) {
    const items = [];
    let cursor = null;
    do {
      const query = new URLSearchParams({ limit: PAGE_SIZE, ...(cursor === null ? {} : { cursor }) });
      const page = await this.get(`${path}${path.includes("?") ? "&" : "?"}${query}`, { signal });
      for (const item of page.items) {
        items.push(item);
        if (stopAt(item) || items.length >= maxItems) return items;
      }
      cursor = page.cursor;
    } while (cursor !== null && cursor !== undefined);
    return items;
  }

  // Read an event stream of the current node, as `readEventStream` does. Throw as soon as the page leaves that node.
  readEvents(path, { signal, ...options }) {
    return readEventStream(this.node.url + path, { ...options, signal: AbortSignal.any([signal, this.#stay.signal]) });
  }

  on(type, listener) {
    this.#listeners[type].add(listener);
    return () => this.#listeners[type].delete(listener);
  }

  close() {
    this.#stop.abort();
    this.#stream?.abort();
  }

  // ---- requests

  // Fetch JSON from one of `nodes`. The request may have to wait for a connection as long as the last polls did.
  getFrom(node, path, signal) {
    const usualMs = () => (this.#isReachable(node) ? Math.max(...this.#reachablePolls().map(({ tookMs = 0 }) => tookMs)) : 0);
    return this.#requestInTime(node.url + path, usualMs, signal);
  }

  // Give the request up once it is late. `usualMs()` tells how long nodes take now.
  async #requestInTime(url, usualMs, signal) {
    const [late, sentMs] = [new AbortController(), performance.now()];
    const timer = setInterval(() => {
      const patienceMs = Math.min(MOST_PATIENCE_MS, Math.max(LEAST_PATIENCE_MS, PATIENCE_FACTOR * usualMs()));
      if (performance.now() - sentMs > patienceMs) late.abort(new DOMException("it does not answer", "TimeoutError"));
    }, PATIENCE_CHECK_MS);
    try {
      return await this.#request(url, AbortSignal.any([this.#stop.signal, late.signal, ...(signal ? [signal] : [])]));
    } finally {
      clearInterval(timer);
    }
  }

  // Return how long nodes take to answer: the slowest last poll, or the time for which all have kept theirs waiting.
  // The wait for a connection does not count, because requests to one hanging node can take them all.
  #delayMs() {
    const [polls, now] = [this.#reachablePolls(), performance.now()];
    return Math.max(...polls.map(({ tookMs = 0, queuedMs = 0 }) => tookMs - queuedMs), Math.min(...polls.map(({ sentMs = now }) => now - sentMs)));
  }

  #reachablePolls() {
    return this.nodes.filter((node) => this.#isReachable(node)).map(({ index, url }) => ({ ...this.#polls.get(index), queuedMs: this.#queuedMs.get(url + STATUS) }));
  }

  async #request(url, signal) {
    const response = await fetch(url, { signal, cache: "no-store" });
    // The board's relay returns 502 for an unreachable node.
    // Throw a TypeError then, as fetch itself does when a host does not answer.
    if (response.status === 502) throw new TypeError("it does not answer");
    const text = await readText(response);
    if (response.ok) return parseLosslessJson(text);
    let body = null;
    try {
      body = parseLosslessJson(text);
    } catch { /* not problem+json: use the status code alone */ }
    throw new Problem(response.status, body);
  }

  // Return the other nodes, best first: reachable ones before the rest, then by the newest ledger time.
  #rankedOthers() {
    const ledgerTime = (node) => this.statuses.get(node.index).status?.header_time_ms ?? 0;
    return this.nodes.filter((node) => node !== this.node)
      .sort((a, b) => Number(this.#isReachable(b)) - Number(this.#isReachable(a)) || ledgerTime(b) - ledgerTime(a));
  }

  #isReachable(node) {
    return this.statuses.get(node.index).ok !== false;
  }

  // ---- watching every node

  async #watch(node) {
    while (!this.#stop.signal.aborted) {
      // All nodes share the six connections to the board. Those that hang take turns on one of them.
      await (this.#isReachable(node) ? this.#poll(node) : this.#probing = this.#probing.then(() => this.#poll(node)));
      this.#switchIfNeeded(node);
      await sleep(document.hidden ? POLL_MS * HIDDEN_SLOWDOWN : POLL_MS);
    }
  }

  // Keep `judgement` fresh: the answer of /v1/tolerance, on which `edgora status` and `doctor` rest too. It is
  // undefined before the first request has ended, and null while no node gives one.
  async #watchLedger() {
    const links = (node) => this.statuses.get(node.index).status?.voters.filter(({ connected }) => connected).length ?? 0;
    while (!this.#stop.signal.aborted) {
      // A node that is cut off cannot tell what the others do.
      const witness = this.nodes.reduce((best, node) => (links(node) > links(best) ? node : best), this.node);
      if (links(witness)) {
        this.judgement = await this.getFrom(witness, "/v1/tolerance").catch(() => null);
        if (!this.#stop.signal.aborted) this.#emit("status", this.statuses);
      }
      const pauseMs = this.judgement === undefined ? POLL_MS / 10 : POLL_MS;
      await sleep(document.hidden ? POLL_MS * HIDDEN_SLOWDOWN : pauseMs);
    }
  }

  async #poll(node) {
    const entry = this.statuses.get(node.index);
    const sentMs = performance.now();
    this.#polls.set(node.index, { ...this.#polls.get(node.index), sentMs });
    try {
      const status = await this.#requestInTime(node.url + STATUS, () => this.#delayMs());
      this.#updateStatus(entry, true, { status, error: null });
    } catch (error) {
      if (this.#stop.signal.aborted) return;
      // An error response still counts as reachable: a node's API serves what it has while its consensus process is down.
      if (error instanceof Problem) this.#updateStatus(entry, true, { status: null, error: error.message });
      else this.#updateStatus(entry, false, { status: null, error: "it does not answer" });
    }
    this.#polls.set(node.index, { tookMs: performance.now() - sentMs });
    this.#emit("status", this.statuses);
  }

  #updateStatus(entry, ok, fields) {
    if (entry.ok !== ok) {
      if (entry.ok === false) {
        entry.back_ms = Date.now();
        if (entry.index !== this.node.index) {
          this.#setNotice("back", `node ${entry.index} is back (gone ${formatClock(entry.gone_ms)} to ${formatClock(entry.back_ms)}); reading from node ${this.node.index}`);
        }
      }
      entry.since_ms = Date.now();
      if (ok === false) entry.gone_ms = entry.since_ms;
    }
    Object.assign(entry, { ok }, fields);
  }

  // After a poll of `node`: switch to a better node if the current one is unreachable or behind.
  #switchIfNeeded(node) {
    if (node !== this.node) return this.#reportCatchUp(node);
    const current = this.statuses.get(node.index);
    const best = this.#rankedOthers().find((other) => this.statuses.get(other.index).ok === true);
    if (current.ok === false) {
      if (best) this.#switchTo(best);
      else this.#setNotice("lost", `node ${node.index} has not answered this page since ${formatClock(current.gone_ms)}${this.nodes.length > 1 ? ", and no other node answers" : ""}: trying again each second`);
      return;
    }
    const bestStatus = best && this.statuses.get(best.index).status;
    if (current.ok && !current.status && bestStatus) {
      this.#switchTo(best, `node ${node.index} answers, but does not know where the ledger is: reading from node ${best.index}`);
    } else if (current.status && bestStatus && bestStatus.header_time_ms - current.status.header_time_ms > BEHIND_MS) {
      this.#switchTo(best, `node ${node.index} is ${bestStatus.committed_height - current.status.committed_height} blocks behind: reading from node ${best.index}`);
    }
  }

  // Report when the node that the page last switched away from has caught up.
  #reportCatchUp(node) {
    const [currentStatus, previousStatus] = [this.statuses.get(this.node.index).status, this.statuses.get(node.index).status];
    if (this.notice.kind !== "switched" || node !== this.#previousNode || !currentStatus || !previousStatus) return;
    if (currentStatus.header_time_ms - previousStatus.header_time_ms < BEHIND_MS / 2) {
      this.#setNotice("back", `node ${node.index} has caught up; reading from node ${this.node.index}`);
    }
  }

  #switchTo(node, sentence) {
    const previous = this.node;
    if (node === previous) return;
    this.#previousNode = previous;
    this.node = node;
    const goneMs = this.statuses.get(previous.index).gone_ms ?? Date.now();
    this.#setNotice("switched", sentence ?? `node ${previous.index} has not answered this page since ${formatClock(goneMs)}: reading from node ${node.index}`);
    this.#stay.abort();
    this.#stay = new AbortController();
  }

  // ---- following the ledger

  async #followEvents() {
    let delay = RETRY_MS;
    while (!this.#stop.signal.aborted) {
      while (document.hidden) await visibilityChange();
      const node = this.node;
      this.#stream = new AbortController();
      try {
        this.#lastEventId ??= await this.#historyStart();
        await this.readEvents("/v1/events", {
          after: this.#lastEventId, signal: this.#stream.signal,
          onOpen: () => { delay = RETRY_MS; this.#onConnected(this.node); },
          onEvent: (event) => this.#onEvent(event),
        });
      } catch { /* on any error the loop reconnects; #watch reports the problem */ }
      if (this.node !== node) continue;
      await sleep(delay);
      delay = Math.min(delay * 2, MAX_RETRY_MS);
    }
  }

  #onConnected(node) {
    const entry = this.statuses.get(node.index);
    if (this.notice.kind === "connecting") this.#setNotice("connected", `connected to node ${node.index}`);
    else if (this.notice.kind === "lost") {
      this.#setNotice("back", `node ${node.index} is back${entry.gone_ms ? ` (it had not answered this page since ${formatClock(entry.gone_ms)})` : ""}: reading from it`);
    }
  }

  #onEvent(event) {
    if (this.#lastEventId !== null && event.id <= this.#lastEventId) return;
    this.#lastEventId = event.id;
    this.history.add(event);
    this.hasHistory ||= event.time_ms >= this.#newestTaskMs;
    this.#emit("event", event);
  }

  // Return the event id after which the page's history starts. No route maps a time to an event id, but a task's stream
  // begins with its opening event. So start just before the opening of the newest task that is older than five minutes,
  // or of the oldest task listed if none is that old.
  async #historyStart() {
    const horizon = this.now() - EventHistory.SPAN_MS;
    const tasks = await this.list("/v1/tasks", { stopAt: (task) => task.opened_ms < horizon });
    const oldest = tasks.at(-1);
    this.hasHistory = !oldest;
    if (!oldest) return 0;
    this.#newestTaskMs = tasks[0].opened_ms;
    let firstId = 0;
    const stop = new AbortController();
    await this.readEvents(`/v1/tasks/${oldest.id}/events`, {
      after: 0, signal: stop.signal, onEvent: (event) => { firstId ||= event.id; stop.abort(); },
    }).catch((error) => { if (!firstId) throw error; });
    return Math.max(0, firstId - 1);
  }

  async #syncClock() {
    while (!this.#stop.signal.aborted) {
      const sentMs = Date.now();
      try {
        const info = await this.get("/v1/info");
        this.info = info;
        // The node read its clock at some time during the request. So a slow answer corrects ours only as far as it must.
        this.#clockOffset = Math.min(info.time_ms - sentMs, Math.max(info.time_ms - Date.now(), this.#clockOffset));
      } catch { /* #watch reports unreachable nodes */ }
      await sleep(this.info ? CLOCK_SYNC_MS : POLL_MS);
    }
  }

  // ---- notifying listeners

  #setNotice(kind, sentence) {
    if (this.notice.kind === kind && this.notice.sentence === sentence) return;
    this.notice = { kind, node: this.node, sentence, at_ms: Date.now() };
    this.#emit("node", this.notice);
  }

  #emit(type, value) {
    for (const listener of [...this.#listeners[type]]) {
      try {
        listener(value);
      } catch (error) {
        console.error(error); // a bug in one listener must not stop the stream for the others
      }
    }
  }
}
