// A client's cached knowledge of a platform, and the queries that fill the cache.
//
// While the cache is fresh, the client sends a task without any query first. If the cache turns out to be stale, a node
// refuses or does not answer; the client then clears the cache and queries again.

import { bigEndian, concat, hex0x, utf8 } from "../wire/bytes.js";
import { isTransient, NoAnswer, NoQuorum, untrusted } from "../wire/errors.js";
import { checkClocks, MAX_SKEW_MS } from "../network/checkups.js";
import { TIE_MS } from "../network/nearness.js";
import { Nodes } from "../network/nodes.js";
import { SILENCE_MESSAGE } from "../network/outages.js";
import { EventFeed } from "../network/transport.js";
import { Turns } from "../network/turns.js";
import { monotonicMs, pause } from "../network/waits.js";
import { unpack } from "../wire/msgpack.js";
import { Upload } from "../wire/structures.js";

/** @import { Octets } from "../wire/bytes.js" */
/** @import { EdgoraError } from "../wire/errors.js" */
/** @import { Wallet } from "../keys/wallet.js" */
/** @import { Jwe } from "../keys/sealing.js" */
/** @import { ProvenValue } from "../keys/trust.js" */
/** @import { OfferFields } from "../wire/structures.js" */
/** @import { Progress } from "../types/index.d.ts" */

/** @typedef {(stage: string, sentence: string, more?: Omit<Progress, "stage" | "sentence">) => void} Report reports progress to the user */
/**
 * @typedef {{fetchedMs: number, info: any, servers: any[]}} Listing `info` is as a node reported it; `servers` are certified
 *   by a quorum
 */

/** @typedef {{height: number, items: any[], proofs: ProvenValue[]}} ListedServers */
/** @typedef {{offer: OfferFields, envelope: Jwe, contentKey: Octets, bringFiles?: import("./orders.js").BringFiles, preferences?: import("./orders.js").Preferences}} SealedInput */

const ACCOUNT_KEY_PREFIX = utf8("m/a/"); // followed by an address, an account's key in the ledger's state
const RETRY_MS = 300;
const MAX_RETRY_MS = 3_000;
const WAIT_PER_PAUSE = 4; // a pause is a quarter of the wait so far, so a short outage is not made much longer
const CONTACT_CHECK_MS = 3_000;
const [FRESH_ROUND_TRIPS, MAX_FRESH_MS] = [8, 2_000]; // a listing from far nodes counts as new for so many of their round trips
export const CACHE_TTL_MS = 60_000; // how long cached data counts as fresh

/**
 * Return a sentence that tells the user why the client waits. It is cut before "; since N ms", which changes every time.
 * @param {EdgoraError} cause
 */
export const waitMessage = (cause) =>
  cause instanceof NoAnswer ? SILENCE_MESSAGE : cause.detail.split("; since ")[0];

/** Of two answers, return the one from the later block. @template {{height: number | bigint}} T @param {T} a @param {T} b */
const newer = (a, b) => (a.height >= b.height ? a : b);

/** One client's view of a platform. */
export class Session extends Nodes {
  /** @type {Listing | null} */
  _listing = null;
  _freshMs = 0; // how long the listing counts as new
  /** @type {ProvenValue | null} the proof of the account that came with the first listing, until a voucher uses it */
  earlyAccount = null;
  earlyUntilMs = 0; // when that proof is too old
  /** @type {Map<string, number>} by file, how often it has kept a task from the nearest server (files/holders.js) */
  farUses = new Map();
  /** @type {Map<unknown, unknown>} by server, those that it last said were distant from it */
  distantServers = new Map();
  /** Whether the last listing had the URLs of at most f validators. An honest node with a quorum knows more. */
  areMembersHidden = false;
  /** @type {bigint | null} what the account had free when a node last said so */
  freeWei = null;
  _nextContactCheckMs = 0; // when `leaveIfCutOff` may ask again
  _lastAcceptedMs = 0; // when the ledger last accepted one of our tasks, which showed a quorum and enough funds
  /** The highest cap that this key is known to have signed, in wei. No claim above it is believed (vouchers.js). */
  maxOwedWei = 0n;
  /** @type {Set<string>} the URLs of the modules that we have uploaded */
  storedModules = new Set();
  /** @type {Map<string, SealedInput>} sealed inputs by task, to re-upload */
  sealedInputs = new Map();
  /** The results that were returned on one server's word, by task (tasks/lies.js). */
  unchecked = { deliveredMs: /** @type {Map<string, number>} */ (new Map()), lookedMs: 0 };
  /** @type {Set<string>} "task executor" pairs: this executor has had the task's input directly from us */
  directUploads = new Set();
  hasLeanTransfers = false; // whether the nodes take raw uploads; if a node lies about it, they refuse the upload
  hasWorkingRules = false; // whether an upgrade to the rules that new tasks need is proven (working-rules.js)
  isKeyKept = false; // whether the user's key outlives this client
  reportsProgress = false; // whether the user has set `onEvent`, and so wants the ledger's events

