// Puts a channel's packs on the ledger within its budget, and follows each until its answers are certified or shown wrong.

import { unavailable, untrusted } from "../wire/errors.js";
import { maxCost } from "../wire/prices.js";
import { afterFailureOf, isAuditor, nearestFirst, quoteOrders, tooDear } from "../account/orders.js";
import { isUnnamedStranger, mayRead, preferably } from "../account/readers.js";
import { advertisers, liveSellers } from "../account/sellers.js";
import { CACHE_TTL_MS } from "../account/session.js";
import { Turns } from "../network/turns.js";
import { confirmedMostCost, mostCost } from "../tasks/costs.js";
import { deliver } from "../tasks/delivery.js";
import { submit } from "../tasks/flow.js";
import { confirmLoss } from "../tasks/losses.js";
import { cancel, dispute } from "../tasks/transactions.js";
import { hasEndedEmpty } from "../tasks/watch.js";
import { audit, confirms, repeat, wrongAnswers } from "./audits.js";
import { Pack } from "./pack.js";

const WAIT_MS = 120_000;
const FILING_MS = 2_000; // a closed pack that is not certified by then is cancelled, so that validators look for its server
const AVOID_MS = 60_000;
const LOOK_MS = 4_000;

const quiet = () => {};

export class Packs {
  cost = 0n;
  committed = 0n; // the most that all packs so far can cost
  /** @type {string[]} */ tasks = [];
  /** @type {Set<string>} those whose end is not known yet */ unfinished = new Set();
  /** @type {number | undefined} the server that the user has moved the channel to */ near;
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

  /** @param {number} server */
  avoid(server) {
    this.#avoidedUntil.set(server, Date.now() + AVOID_MS);
  }

  /** @param {import("../account/orders.js").Order} order @param {boolean} verify @param {number[]} [without] */
  quote(order, verify, without = []) {
    return this.session.retryUnavailable(async (session) => {
      const avoided = [...without, ...[...this.#avoidedUntil].flatMap(([id, untilMs]) => (untilMs > Date.now() ? [id] : []))];
      let wishes = { ...this.wishes, verify };
      for (const id of avoided) wishes = await afterFailureOf(session, order, wishes, id);
      const from = async (/** @type {number | undefined} */ source) => ({ ...(await quoteOrders(session, [{ ...order, source }], wishes, CACHE_TTL_MS))[0], wishes });
      const nearest = await from(this.near ?? await order.findHolder?.(liveSellers((await session.getListing(CACHE_TTL_MS)).servers)));
      if (!avoided.includes(nearest.source)) return nearest;
      const others = liveSellers((await session.getListing(CACHE_TTL_MS)).servers).filter(({ id, server }) => id !== without[0] && mayRead(session, server, wishes));
      const reachable = preferably([...new Set([...await nearestFirst(session, others), ...others])], ({ server }) => !isUnnamedStranger(session, server));
      const [other] = preferably(preferably(reachable, ({ id }) => !avoided.includes(id)), ({ server }) => !server.last);
      return other ? from(other.id) : nearest;
    }, WAIT_MS, quiet);
  }

  /** Return a pack that is connected or closed, with its reserve. @param {import("./pack.js").PackTerms} terms @param {boolean} verify @param {number[]} [without] */
  async open(terms, verify, without) {
    const { session, budget } = this;
    const { source, price, maximum, settling, wishes } = await this.quote(terms.order, verify, without);
    if (budget !== undefined && this.committed + maximum > budget) throw tooDear(budget - this.committed, maximum);
    this.committed += maximum;
    const signed = this.journal.exclusively(() => submit(session, { ...terms.order, source }, { ...wishes, price }, async () => {}, quiet, WAIT_MS));
    const pack = new Pack(session, terms, await signed.finally(() => { this.committed -= maximum; }));
    this.committed += maxCost(pack.offer) + settling;
    this.tasks.push(pack.record.task);
    this.unfinished.add(pack.record.task);
    const sellers = advertisers((await session.getListing(CACHE_TTL_MS)).servers);
    const having = (/** @type {string} */ engine) => sellers.filter(({ server, terms: { runtimes } }) =>
      isAuditor(session, server) && runtimes.some(([name, own]) => name === terms.order.runtime && own === engine));
    const servers = new Map(sellers.filter(({ server }) => mayRead(session, server, wishes)).map(({ id, server }) => [id, { url: session.serverUrl(server), signer: session.trust.signerOf(id) }]));
    await pack.connect(servers, (engine) => having(engine).length >= (pack.offer.long?.runs ?? 1));
    pack.closed.then((loss) => (loss || pack.owesAnswers) && !pack.metOutage && this.avoid(pack.server));
    return pack;
  }

  /** Wait for the end of a closed pack. @param {Pack} pack */
  async result(pack) {
    const { session } = this;
    const { offer, record } = pack;
    const timer = setTimeout(() => this.journal.exclusively(() => cancel(session, record.task)).catch(quiet), (await pack.closed) ? 0 : FILING_MS);
    const delivery = await session.retryUnavailable((turn) => deliver(turn, record, false, false, quiet, 10 * WAIT_MS), WAIT_MS, quiet).finally(() => clearTimeout(timer));
    this.unfinished.delete(record.task);
    if ("why" in delivery) {
      if (!delivery.isCertain && !(await confirmLoss(session, record.task))) throw unavailable(`too few nodes confirm that ${delivery.why}`);
      if (delivery.reason !== "GRACE") this.committed -= maxCost(offer); // a stalled pack may yet be paid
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
      const delivery = await this.result(pack);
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
    const again = await repeat(this, pack, this.wishes.verify);
    if (confirms(again, pack)) this.#watch(again.pack.record.task, again.pack.server);
    else await this.audit(pack, again.pack);
  }

  /** Have f + 1 servers repeat a pack, and refute what differs. Throws if it was wrong. @param {Pack} pack @param {Pack[]} earlier repeats of it */
  audit(pack, ...earlier) {
    return audit(this, pack, earlier);
  }

  /** Look now and then whether a certified pack has lost its audit. @param {string} task @param {number} server */
  #watch(task, server) {
    const turns = new Turns(this.session.view({ waiter: undefined }));
    const look = setInterval(async () => {
      const state = await turns.session.get(`/v1/tasks/${task}`).catch(quiet);
      turns.next(); // so that no single node can hide a lost audit
      if (!state || state.state === "DONE") return;
      clearInterval(look);
      this.#looks.delete(look);
      if (hasEndedEmpty(state) && await confirmLoss(this.session, task).catch(quiet)) {
        this.failure ??= untrusted(`auditors have not confirmed the answers of server ${server} in task ${task}`, { field: "result" });
      }
    }, LOOK_MS);
    this.#looks.add(look);
  }

  stopWatching() {
    this.#looks.forEach((look) => clearInterval(look));
  }
}
