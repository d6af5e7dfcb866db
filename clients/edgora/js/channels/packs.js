// Puts a channel's packs on the ledger within its budget, and follows each until its answers are certified or shown wrong.

import { bytesEqual, unhex } from "../wire/bytes.js";
import { unavailable, untrusted } from "../wire/errors.js";
import { pack as packed } from "../wire/msgpack.js";
import { maxCost } from "../wire/prices.js";
import { Offer } from "../wire/structures.js";
import { isAuditor, quoteOrders, tooDear } from "../account/orders.js";
import { advertisers, liveSellers } from "../account/sellers.js";
import { CACHE_TTL_MS } from "../account/session.js";
import { confirmedMostCost, mostCost } from "../tasks/costs.js";
import { deliver } from "../tasks/delivery.js";
import { submit } from "../tasks/flow.js";
import { confirmLoss } from "../tasks/losses.js";
import { cancel, dispute, refute } from "../tasks/transactions.js";
import { hasEndedEmpty } from "../tasks/watch.js";
import { Pack } from "./pack.js";

/** @typedef {{pack: Pack, received: number, answers: Uint8Array}} Repeat */

const WAIT_MS = 120_000;
const FILING_MS = 2_000; // a closed pack that is not certified by then is cancelled, so that validators look for its server
const AVOID_MS = 60_000;
const LOOK_MS = 4_000;
const TRIES = 3;

const quiet = () => {};
const confirms = (/** @type {Repeat} */ repeat, /** @type {Pack} */ { answerDigests, signatures: { length } }) =>
  bytesEqual(repeat.pack.answerDigests[length] ?? [], answerDigests[length]);
const wrongAnswers = (/** @type {Pack} */ { server, record, answered }, /** @type {string} */ consequence) =>
  untrusted(`server ${server} has given wrong answers in task ${record.task}; ${consequence}`, { field: "result", fix: `do not rely on the ${answered} answers of that pack` });

export class Packs {
  cost = 0n;
  committed = 0n; // the most that all packs so far can cost
  /** @type {string[]} */ tasks = [];
  /** @type {number | undefined} */ near;
  /** @type {unknown} what the user must hear at its next call */ failure;
  /** @type {Pack | undefined} the last that has answered */ latest;
  /** @type {Map<number, number>} */ #avoidedUntil = new Map();
  /** @type {Set<any>} */ #looks = new Set();

  /** @param {import("../account/session.js").Session} session @param {import("../tasks/journal.js").Journal} journal @param {any} wishes */
  constructor(session, journal, { maxCost: budget, ...wishes }) {
    this.session = session;
    this.journal = journal;
    /** @type {bigint | undefined} */
    this.budget = budget;
    this.wishes = wishes;
  }

  /** @param {import("../account/orders.js").Order} order @param {boolean} verify @param {number[]} [without] */
  quote(order, verify, without = []) {
    return this.session.retryUnavailable(async () => {
      const isAvoided = (/** @type {number} */ id) => without.includes(id) || (this.#avoidedUntil.get(id) ?? 0) > Date.now();
      const from = async (/** @type {number | undefined} */ source) => (await quoteOrders(this.session, [{ ...order, source }], { ...this.wishes, verify }, CACHE_TTL_MS))[0];
      const nearest = await from(this.near);
      const other = liveSellers((await this.session.getListing(CACHE_TTL_MS)).servers).find(({ id }) => !isAvoided(id));
      return other && isAvoided(nearest.source) ? from(other.id) : nearest;
    }, WAIT_MS, quiet);
  }

  /** Return a pack that is connected or closed, with its reserve. @param {import("./pack.js").PackTerms} terms @param {boolean} verify @param {number[]} [without] */
  async open(terms, verify, without) {
    const { session, budget } = this;
    const { source, price, maximum, settling } = await this.quote(terms.order, verify, without);
    if (budget !== undefined && this.committed + maximum > budget) throw tooDear(budget - this.committed, maximum);
    this.committed += maximum;
    const signed = this.journal.exclusively(() => submit(session, { ...terms.order, source }, { price, verify }, async () => {}, quiet, WAIT_MS));
    const pack = new Pack(session, terms, await signed.finally(() => { this.committed -= maximum; }));
    this.committed += maxCost(pack.offer) + settling;
    this.tasks.push(pack.record.task);
    const sellers = advertisers((await session.getListing(CACHE_TTL_MS)).servers);
    const having = (/** @type {string} */ engine) => sellers.filter(({ server, terms: { runtimes } }) =>
      isAuditor(session, server) && runtimes.some(([name, own]) => name === terms.order.runtime && own === engine));
    const servers = new Map(sellers.map(({ id, server }) => [id, { url: session.serverUrl(server), signer: session.trust.signerOf(id) }]));
    await pack.connect(servers, (engine) => having(engine).length >= (pack.offer.long?.runs ?? 1));
    pack.closed.then((loss) => (loss || pack.owesAnswers) && this.#avoidedUntil.set(pack.server, Date.now() + AVOID_MS));
    return pack;
  }

  /** @param {Pack} pack */
  async #result(pack) {
    const { session } = this;
    const { offer, record } = pack;
    const timer = setTimeout(() => this.journal.exclusively(() => cancel(session, record.task)).catch(quiet), (await pack.closed) ? 0 : FILING_MS);
    const delivery = await session.retryUnavailable(() => deliver(session, record, false, false, quiet, 10 * WAIT_MS), WAIT_MS, quiet).finally(() => clearTimeout(timer));
    if ("why" in delivery) {
      if (!delivery.isCertain && !(await confirmLoss(session, record.task))) throw unavailable(`too few nodes confirm that ${delivery.why}`);
      this.committed -= maxCost(offer);
    } else {
      const most = this.budget === undefined ? mostCost(delivery) : await confirmedMostCost(session, delivery);
      this.committed -= maxCost(offer) - most;
      this.cost += delivery.cost;
    }
    return delivery;
  }

  /** Resolves when the pack's answers are certified, or `failure` says why not. @param {Pack} pack */
  async follow(pack) {
    try {
      const delivery = await this.#result(pack);
      if (pack.signatures.length) this.latest = pack;
      if ("why" in delivery) return await this.#unfiled(pack, delivery.reason);
      if (await pack.takeFiled(delivery)) return this.#watch(pack.record.task, pack.server);
      this.failure ??= untrusted(`server ${pack.server} has answered otherwise than was filed as task ${pack.record.task}`, { field: "result" });
      pack.giveBack();
      if (pack.signatures.length) await this.audit(pack).catch(quiet);
      await dispute(this.session, pack.record.task);
    } catch (error) {
      this.failure ??= error;
    } finally {
      pack.giveBack();
    }
  }

  /** Another server is paid for the same calls, or a liar would only have to vanish. @param {Pack} pack @param {string | null} reason */
  async #unfiled(pack, reason) {
    if (reason === "LOST_DISPUTE") throw wrongAnswers(pack, "it is fined");
    pack.giveBack();
    if (!pack.signatures.length) return;
    const again = await this.#repeat(pack, this.wishes.verify);
    if (confirms(again, pack)) this.#watch(again.pack.record.task, again.pack.server);
    else await this.audit(pack, again.pack);
  }