  /**
   * @param {string[]} nodes
   * @param {Wallet} wallet
   * @param {string | null} pinned the only genesis id to accept; null accepts the first one seen
   * @param {Record<number, string>} serverUrls URLs by server id, to use instead of the servers' public URLs
   */
  constructor(nodes, wallet, pinned, serverUrls) {
    super(nodes, pinned);
    this.wallet = wallet;
    this.address = hex0x(wallet.address);
    this.serverUrls = serverUrls;
    this.feed = new EventFeed(() => this.firstNode);
  }

  /** Whether the cache can be relied on: the ledger accepted one of our tasks within CACHE_TTL_MS. */
  get isCacheFresh() {
    const age = Date.now() - this._lastAcceptedMs;
    return age >= 0 && age < CACHE_TTL_MS;
  }

  /** Record that the ledger has just accepted one of our tasks. */
  recordAccepted() {
    this._lastAcceptedMs = Date.now();
  }

  /** Clear the cache. */
  clearCache() {
    this._listing = null;
    this._lastAcceptedMs = 0;
    this.storedModules.clear();
    this.responsive.clear();
  }

  /**
   * Return the platform's info and servers, from the cache if it is younger than `maxAgeMs`.
   * @param {number} [maxAgeMs]
   * @returns {Promise<Listing>}
   */
  async getListing(maxAgeMs = 0) {
    const age = Date.now() - (this._listing?.fetchedMs ?? 0);
    if (this._listing && age >= 0 && age < Math.max(maxAgeMs, this._freshMs)) return this._listing;
    this.responsive.clear();
    const askedMs = Date.now();
    const early = this.isNew && this.hasChoice && !this.maxOwedWei ? this.fetchAccountProof().catch(() => null) : null; // a voucher that needs it asks again
    // With several nodes, each of these waits for one that may be far.
    const [{ answers, fetchedMs }, listed, account] = await Promise.all([this._fetchInfos(), this.hasChoice ? this._fetchServers() : null, early]);
    if (this.isNew) [this.isNew, this.earlyAccount, this.earlyUntilMs] = [false, account, monotonicMs() + MAX_FRESH_MS];
    const clockSkew = (/** @type {any} */ info) => Math.abs(info.time_ms - fetchedMs);
    // A node may lie about the time, so take the answer closest to our own clock.
    const sound = answers.filter(([base]) => !this.shunned.has(base));
    const info = (sound.length ? sound : answers).map(([, answer]) => answer).reduce((a, b) => (clockSkew(a) <= clockSkew(b) ? a : b));
    const servers = this._certifiedServers(listed ?? await this._fetchServers(), info.time_ms);
    await Promise.all(servers.map(async (server) => { server.admitted &&= await this._isAdmitted(server.id); }));
    const urls = new Map(servers.map((server) => [server.signer, this.serverUrl(server)]));
    const memberUrls = this.trust.validators.flatMap((address) => urls.get(hex0x(address)) ?? []);
    this.learnMembers(memberUrls);
    this.areMembersHidden = !this.onlyGivenNodes && memberUrls.length < this.weakQuorumSize;
    for (const [url, { server, distant_servers: distant }] of answers) { // no server speaks for another
      if (servers.every((each) => this.serverUrl(each) !== url || each.id === server)) this.distantServers.set(server, distant);
    }
    const clocksAgree = answers.every(([, { time_ms: ms }]) => askedMs - MAX_SKEW_MS <= ms && ms <= fetchedMs + MAX_SKEW_MS);
    if (!clocksAgree && await checkClocks(this)) return this.getListing();
    this._listing = { fetchedMs, info, servers };
    const farMs = this.hasChoice ? Math.max(...answers.map(([url]) => this.link.roundTrips.get(url) ?? 0)) : 0;
    this._freshMs = farMs >= 2 * TIE_MS ? Math.min(FRESH_ROUND_TRIPS * farMs, MAX_FRESH_MS) : 0;
    return this._listing;
  }

  /** Return what up to f + 1 nodes say of the platform, and when they had said it. */
  async _fetchInfos() {
    const answers = await this.askSeveral("GET", "/v1/info", JSON.parse, { enough: this.weakQuorumSize });
    for (const [url, info] of answers) this.identify(url, info);
    return { answers, fetchedMs: Date.now() };
  }

  /** Whether a server's admission is proven, for a state that is no older than its advert's. @param {number} server */
  async _isAdmitted(server) {
    const proven = await this.fetchStateProof(hex0x(concat(utf8("m/A/"), bigEndian(server, 2)))).catch(() => null);
    if (!proven?.value || proven.height < this.trust.provenHeightOf(server)) return false;
    return /** @type {unknown[]} */ (unpack(proven.value))[0] === true;
  }

  /** Return the newest list of servers that up to f + 1 nodes prove. @returns {Promise<ListedServers>} */
  async _fetchServers() {
    const answers = await this.askSeveral("GET", "/v1/servers?read=certified", (text) => {
      const { items, height, proof } = JSON.parse(text);
      const proofs = this.trust.verifyStates(proof ?? "", { multiKey: true });
      this.trust.verifyServers(items, proofs, 0);
      return { height, items, proofs };
    }, { enough: this.weakQuorumSize });
    return answers.map(([, answer]) => /** @type {ListedServers} */ (answer)).reduce(newer);
  }

