// Gives each call of a channel to a pack, and orders the next pack before it is needed.

import { refused, tooLarge, unavailable } from "../wire/errors.js";
import { pack as packed } from "../wire/msgpack.js";
import { RESULT_CODES } from "../wire/structures.js";
import { newSigner } from "../keys/wallet.js";
import { awaitNearest } from "../network/surveys.js";
import { bounded, onlyBounds } from "../network/waits.js";
import { tooDear } from "../account/orders.js";
import { membersOrAll } from "../account/readers.js";
import { advertisers, median } from "../account/sellers.js";
import { CACHE_TTL_MS } from "../account/session.js";
import { requireWorkingRules } from "../account/working-rules.js";
import { REPEATS } from "../tasks/losses.js";
import { MAX_CALL_BYTES, OPEN_MS, START_FUEL } from "./pack.js";

/** @typedef {import("../types/index.js").Bounds} Bounds */
/** @typedef {import("./pack.js").Pack} Pack */
/** @typedef {import("../account/orders.js").Order} Order */

const PACK_MS = 8_000; // how long after its first call a pack is renewed
const CORE_MS = 24_000; // a pack's fuel as a core's time
const SHARE_OF_SERVER = 8;
const [FIRST_BYTES, MOST_BYTES] = [2 ** 24, 2 ** 26];
const MOST_CALLS = 2 ** 15;
const MAX_UNDER_WAY = 256;
const GENERATING = /^native\/.*\/(chat|transcribe)$/; // their calls state much fuel, and people pause between them

export class Channel {
  /** @type {number | null} */ server = null;
  /** @type {{pack: Pack, serves: Order} | null} */ #current = null;
  /** @type {Promise<void> | null} */ #opening = null;
  /** @type {Set<Promise<unknown>>} */ #unchecked = new Set();
  /** @type {Set<Promise<unknown>>} */ #underWay = new Set();
  #bytes = FIRST_BYTES;
  #dearestFuel = START_FUEL;
  #seatFuel = Infinity; // a pack with more takes one of the few places that a server has for long runs, so it is never left idle
  #nearestNode = ""; // the client's, when the latest pack was ordered
  #isClosed = false;
  #packs;
  #work;
  #openChannels;

  /** @param {Set<Channel>} openChannels the client's @param {import("./packs.js").Packs} packs @param {import("./work.js").Work} work */
  constructor(openChannels, packs, work) {
    this.#openChannels = openChannels.add(this);
    this.#packs = packs;
    this.#work = work;
  }

  get cost() {
    return this.#packs.cost;
  }

