// The record of a client's link: round trips, rates, when a byte last moved, and whether the client is offline.
// Mirrors edgora.client.network.link. Rates are bytes a millisecond, and a server is named by its base URL.

import { TIE_MS } from "./nearness.js";
import { monotonicMs } from "./waits.js";

/** @typedef {{method: string, path: string, timeoutMs: number, body?: string | Uint8Array<ArrayBuffer>, headers?: Record<string, string>}} HttpRequest */

const MIN_RATE = 4; // the least that counts as moving: half of 64 kbit/s. Simultaneous transfers share it
const SMALL_BYTES = 8_000; // a smaller body measures the round trip, and a larger one the rate
export const LARGE_REPLY_BYTES = 32_000;
const MAX_ROUND_TRIP_MS = 2_000;
const MAX_EXTRA_MS = 15_000; // the most that a transfer's size or age adds to its timeout
const GAP_MS = 500;
const SLOWDOWN = 4;
const BULK_PATH = /\/delivery|\/result|\/chunks\/|\/modules\/|\/kernels\//;
const MAX_STRETCH = 4; // the bytes of any other reply add at most this many timeouts, or a node could drag it out for ever

export class Link {
  upRate = 0;
  downRate = 0;
  movedMs = 0;
  outages = 0; // how many have ended
  nextProbeMs = 0;
  closing = new AbortController();
  /** @type {Set<Transfer>} */ transfers = new Set();
  /** @type {Map<string, number[]>} */ #roundTrips = new Map();
  /** @type {Map<string, number>} when each server last answered within TIE_MS */ #nearMs = new Map();
  /** @type {number | null} */ #offlineSinceMs = null;
  #pastOfflineMs = 0;

  get isOffline() {
    return this.#offlineSinceMs !== null;
  }

  /** The length of all outages so far. */
  get offlineMs() {
    return this.#pastOfflineMs + (this.#offlineSinceMs === null ? 0 : monotonicMs() - this.#offlineSinceMs);
  }

  /** @param {number} outages an earlier value of `outages` */
  wasDownSince(outages) {
    return this.isOffline || this.outages !== outages;
  }

  /** @param {number} sinceMs */
  goOffline(sinceMs) {
    this.#offlineSinceMs ??= sinceMs;
  }

  goOnline() {
    if (!this.isOffline) return;
    this.#pastOfflineMs = this.offlineMs;
    this.#offlineSinceMs = null;
    this.outages += 1;
  }

  /** @param {string} server @param {number} ms */
  addRoundTrip(server, ms) {
    this.#roundTrips.set(server, [...this.#roundTrips.get(server) ?? [], ms].slice(-8));
  }

  /** Whether a large body has been on its way for over a second. */
  get isBusy() {
    return [...this.transfers].some((each) => (each.isUploading || each.isLargeReply) && monotonicMs() - each.beganMs > 1_000);
  }