  /** Return the servers as a quorum certified them, and whether they are live at `nowMs`. @param {ListedServers} listed @param {number} nowMs @returns {any[]} */
  _certifiedServers({ items, proofs }, nowMs) {
    // One node that left out the terms would have us pay asks that are rounded up, so they come from all answers.
    return this.trust.verifyServers(items, proofs, nowMs).map((server) => this.trust.withTerms(server));
  }

  fetchAccountProof() {
    return this.fetchStateProof(hex0x(concat(ACCOUNT_KEY_PREFIX, this.wallet.address)));
  }

  /**
   * Read one key of the ledger's state, with a verified proof.
   * @param {string} key in 0x-hex
   * @param {string[]} [among] the nodes to ask, instead of the known ones
   * @returns {Promise<ProvenValue>}
   */
  async fetchStateProof(key, among) {
    const answers = await this.askSeveral("GET", `/v1/state/${key}?read=certified`, (text) => {
      const [proven] = this.trust.verifyStates(JSON.parse(text).proof ?? "", { multiKey: false });
      if (proven.key !== key) throw untrusted(`the node proves another value than ${key}`, { field: "proof" });
      return proven;
    }, { among, enough: this.weakQuorumSize });
    return answers.map(([, answer]) => answer).reduce(newer);
  }

  /** Return the current time by the nodes' clock. */
  async nodeTimeMs() {
    const { info, fetchedMs } = await this.getListing(CACHE_TTL_MS);
    return info.time_ms + Date.now() - fetchedMs;
  }

  /** Throw if every node that answers reports that it has no quorum. The message comes from /v1/status. */
  async requireQuorum() {
    let status = null;
    const [turns, cutOff] = [new Turns(this), new Set()];
    for (const _ of this.nodes) {
      status = await turns.session.get("/v1/status");
      if (status.waiting !== "NO_QUORUM") {
        for (const url of cutOff) if (url !== turns.lastNode) this.demoteNode(url);
        return;
      }
      cutOff.add(turns.lastNode); // perhaps only this node is
      turns.next();
    }
    if (!this.standby.length) throw new NoQuorum(status.sentence);
    this.enlistStandby();
    await this.requireQuorum();
  }

  /**
   * Enlist the validators that stand by if the nodes have no quorum. Such a node answers, but never has news.
   * @param {number} waitingSinceMs
   */
  async leaveIfCutOff(waitingSinceMs) {
    if (!this.standby.length || this.waitClockMs() < Math.max(this._nextContactCheckMs, waitingSinceMs + CONTACT_CHECK_MS)) return;
    this._nextContactCheckMs = this.waitClockMs() + CONTACT_CHECK_MS;
    await this.requireQuorum().catch(() => {}); // the caller's next request meets the same trouble
  }

  /**
   * Retry `work` after transient errors for up to `maxWaitMs`, and `report` the reason for the wait.
   * @template T
   * @param {(session: Session) => Promise<T>} work gets a view that asks the next node at each retry
   * @param {number} maxWaitMs
   * @param {Report} report
   * @returns {Promise<T>}
   */
  async retryUnavailable(work, maxWaitMs, report) {
    const [beganMs, turns] = [this.waitClockMs(), new Turns(this)];
    for (let lastSentence = ""; ; ) {
      let cause;
      try {
        return await work(turns.session);
      } catch (error) {
        if (!isTransient(error)) throw error;
        cause = error;
      }
      if (!this.link.isOffline) turns.next();
      try {
        if (!(cause instanceof NoQuorum)) await this.requireQuorum();
      } catch (error) {
        if (!isTransient(error)) throw error;
        if (error instanceof NoQuorum) cause = error;
      }
      const waitedMs = this.waitClockMs() - beganMs;
      if (waitedMs >= maxWaitMs) throw cause;
      const sentence = waitMessage(cause);
      if (sentence !== lastSentence) report("waiting", sentence);
      lastSentence = sentence;
      const grownMs = Math.min(waitedMs / WAIT_PER_PAUSE, MAX_RETRY_MS, maxWaitMs - waitedMs);
      await pause(cause instanceof NoAnswer ? RETRY_MS : Math.max(RETRY_MS, grownMs)); // asking silent nodes has pauses of its own
    }
  }

  /**
   * Return a server's URL: the configured one, else its public one, else null (it has published no keys and URL yet).
   * @param {any} server
   */
  serverUrl(server) {
    return this.serverUrls[server.id] ?? server.keys?.public_url.replace(/\/+$/, "") ?? null;
  }

  /**
   * Return the query parameter with the uploader's signature. Nodes store more for accounts that they know.
   * @param {Octets} content a module's digest, or the id of an offer or a file
   */
  async uploadQuery(content) {
    return `signature=${hex0x(await this.wallet.sign(Upload.digest({ content }, this.trust.domain)))}`;
  }

  /** @returns {Promise<any>} */
  account() {
    return this.get(`/v1/accounts/${this.address}`);
  }
}