  /** @param {Pack} pack @param {boolean} verify @returns {Promise<Repeat>} */
  async #repeat(pack, verify, without = [pack.server], count = pack.signatures.length) {
    for (const tried = [...without]; tried.length < without.length + TRIES; ) {
      const again = await this.open(pack.terms, verify, tried);
      if (!again.isRetired && bytesEqual(again.callDigests[0], pack.callDigests[0])) pack.calls.slice(0, count).forEach((call) => again.call(call));
      again.retire();
      const delivery = await this.#result(again);
      tried.push(again.server);
      if ("why" in delivery) continue;
      const output = await again.takeFiled(delivery);
      if (output && (again.answered === count || again.isFull)) return { pack: again, ...output };
      break;
    }
    throw unavailable(`no other server has repeated the calls of server ${pack.server}`, { field: "result", fix: "their answers rest on its word" });
  }

  /** Have f + 1 servers repeat a pack, and refute what differs. Throws if it was wrong. @param {Pack} pack @param {Pack} [earlier] a repeat of it */
  async audit(pack, earlier) {
    let right = await this.#repeat(pack, true);
    // A refutation needs a pack that ends with all its answers received. Its executor can file it as it was before.
    for (const tried = [pack.server]; right.received < right.pack.answered && !confirms(right, pack) && tried.length < TRIES; ) {
      tried.push(right.pack.server);
      right = await this.#repeat(pack, true, tried, right.pack.answered);
    }
    const { received: count, answers, pack: { offerId, record: { salt } } } = right;
    const fine = async (/** @type {Pack} */ { offer, record, callDigests, answerDigests, signatures }) =>
      refute(this.session, record.task, packed([Offer.write(offer), callDigests[count], answerDigests[count], signatures[count - 1], offerId, unhex(salt), count, answers]));
    if (earlier && !confirms(right, earlier)) await fine(earlier).catch(quiet);
    if (!confirms(right, pack)) throw wrongAnswers(pack, await fine(pack).then(() => "it is fined", ({ detail }) => `the ledger has not taken the proof: ${detail}`));
  }

  /** Look now and then whether a certified pack has lost its audit. @param {string} task @param {number} server */
  #watch(task, server) {
    const look = setInterval(async () => {
      const state = await this.session.get(`/v1/tasks/${task}`).catch(quiet);
      if (!state || state.state === "DONE") return;
      clearInterval(look);
      this.#looks.delete(look);
      if (hasEndedEmpty(state) && await confirmLoss(this.session, task)) {
        this.failure ??= untrusted(`auditors have not confirmed the answers of server ${server} in task ${task}`, { field: "result" });
      }
    }, LOOK_MS);
    this.#looks.add(look);
  }

  stopWatching() {
    this.#looks.forEach((look) => clearInterval(look));
  }
}
