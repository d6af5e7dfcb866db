// The nodes that a client knows, and requests with failover: one node after another, until one answers.
//
// The nearest node is asked first (nearness.js).
// If a node is slow, or gives an answer that it cannot prove, the client asks the next node, usually within a second. A
// node that failed is asked last for a while. A node is identified by its base URL (`base`). The validators that
// the user did not list stand by, and are enlisted only once all listed nodes have failed.

import { maxFaulty } from "../keys/certificates.js";
import { EdgoraError, isRefusal, NoAnswer, refused, unavailable } from "../wire/errors.js";
import { checkupIfDue, SLOW_MS } from "./checkups.js";
import { race } from "./hedging.js";
import { Link } from "./link.js";
import { ranked, TIE_MS } from "./nearness.js";
import { SILENCE_MESSAGE, Waiter } from "./outages.js";
import { checkLink, SILENCE_MS } from "./probes.js";
import { surveyIfDue } from "./surveys.js";
import { isFromNode } from "./transport.js";
import { monotonicMs, pause } from "./waits.js";
import { LaterEpoch, Trust } from "../keys/trust.js";

/** @import { Report } from "../account/session.js" */
/** @import { HttpRequest } from "./link.js" */
/** @import { Reply } from "./transport.js" */

/**
 * @typedef {object} RequestOptions
 * @property {HttpRequest["body"]} [body]
 * @property {string} [contentType]
 * @property {string} [node] the only node to ask
 * @property {string} [firstNode] the node to ask first
 * @property {number} [timeoutMs] how long the request may stand still
 * @property {number} [longPollMs] how long a node may hold the request open; the next node is asked that much later
 * @property {boolean} [singlePass] whether to give up after one pass over the nodes
 */

/** @typedef {{first?: string, answered?: string}} Turn where an operation that moves from node to node is (turns.js) */

const UNREACHABLE_FIX = "check the URL, and that the node runs";
/** @type {Record<number, string>} */
const PROXY_FIXES = {
  401: "it wants a login",
  403: "ask its operator to admit you",
  413: "raise its limit; in nginx, set `client_max_body_size 65m`",
  503: UNREACHABLE_FIX,
  504: "raise its timeout; in nginx, set `proxy_read_timeout 300s`",
};
const MAX_ATTEMPTS = 4;
const TIMEOUT_MS = 15_000;
const BACKOFF_MS = 300;
// Lower and upper bound of the delay before the next node is asked too.
const MIN_HEDGE_MS = 300;
const MAX_HEDGE_MS = 10_000;
const DEMOTION_MS = 30_000; // how long a node that did not answer is asked last
const SHUNNING_MS = 120_000; // the same for one that answers, but worse than the others
const MAX_REPEATS = 20; // after outages; the request may be what takes the link or the only node down
const MAX_BUSY_MS = 60_000; // how long to keep retrying a request that nodes refuse because they are busy
const BUSY_RETRY_MS = 5_000; // the longest wait for a busy node if other nodes refused for another reason
const PLAIN_URL = /^https?:\/\/[\w.:[\]-]+(\/[\w.~%/-]*)?$/; // a server chooses its own URL; a query would cut our paths off
const LOGIN_STATUSES = [401, 403, 407];