  /** The shortest recent round trip of each server that has been measured. */
  get roundTrips() {
    return new Map([...this.#roundTrips].map(([server, samples]) => [server, Math.min(MAX_ROUND_TRIP_MS, ...samples)]));
  }

  /** @param {string} server */
  noteNear(server) {
    this.#nearMs.set(server, monotonicMs());
  }

  /** Whether a server has answered so quickly since then that no other can be clearly nearer. @param {string} server @param {number} sinceMs */
  wasNearSince(server, sinceMs) {
    return (this.#nearMs.get(server) ?? -Infinity) >= sinceMs;
  }

  /** The time to connect and get an answer: three round trips. An unmeasured server gets the others'. @param {string} server */
  delayMs(server) {
    const samples = this.#roundTrips.get(server) ?? [...this.#roundTrips.values()].flat();
    return samples.length && 3 * Math.min(MAX_ROUND_TRIP_MS, ...samples);
  }

  /** A generous time for bytes whose progress cannot be seen. @param {number} up @param {number} down */
  allowanceMs(up, down) {
    return up / Math.max(MIN_RATE, this.upRate / 4) + down / Math.max(MIN_RATE, this.downRate / 4);
  }
}

/** One request with its reply. */
export class Transfer {
  beganMs = monotonicMs();
  movedMs = this.beganMs; // up to when it has kept MIN_RATE; one that trickles falls ever further behind
  /** @type {number | null} */ replyBeganMs = null;
  received = 0;
  expected = 0;
  mayBeLarge = false; // set by a race that can compare it with another node's reply
  ending = new AbortController();
  onProgress = () => {};
  #sent = 0;
  #isSentKnown = false;

  /** @param {Link} link @param {string} server @param {HttpRequest} request */
  constructor(link, server, request) {
    this.link = link;
    this.server = server;
    this.request = request;
    this.size = request.body?.length ?? 0;
    link.transfers.add(this);
  }

  get isUploading() {
    return this.size > SMALL_BYTES && this.replyBeganMs === null;
  }

  get isLargeReply() {
    return this.expected > LARGE_REPLY_BYTES;
  }

  get isFlowing() {
    return this.replyBeganMs !== null && monotonicMs() - this.movedMs <= (GAP_MS + this.link.delayMs(this.server)) * (this.#sharers + 1);
  }

  /** Whether its reply is far slower than the link was. */
  get isSlow() {
    const ms = monotonicMs() - (this.replyBeganMs ?? Infinity) - GAP_MS - this.link.delayMs(this.server);
    return SLOWDOWN * this.#sharers * this.received < this.link.downRate * ms;
  }

  /** How much longer it may stand still. The more a repeat would waste, the longer that is. */
  get leftMs() {
    const extraMs = Math.min(Math.max(this.size / 1_000, this.movedMs - this.beganMs), MAX_EXTRA_MS);
    return this.movedMs + Math.max(this.request.timeoutMs, GAP_MS + this.link.delayMs(this.server)) + extraMs - monotonicMs();
  }

  /** The number of transfers in its direction, including itself. */
  get #sharers() {
    return 1 + [...this.link.transfers].filter((other) => other !== this && (this.replyBeganMs === null ? other.isUploading : other.received)).length;
  }

  /** Note how much of the body the server has. If it has never said, as behind a proxy that buffers, assume MIN_RATE. @param {number | null} count */
  confirmSent(count) {
    if (count !== null && !this.#isSentKnown) [this.#isSentKnown, this.#sent] = [true, 0];
    const total = this.#isSentKnown ? count ?? 0 : this.#sent + ((monotonicMs() - this.movedMs) * MIN_RATE) / this.#sharers;
    const more = Math.max(0, Math.min(total, this.size) - this.#sent);
    this.#sent += more;
    this.#move(more);
  }

  /** @param {number} expected the length that the headers state, or 0 */
  beginReply(expected) {
    this.replyBeganMs = this.movedMs = monotonicMs();
    this.expected = expected;
    this.onProgress();
  }

  /** @param {number} count */
  receive(count) {
    this.received += count;
    this.expected = Math.max(this.expected, this.received);
    const { method, path, timeoutMs } = this.request;
    if ((method === "GET" && (this.mayBeLarge || BULK_PATH.test(path))) || this.received <= MAX_STRETCH * timeoutMs * MIN_RATE) this.#move(count);
    this.onProgress();
  }

  /** Add a transfer that a node has answered to the record. */
  measure() {
    const { link, request, size, received } = this;
    const replyBeganMs = this.replyBeganMs ?? this.beganMs;
    const waitedMs = replyBeganMs - this.beganMs;
    if (waitedMs < TIE_MS) link.noteNear(this.server);
    if (size > SMALL_BYTES) link.upRate = size / (1 + waitedMs);
    else if (request.method !== "POST" && !request.path.includes("timeout_ms=")) link.addRoundTrip(this.server, waitedMs); // those wait for the ledger
    if (this.isLargeReply) link.downRate = received / (1 + monotonicMs() - replyBeganMs + link.delayMs(this.server));
    link.goOnline();
  }

  /** @param {unknown} [reason] */
  end(reason) {
    this.link.transfers.delete(this);
    this.ending.abort(reason);
  }

  /** @param {number} count */
  #move(count) {
    this.movedMs = Math.min(monotonicMs(), this.movedMs + (count * this.#sharers) / MIN_RATE);
  }
}