  get tasks() {
    return [...this.#packs.tasks];
  }

  get unfinishedTasks() {
    return [...this.#packs.unfinished];
  }

  /** @param {any} [file] @param {Bounds} [bounds] */
  async call(file, bounds = {}) {
    return bounded(onlyBounds(bounds), (signal) => this.#call(file, signal));
  }

  /** @param {any} file @param {AbortSignal} signal */
  async #call(file, signal) {
    while (this.#underWay.size >= MAX_UNDER_WAY) await Promise.race(this.#underWay);
    if (this.#isClosed) throw refused("the channel is closed", { field: "channel" });
    this.#followNearest();
    return tracked(this.#underWay, this.#work(file, (order, onPiece) => this.#send(order, signal, onPiece)));
  }

  /** A channel's calls are no requests, so they must start the surveys themselves. */
  #followNearest() {
    const { session, near } = this.#packs;
    if (!this.#current || near !== undefined || !session.hasChoice) return;
    session.lookAround();
    if (session.nearestNode !== this.#nearestNode) this.#renewAhead(this.#current.pack);
  }

  /** @param {Order} order the call as a task of its own @param {AbortSignal} signal @param {import("./pack.js").OnPiece} [onPiece] */
  async #send(order, signal, onPiece) {
    if (order.plaintext.length > MAX_CALL_BYTES) throw tooLarge(`a call has at most ${MAX_CALL_BYTES} bytes`, { field: "FILE", fix: "send it as a task" });
    for (let losses = 0; ; ) {
      if (this.#packs.failure) throw this.#packs.failure;
      signal.throwIfAborted();
      const pack = this.#packFor(order) ?? await this.#renew(order).then(() => this.#packFor(order));
      if (pack && !pack.calls.length && !signal.aborted) {
        const timer = setTimeout(() => this.#renewAhead(pack), PACK_MS);
        pack.closed.then(() => clearTimeout(timer));
      }
      signal.throwIfAborted();
      const answer = await pack?.call(order.plaintext, onPiece);
      if (pack && answer) return this.#delivered(pack, answer);
      const tried = pack ?? this.#current?.pack;
      if (tried?.isRetired && !tried.answered && !tried.metOutage && (losses += 1) > REPEATS) throw (await tried.closed) ?? unavailable("no server answers this call");
    }
  }

  /** @param {Pack} pack @param {import("./pack.js").Answer} answer */
  #delivered(pack, { code, fuel, output, log }) {
    const { offer, server, record: { task } } = pack;
    this.server = server;
    this.#dearestFuel = Math.max(this.#dearestFuel, fuel);
    const hasManyBytes = Math.max(3 * pack.answerBytes, (4 * pack.callBytes) / 3) > offer.outputOctets;
    if (hasManyBytes) this.#bytes = MOST_BYTES;
    if (offer.fuelLimit > this.#seatFuel && !pack.owesAnswers) pack.retire();
    if (hasManyBytes || 3 * pack.fuel > offer.fuelLimit || pack.calls.length > MOST_CALLS) this.#renewAhead(pack);
    return {
      task, offer, output, cost: BigInt(fuel) * BigInt(offer.long?.finePrice ?? 0), certified: { codeName: RESULT_CODES[code], fuelUsed: fuel, executor: server },
      log: log ? { reason: log.reason, exitStatus: log.exitStatus, stderr: new TextDecoder().decode(log.stderr), figures: log } : null,
    };
  }

  /** @param {Order} order */
  #packFor(order) {
    if (!this.#current) return null;
    const { pack, serves } = this.#current;
    const isRoomy = /** @type {const} */ (["fuelLimit", "memoryPages", "outputOctets"]).every((limit) => order[limit] <= serves[limit]);
    return isRoomy && order.runtime === serves.runtime && !pack.isRetired && pack.fits(order.plaintext) ? pack : null;
  }

  /** If it fails, the old pack goes on, and a later call hears why. @param {Pack} pack */
  #renewAhead(pack) {
    if (this.#current?.pack === pack && !pack.isRetired && pack.offer.fuelLimit <= this.#seatFuel) this.#renew(this.#current.serves, true);
  }

  /** @param {Order} order */
  #renew(order, isAhead = false) {
    // A call that waits for an opening ahead then tries by itself, and may end packs to free their reserves.
    return this.#opening ??= this.#open(order, isAhead).catch((error) => { if (!isAhead) throw error; }).finally(() => { this.#opening = null; });
  }

  /** @param {Order} wanted @param {boolean} isAhead */
  async #open(wanted, isAhead) {
    const packs = this.#packs;
    await awaitNearest(packs.session);
    this.#nearestNode = packs.session.nearestNode;
    await requireWorkingRules(packs.session);
    const { servers } = await packs.session.getListing(CACHE_TTL_MS);
    const sellers = membersOrAll(packs.session, advertisers(servers));
    const roomy = median(sellers.map(({ advert, room }) => Math.floor(Math.min((CORE_MS * advert.speed) / 1000, room / SHARE_OF_SERVER))));
    if (GENERATING.test(wanted.runtime ?? "")) this.#seatFuel = median(sellers.map(({ advert }) => (OPEN_MS * advert.speed) / 1000));
    const most = median(sellers.map(({ room, terms }) => Math.min(room, terms.limits.fuel)));
    const fuelLimit = Math.min(most, Math.max(roomy, 2 * wanted.fuelLimit + 4 * START_FUEL));
    const outputOctets = Math.min(MOST_BYTES, Math.max(this.#bytes, 3 * wanted.outputOctets, 3 * wanted.plaintext.length));
    const { secret, address } = newSigner();
    /** @type {import("./pack.js").PackTerms["given"]} */
    const given = [address, crypto.getRandomValues(new Uint8Array(32)), false, wanted.fileKeys ?? []];
    const order = { ...wanted, isChannel: true, plaintext: packed(given), fuelLimit, outputOctets };
    order.fuelLimit = await this.#affordable(order, isAhead);
    const pack = await packs.open({ order, given, secret }, packs.wishes.verify);
    tracked(this.#unchecked, packs.follow(pack));
    if (isAhead && pack.isRetired) return;
    this.#current?.pack.retire();
    const serves = { fuelLimit: Math.max(wanted.fuelLimit, Math.floor(roomy / 2) - 2 * START_FUEL), outputOctets: Math.max(wanted.outputOctets, Math.floor(outputOctets / 3)) };
    this.#current = { pack, serves: { ...wanted, ...serves } };
  }

  /** Return a pack's fuel. Beside another, it takes at most half of what is left. @param {Order} order @param {boolean} isAhead @returns {Promise<number>} */
  async #affordable(order, isAhead) {
    const { budget, committed, session, wishes } = this.#packs;
    const hasReserves = this.#unchecked.size > 0; // as `committed` is of now: a pack may end while we wait below
    const free = session.development ? 0n : BigInt((await session.account()).free); // with none, another node may have a faucet
    const limits = [...(budget === undefined ? [] : [budget - committed]), ...(free ? [free] : [])];
    if (!limits.length) return order.fuelLimit;
    const { maximum, settling } = await this.#packs.quote(order, wishes.verify);
    const left = limits.reduce((a, b) => (a < b ? a : b));
    const fuelFor = (/** @type {bigint} */ wei) => Math.min(order.fuelLimit, Number((BigInt(order.fuelLimit) * (wei - settling)) / (maximum - settling)) - 1000);
    const needed = Math.min(order.fuelLimit, 2 * this.#dearestFuel + 4 * START_FUEL);
    const fuel = fuelFor(fuelFor(left / 2n) >= 2 * needed || hasReserves ? left / 2n : left);
    if (fuel >= needed) return fuel;
    if (isAhead || !hasReserves) throw tooDear(left, (maximum * BigInt(needed)) / BigInt(order.fuelLimit));
    await this.#endPacks(); // each frees most of its reserve
    return this.#affordable(order, isAhead);
  }

  async #endPacks() {
    this.#current?.pack.retire();
    await Promise.all(this.#unchecked);
  }

  /** @param {number} server */
  move(server) {
    this.#packs.near = server;
    if (this.#current && this.#current.pack.server !== server) this.#renewAhead(this.#current.pack);
  }

  async audit() {
    await this.#endPacks();
    if (this.#packs.failure) throw this.#packs.failure;
    if (this.#packs.latest) await this.#packs.audit(this.#packs.latest);
  }

  /** @param {Bounds} [bounds] */
  async close(bounds = {}) {
    return bounded(onlyBounds(bounds), () => this.#close());
  }

  async #close() {
    this.#isClosed = true;
    await Promise.all(this.#underWay);
    await this.#opening?.catch(() => {});
    await this.#endPacks();
    this.#packs.stopWatching();
    this.#openChannels.delete(this);
    if (this.#packs.failure) throw this.#packs.failure;
  }
}

/** Keep a promise that never rejects in `set` while `work` lasts. @template T @param {Set<Promise<unknown>>} set @param {Promise<T>} work */
function tracked(set, work) {
  /** @type {Promise<unknown>} */
  const ended = work.catch(() => {}).then(() => set.delete(ended));
  set.add(ended);
  return work;
}