/** Validate the node URLs and strip trailing slashes. @param {string | string[]} nodes */
export function nodeUrls(nodes) {
  const urls = [nodes].flat().map((url) => url.replace(/\/+$/, ""));
  if (urls.some((url) => /[@?]/.test(url))) throw refused("a node's URL has a password or query", { field: "node", fix: "leave it out: fetch takes no password" });
  const invalid = urls.length ? urls.find((url) => !/^https?:\/\//.test(url)) : ""; // an empty list is invalid too
  if (invalid !== undefined) throw refused(`node '${invalid}' is not a URL`, { field: "node", fix: "give it as http://127.0.0.1:8100" });
  return urls;
}

/** @param {Reply} reply @param {string} request */
function errorFromReply({ status, text }, request) {
  let problem;
  try {
    problem = JSON.parse(text);
  } catch {
    problem = null; // HEAD has no body; a proxy does not send problem+json
  }
  if (!problem?.code) {
    const fix = PROXY_FIXES[status];
    if (fix && text) return new EdgoraError(status === 413 ? "too_large" : status < 500 ? "bad_request" : "unavailable", `${request}: HTTP ${status} from a proxy in front of the node`, { field: "proxy", fix });
    if (status === 404) return new EdgoraError("not_found", `${request}: HTTP 404`);
    return new EdgoraError(status < 500 ? "bad_request" : "unavailable", `${request}: HTTP ${status}`);
  }
  return new EdgoraError(problem.code, problem.detail, { ...problem, retryAfterS: problem.retry_after_s ?? null });
}

/** Private members begin with `_`, because a `view` could not reach those with `#`. */
export class Nodes {
  link = new Link();
  /** @type {Waiter | undefined} set in a view whose requests wait through outages */
  waiter;
  /** @type {AbortSignal | undefined} set in a view whose requests can be stopped */
  signal;
  /** @type {Turn | undefined} set in the view of an operation that moves from node to node */
  turn;
  /** @type {Trust | null} */
  _trust = null;
  /** @type {Map<string, number>} nodes that are asked last for now, and until when */
  _demoted = new Map();
  _nearest = ""; // as the surveys have found it
  /** @type {import("./nearness.js").FirstSurvey | null} set while a new client looks for its nearest node */
  firstSurvey = null;
  nextSurveyMs = 0; // when the client may next look for a nearer node
  surveyedMs = 0; // when it last measured all nodes
  isNew = true; // whether it has yet to hear from f + 1 nodes
  /** @type {Map<string, {genesisId: string, server: unknown}>} who each node says that it is */
  identities = new Map();
  /** @type {Set<string>} nodes that were silent while a later one answered; they are asked after the others until they answer */
  overtaken = new Set();
  /** @type {Map<string, {path: string, missedMs: number}>} by node, a delivery that another has made in its place */
  missed = new Map();
  /** @type {Map<string, number>} by node, how many of those there have been in a row */
  misses = new Map();
  // Moving average of recent latency. Under load all nodes are slow, so asking more of them early would not help.
  latencyMs = 0;
  /** @type {Set<string>} nodes that gave a good answer and were not demoted since */
  responsive = new Set();
  development = false; // whether the node runs in development mode, with a faucet
  silenceReported = false; // whether the user was told that no node answers
  /** @type {Report} called to report that no node answers */
  report = () => {};
  onlyGivenNodes = false; // whether the user forbids that other servers take the place of the given nodes
  /** @type {string[]} the validators' certified URLs */
  _members = [];
  /** @type {string[]} the members that are not in `nodes` yet */
  standby = [];
  /** @type {string[]} those of `nodes` that the user did not give */
  _enlisted = [];
  /** @type {Set<string>} those of `_demoted` that an answer does not restore */
  shunned = new Set();
  wasSlow = false; // whether a request has been slow since the nodes were last compared
  nextCheckupMs = 0; // when they may be compared again
  nextClockCheckMs = 0; // the same for their clocks

  /**
   * @param {string[]} nodes base URLs, in the user's order
   * @param {string | null} pinned the only genesis id to accept; null accepts the first
   */
  constructor(nodes, pinned) {
    this.nodes = nodes;
    this.pinned = pinned;
  }

  /** The consortium that the client trusts. Throws before `connect`. */
  get trust() {
    if (!this._trust) throw unavailable("not connected yet");
    return this._trust;
  }

  /** Return this object with another `waiter`, `signal` or `turn`. All other state is shared. @param {{waiter?: Waiter, signal?: AbortSignal, turn?: Turn}} own @returns {this} */
  view(own) {
    return new Proxy(this, { get: (shared, name, view) => Reflect.get(Object.hasOwn(own, name) ? own : shared, name, view) });
  }

  /** Return a view whose requests wait while the client is offline. @param {Report} report */
  patient(report) {
    return this.view({ waiter: new Waiter(report) });
  }

  throwIfStopped() {
    this.signal?.throwIfAborted();
    this.link.closing.signal.throwIfAborted();
  }

  /** The clock for the client's own limits on a wait. It stands still while an outage is waited for. */
  waitClockMs() {
    return monotonicMs() - (this.waiter && this.waiter.givenUpOn !== this.link.outages ? this.link.offlineMs : 0);
  }

  /** The nodes whose silence means that the client is offline. None before `connect`, so that a wrong address fails quickly. */
  get witnesses() {
    return this._trust ? [...this.nodes, ...this.standby] : [];
  }

  /**
   * Run a `race`. One that meets an outage is repeated after it, and the caller sees only that, so it blames nobody.
   * @param {string[]} servers @param {HttpRequest} request
   */
  async exchange(servers, request, enough = 1, hedgeMs = MAX_HEDGE_MS, fansOut = false) {
    const { link, signal } = this;
    for (let repeats = 0, wasBroken = false; ; repeats += 1) {
      const { outages } = link;
      const answers = await race(this, servers, request, enough, hedgeMs, fansOut);
      this.throwIfStopped();
      const failed = answers.filter(([, reply]) => reply && !isFromNode(reply));
      if (!failed.length || !this.witnesses.length || repeats === MAX_REPEATS) return answers;
      if (answers.some(([, reply]) => isFromNode(reply) && reply.status < 300)) {
        return link.wasDownSince(outages) ? answers.filter((answer) => !failed.includes(answer)) : answers;
      }
      const [[index, reply]] = failed;
      const serverAnswers = !link.isOffline && await checkLink(link, servers[index], this.witnesses, { signal });
      this.throwIfStopped();
      if (link.isOffline && !(await this.waiter?.untilOnline(this))) return answers;
      if (link.outages !== outages) continue;
      if (wasBroken || !serverAnswers || !(reply && "reason" in reply && reply.isBroken)) return answers;
      wasBroken = true; // only the connection has failed, as when the device changes its network
    }
  }

  /** The nodes that the user gave, in the user's order. */
  get given() {
    return this.nodes.filter((url) => !this._enlisted.includes(url));
  }

  get hasChoice() {
    return this.nodes.length - this._enlisted.length > 1;
  }

  /** The given node that is first by its round trip, whether or not it works. */
  get nearestNode() {
    return [this.firstSurvey?.best ?? "", this._nearest].find((url) => this.isOwn(url)) ?? this.nodes[0];
  }

  /** The given nodes, the nearest first. */
  get byNearness() {
    const { nearestNode, given, link } = this;
    return [nearestNode, ...ranked(given.filter((url) => url !== nearestNode), new Map([...link.roundTrips].filter(([url]) => this.isOwn(url))))];
  }

  /** @param {string} url */
  putFirst(url) {
    if (this.isOwn(url)) this._nearest = url;
  }

  /** @param {string} url @param {any} info its answer to /v1/info */
  identify(url, info) {
    if (typeof info?.genesis_id === "string") this.identities.set(url, { genesisId: info.genesis_id, server: info.server });
  }

  /** Whether a node says that it serves this client's consortium. Before the first use, any may. @param {string} url */
  isOwn(url) {
    const identity = this.nodes.includes(url) && this.identities.get(url);
    return Boolean(identity && (this.pinned === null || identity.genesisId === this.pinned));
  }

  /** Return the nodes in the order in which to ask them, or with `first` in the same circle from there. @param {string} [first] */
  urlsInOrder(first) {
    if (this.nodes.length === 1) return this.nodes;
    const withLast = (/** @type {string[]} */ urls, /** @type {Set<string> | Map<string, number>} */ last) => urls.sort((a, b) => Number(last.has(a)) - Number(last.has(b)));
    const order = withLast([...new Set([...this.byNearness, ...this.nodes])], this.overtaken);
    const start = Math.max(0, order.indexOf(first ?? ""));
    return withLast([...order.slice(start), ...order.slice(0, start)], this._demoted);
  }

  /** The node to ask first. */
  get firstNode() {
    return this.urlsInOrder(this.turn?.first)[0];
  }

  /** Look in the background for a sick node or a nearer one, if that is due. */
  lookAround() {
    if (this.link.closing.signal.aborted) return;
    for (const look of [checkupIfDue, surveyIfDue]) look(this).catch(() => {}); // only the user's `report` can throw, and nobody waits here
  }

  /** Remember the validators' certified URLs, for the case that all nodes fail. @param {string[]} urls */
  learnMembers(urls) {
    if (this.onlyGivenNodes) return;
    this._members = [...new Set(urls.filter((url) => PLAIN_URL.test(url)))];
    this.standby = this._members.filter((url) => !this.nodes.includes(url));
  }

  /** From now on, ask the validators that stood by as well. Those that have left or moved since are dropped. */
  enlistStandby() {
    if (!this.standby.length) return;
    const kept = this.nodes.filter((url) => this._members.includes(url) || !this._enlisted.includes(url));
    this._enlisted = [...this._enlisted.filter((url) => kept.includes(url)), ...this.standby];
    [this.nodes, this.standby] = [[...kept, ...this.standby], []];
    for (const url of kept) this.overtaken.add(url);
    this.report("waiting", `${this.nodes[0]} is in trouble; asking the other validators too`);
  }

  /**
   * Return how many servers these nodes are at least. A given URL may be another name of an enlisted node.
   * @param {Set<string>} urls
   */
  countDistinct(urls) {
    const given = [...urls].filter((url) => this.nodes.includes(url) && !this._enlisted.includes(url));
    return Math.max(given.length, this._members.filter((url) => urls.has(url)).length);
  }

  /** Ask a node last for a while. @param {string} base */
  demoteNode(base) {
    if (this.link.isOffline) return;
    this.responsive.delete(base);
    this._demoted.set(base, Math.max(monotonicMs() + DEMOTION_MS, this._demoted.get(base) ?? 0));
  }

  /** Ask a node last for a longer while, whatever it answers. @param {string} base @param {string} reason goes on from its URL */
  shunNode(base, reason) {
    const isNews = this.nodes.includes(base) && !this.shunned.has(base);
    this._demoted.set(base, monotonicMs() + SHUNNING_MS);
    this.shunned.add(base);
    if (isNews) this.report("waiting", `${base} ${reason}; asking other nodes first`);
  }

  /** End the demotion of a node that has answered. @param {string} base */
  _restore(base) {
    this.overtaken.delete(base);
    if (!this.shunned.has(base)) this._demoted.delete(base);
  }

  /** @param {string} base */
  isDemoted(base) {
    return this._demoted.has(base);
  }

  /**
   * Send a request to `node`, or to the known nodes in turn until one answers. Return the body of a 2xx reply.
   *
   * If the first node is slow, the next one is asked too, so every request must be idempotent. After no answer, 429,
   * 503 or 504, the request is retried a few times. Any other error is thrown only when no node gives a good answer,
   * because a single node may be behind or lie.
   * @param {string} method
   * @param {string} path
   * @param {RequestOptions} [options]
   * @returns {Promise<string>}
   */
  async ask(method, path, options) {
    const [[, text]] = await this.askSeveral(method, path, (/** @type {string} */ text) => text, options);
    return text;
  }

  /**
   * Like `ask`, but return the first `enough` good answers as [node, value] pairs, or fewer if too few nodes have one.
   * @template T
   * @param {string} method
   * @param {string} path
   * @param {(text: string) => T} accept parses an answer; throws if it is malformed or its proof fails
   * @param {RequestOptions & {enough?: number, among?: string[]}} [options] `among` lists the nodes to ask, in order,
   *   instead of the known nodes
   * @returns {Promise<[string, T][]>}
   */
  async askSeveral(method, path, accept, { node, among = node ? [node] : undefined, firstNode, singlePass = false, ...options } = {}) {
    for (let attempt = 0, busyMs = 0; ; ) {
      for (const [base, until] of this._demoted) if (until <= monotonicMs()) this._demoted.delete(base);
      for (const base of this.shunned) if (!this._demoted.has(base)) this.shunned.delete(base);
      this.lookAround();
      if (this.nodes.every((base) => this._demoted.has(base))) this.enlistStandby();
      const hasStandby = !among && this.standby.length > 0;
      const candidates = among ?? this.urlsInOrder(this.turn?.first);
      const order = [...new Set(firstNode ? [firstNode, ...candidates] : candidates)];
      const beganMs = monotonicMs();
      const shortTimeoutMs = (options.longPollMs ?? 0) + Math.max(SILENCE_MS, 8 * this.latencyMs);
      const isFirstPlainGet = method === "GET" && !attempt && !options.longPollMs && !singlePass;
      const useShortTimeout = (isFirstPlainGet || hasStandby) && shortTimeoutMs < (options.timeoutMs ?? TIMEOUT_MS);
      const attemptOptions = useShortTimeout ? { ...options, timeoutMs: shortTimeoutMs } : options;
      // A new client cannot tell which nodes are near. A first use takes its consortium from the user's first node.
      const { enough = 1 } = options;
      const isVerified = enough > 1 || (!this._trust && this.pinned !== null);
      const fansOut = this.isNew && this.hasChoice && isVerified && isFirstPlainGet && !among && order.length > enough;
      const { accepted, problems } = await this._runPass(method, path, accept, order, attemptOptions, fansOut);
      if (accepted.length) {
        this.silenceReported = false;
        if (!among && this.turn) [[this.turn.answered]] = accepted;
        if (this.hasChoice && problems.some(({ code }) => code === "not_found")) this.wasSlow = true; // one node may lag
        return accepted;
      }
      const refusals = problems.filter(isRefusal);
      // Throw the most telling error: a refusal before an outage, and not_found last among the refusals.
      const bestError = refusals.find(({ code }) => code !== "not_found") ?? refusals[0] ?? problems[0];
      if (this.link.isOffline && monotonicMs() - beganMs >= SILENCE_MS) throw bestError;
      if (hasStandby && !this.link.isOffline && bestError.code !== "too_many" && !refusals.length) {
        this.enlistStandby();
        continue;
      }
      const noAnswer = bestError instanceof NoAnswer;
      const busy = problems.find(({ code }) => code === "too_many");
      // A busy node may accept what the others refused, so after a refusal it gets one wait (while busyMs is 0).
      if (busy && busyMs < (isRefusal(bestError) ? 1 : MAX_BUSY_MS)) {
        const waitMs = Math.min((busy.retryAfterS ?? 1) * 1000, isRefusal(bestError) ? BUSY_RETRY_MS : MAX_BUSY_MS / 2);
        busyMs += waitMs;
        await pause(waitMs, this.link.closing.signal);
        continue;
      }
      attempt += 1;
      if (singlePass || isRefusal(bestError) || attempt === MAX_ATTEMPTS) throw bestError;
      if (noAnswer && !this.silenceReported && monotonicMs() - beganMs >= SILENCE_MS) {
        this.silenceReported = true;
        this.report("waiting", SILENCE_MESSAGE);
      }
      await pause(BACKOFF_MS * attempt);
    }
  }

  /**
   * Ask each node of `order` at most once. Return the accepted answers with their nodes, and the other nodes' errors.
   * @template T
   * @param {string} method
   * @param {string} path
   * @param {(text: string) => T} accept
   * @param {string[]} order
   * @param {RequestOptions & {enough?: number}} options
   * @param {boolean} fansOut whether to ask all nodes unless the first ones are near
   */
  async _runPass(method, path, accept, order, { body, contentType = "application/json", timeoutMs = TIMEOUT_MS, longPollMs = 0, enough = 1 }, fansOut) {
    /** @type {[string, T][]} */
    const accepted = [];
    /** @type {EdgoraError[]} */
    const problems = [];
    /** @type {Record<string, string>} */
    const headers = body === undefined ? {} : { "Content-Type": contentType };
    while (order.length && accepted.length < enough) {
      const { outages } = this.link;
      const beganMs = monotonicMs();
      const hedgeMs = Math.min(longPollMs + Math.max(MIN_HEDGE_MS, 2 * this.latencyMs), MAX_HEDGE_MS);
      const answers = await this.exchange(order, { method, path, timeoutMs, body, headers }, Math.min(enough - accepted.length, order.length), fansOut ? TIE_MS : hedgeMs, fansOut);
      const firstAnswered = answers.some(([index, reply]) => index === 0 && reply && "status" in reply);
      if (firstAnswered && method !== "PUT" && !longPollMs && !this.link.wasDownSince(outages)) { // ignore uploads, long polls and dead nodes
        this.latencyMs = (3 * this.latencyMs + monotonicMs() - beganMs) / 4;
      }
      const isOvertaken = answers.some(([index, reply]) => index === 0 && !reply);
      const isJudged = !fansOut && !this.link.wasDownSince(outages);
      if (isJudged && (isOvertaken || (method !== "PUT" && monotonicMs() - beganMs > longPollMs + SLOW_MS))) this.wasSlow = true;
      const lastGood = Math.max(...answers.map(([index, reply]) => (reply && "status" in reply && reply.status < 300 ? index : 0)));
      for (const [index, reply] of answers) {
        const base = order[index];
        if (!reply) { // slow but perhaps healthy, so it is not demoted
          if (isJudged && index < lastGood && this.nodes.includes(base)) this.overtaken.add(base);
        } else if ("reason" in reply) {
          problems.push(new NoAnswer(`${method} ${base}${path}: ${reply.reason}`, UNREACHABLE_FIX));
          this.demoteNode(base);
        } else if (LOGIN_STATUSES.includes(reply.status) && this._enlisted.includes(base)) { // the user has no login there
          problems.push(new NoAnswer(`${method} ${base}${path}: HTTP ${reply.status}`, UNREACHABLE_FIX));
          this.demoteNode(base);
        } else if (reply.status >= 300) {
          this._restore(base);
          problems.push(errorFromReply(reply, `${method} ${base}${path}`));
        } else {
          try {
            accepted.push([base, await this._acceptAnswer(base, accept, reply.text)]);
            this._restore(base);
            this.responsive.add(base);
          } catch (error) {
            this.throwIfStopped();
            const invalidAnswer = new NoAnswer(`the answer of ${base} to ${path} is invalid: ${error}`);
            problems.push(error instanceof EdgoraError ? error : invalidAnswer);
            this.demoteNode(base);
          }
        }
      }
      const asked = new Set(answers.flatMap(([index, reply]) => (reply || accepted.length ? [index] : []))); // a dropped copy may be the only good one
      order = order.filter((_, index) => !asked.has(index));
    }
    return { accepted, problems };
  }

  /**
   * Return `accept(text)`. If the answer was certified in an unknown epoch, learn that epoch's validators first.
   * @template T
   * @param {string} base
   * @param {(text: string) => T} accept
   * @param {string} text
   */
  async _acceptAnswer(base, accept, text) {
    for (;;) {
      try {
        return accept(text);
      } catch (error) {
        if (!(error instanceof LaterEpoch)) throw error;
        await this.learnEpochs(error.epoch, base);
      }
    }
  }

  /**
   * Fetch and verify the handovers up to `epoch`. In a handover, an epoch's validators certify those of the next.
   * @param {bigint} epoch
   * @param {string} [firstNode] the node to ask first
   */
  async learnEpochs(epoch, firstNode) {
    const { trust } = this;
    while (trust.epoch < epoch) {
      const nextEpoch = trust.epoch + 1n;
      await this.askSeveral("GET", `/v1/epochs/${nextEpoch}`, (text) => {
        // A concurrent call may have learnt this epoch already.
        if (trust.epoch < nextEpoch) trust.addHandover(JSON.parse(text).handover ?? "");
      }, { firstNode, singlePass: true }).catch((error) => {
        throw error instanceof EdgoraError && error.code === "not_found" ? new LaterEpoch(epoch) : error;
      });
    }
  }

  /**
   * GET a path of the REST API and parse the JSON.
   * @param {string} path
   * @param {string} [node]
   * @returns {Promise<any>}
   */
  async get(path, node) {
    const [[, answer]] = await this.askSeveral("GET", path, JSON.parse, { node });
    return answer;
  }

  /**
   * How many nodes to ask so that at least one is honest (f + 1). The newest of their certified answers is not stale.
   */
  get weakQuorumSize() {
    return maxFaulty(this.trust.validators.length) + 1;
  }

  /** Fetch the genesis document and pin its id. From then on no other consortium is accepted. @param {Report} report */
  async connect(report) {
    for (;;) {
      const [[url, info]] = await this.askSeveral("GET", "/v1/info", JSON.parse, { firstNode: this.pinned === null ? this.nodes[0] : undefined });
      try {
        const trust = new Trust(info.genesis, this.pinned);
        this._trust ??= trust; // an earlier one has the terms and handovers that are proven so far
        this.development = info.development;
        this.identify(url, info);
        break;
      } catch (error) {
        if (!isRefusal(error) || this.nodes.length === 1) throw error;
        // This node serves another consortium, or a malformed document. Drop it, and ask the others.
        this.nodes = this.nodes.filter((_, index) => index !== this.nodes.indexOf(url));
      }
    }
    if (this.pinned === null) report("trust", `first use: trusting consortium ${this._trust.id} on the node's word`);
    this.pinned = this._trust.id;
  }
}
