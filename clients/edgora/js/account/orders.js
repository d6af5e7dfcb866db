// Orders, and quotes for them at the servers' current prices.
//
// Fuel is the unit of computing. A server's advert states its `ask` (gwei per Mfuel), `speed` (fuel per second), `uplink`
// (bytes per second) and `forward` (wei per KiB forwarded). The source is the server that gets the input; it forwards
// the input if another server computes. `listed` are all servers, `live` those that take tasks now.

import { EdgoraError, refused, tooLarge, unavailable } from "../wire/errors.js";
import { maxFaulty } from "../keys/certificates.js";
import { costWei, minTaskPay, maxSettlementFee } from "../wire/prices.js";
import { CACHE_TTL_MS } from "./session.js";

/** @import { Octets } from "../wire/bytes.js" */
/** @import { Session } from "./session.js" */

/**
 * @typedef {object} Order one computation that the UE wants done
 * @property {string} label the kernel's name; "" for the user's own module
 * @property {Octets} module
 * @property {Octets} plaintext the input, as edgora.wire.tasks.inputs packs it
 * @property {number} fuelLimit
 * @property {number} outputOctets
 * @property {number} memoryPages
 */

/** @typedef {{price?: number, maxPrice?: number, deadlineMs?: number}} Preferences `price` is from an accepted quote */

/**
 * @typedef {object} OrderQuote what an order would cost, and how long it would take
 * @property {number} source
 * @property {string} sourceUrl
 * @property {number} price gwei per Mfuel, derived from certified asks
 * @property {number} maxPrice no higher price is offered, whatever the servers ask
 * @property {bigint} maximum the highest possible cost in wei: fuel limit x price + `settling`
 * @property {bigint} settling the settlement cost in wei if the task is alone in its batch; 0 where gas is free
 * @property {number} expectedMs the expected time on the fastest server that would take the task
 * @property {number} desiredMs the time against which the server's reputation is measured
 * @property {number} timeToDeadlineMs the time from submission to the deadline
 * @property {number} fuelLimit
 * @property {number} servers how many servers would take the task
 * @property {string[]} refusals why each other live server would not
 */

const MAX_PRICE_FACTOR = 2; // the default maximum price, as a multiple of the median ask plus forwarding cost
const DESIRED_FACTOR = 2; // the desired time, as a multiple of the expected time; a server that takes longer counts as slow
const MIN_DESIRED_MS = 1_000;
const DEFAULT_DEADLINE_MS = 60_000; // or DEADLINE_FACTOR times the desired time, if that is longer
const DEADLINE_FACTOR = 4;

/** @param {number} value @param {number} divisor */
const ceilDiv = (value, divisor) => Math.ceil(value / divisor);

/** The most fuel for one task: the capacity that the server sells, capped by the ledger's `credit` for it. @param {any} server */
const room = ({ advert, credit }) => (advert ? Math.min(advert.capacity, credit) : 0);

/**
 * Return a quote for each order, from adverts cached for at most `maxAgeMs`. Nothing is signed.
 * @param {Session} session
 * @param {Order[]} orders
 * @param {Preferences} preferences
 * @param {number} [maxAgeMs]
 * @returns {Promise<OrderQuote[]>}
 */
export async function quoteOrders(session, orders, preferences, maxAgeMs) {
  const { info, servers } = await session.getListing(maxAgeMs);
  for (const order of orders) checkLimits(order, info.limits);
  const live = liveServers(servers);
  const source = await chooseSource(session, live);
  return orders.map((order) => computeQuote(session, order, preferences, info, servers, live, source));
}

/**
 * Return the largest fuel limit that enough servers can audit in time and that at least one server has room for.
 * @param {Session} session
 */
export async function mostFuel(session) {
  const { info, servers } = await session.getListing(CACHE_TTL_MS);
  const { speeds, needed } = auditorSpeeds(servers, info);
  const auditableFuel = Math.floor((speeds[needed - 1] * info.params.audit_max_ms) / 1000);
  return Math.min(auditableFuel, Math.max(...liveServers(servers).map(room)));
}

/** Return the servers that take tasks now. Throws if there are none. @param {any[]} listed */
function liveServers(listed) {
  const live = listed.filter((server) => server.live && server.advert?.capacity);
  if (!live.length) throw unavailable("no server has a live advert now", { field: "servers", fix: "ask again in a few seconds" });
  return live;
}

/**
 * @param {Session} session
 * @param {Order} order
 * @param {Preferences} preferences
 * @param {any} info
 * @param {any[]} listed
 * @param {any[]} live
 * @param {any} source
 * @returns {OrderQuote}
 */
function computeQuote(session, order, preferences, info, listed, live, source) {
  const { fuelLimit, plaintext, outputOctets } = order;
  // time to forward the input, compute, and return the output (market.md 4); `slack_ms` is a safety margin on top
  const durationMs = (/** @type {any} */ { id, advert }) => {
    const forwardMs = id === source.id ? 0 : ceilDiv(1000 * plaintext.length, source.advert.uplink);
    return forwardMs + ceilDiv(1000 * fuelLimit, advert.speed) + ceilDiv(1000 * outputOctets, advert.uplink);
  };
  const inTime = live.filter((server) => durationMs(server) + info.params.slack_ms <= (preferences.deadlineMs ?? Infinity));
  const { price, maxPrice } = choosePrice(order, preferences, live, inTime, source, maxFaulty(session.trust.validators.length) + 1);
  const refusals = live.flatMap((server) => {
    if (fuelLimit > room(server)) return [`server ${server.id} may hold ${room(server)} fuel at once, ${fuelLimit} are needed`];
    return server.advert.ask > price ? [`server ${server.id} asks ${server.advert.ask} gwei/Mfuel, above ${price}`] : [];
  });
  const takers = live.filter((server) => fuelLimit <= room(server) && server.advert.ask <= price);
  if (!takers.length) throw noTakerError(fuelLimit, live, refusals);
  const settling = settlementFee(session.trust, fuelLimit, price);
  checkAuditable(fuelLimit, listed, info);
  const expectedMs = Math.min(...takers.map(durationMs));
  const desiredMs = Math.min(Math.max(DESIRED_FACTOR * expectedMs, MIN_DESIRED_MS), info.limits.desired_ms);
  const timeToDeadlineMs = preferences.deadlineMs ?? Math.max(DEFAULT_DEADLINE_MS, DEADLINE_FACTOR * desiredMs);
  if (timeToDeadlineMs > info.limits.deadline_ms) {
    throw refused(`the deadline is ${timeToDeadlineMs} ms ahead, at most ${info.limits.deadline_ms} are allowed`, {
      field: "deadline", fix: "ask for less fuel or set an earlier deadline",
    });
  }
  const quickestMs = Math.min(...listed.filter(({ advert }) => advert).map(durationMs)) + info.params.slack_ms;
  if (timeToDeadlineMs < quickestMs) {
    throw new EdgoraError("rule_refused", `the deadline is ${timeToDeadlineMs} ms ahead, the quickest server needs ${quickestMs} ms`, {
      rule: "DEADLINE_TOO_SOON", field: "deadline", fix: "ask for less fuel or set a later deadline",
    });
  }
  return {
    source: source.id, sourceUrl: /** @type {string} */ (session.serverUrl(source)), price, maxPrice,
    maximum: costWei(fuelLimit, price) + settling, settling, expectedMs, desiredMs, timeToDeadlineMs, fuelLimit, servers: takers.length, refusals,
  };
}

/**
 * Return the price to offer and the maximum price.
 *
 * The price is the lowest at which `minTakers` servers would take the task, as far as the maximum allows. If the
 * client offered only the lowest ask, one dishonest server could win every task and compute none.
 * @param {Order} order
 * @param {Preferences} preferences
 * @param {any[]} live
 * @param {any[]} inTime the live servers that would meet the deadline
 * @param {any} source
 * @param {number} minTakers one more than may be dishonest
 */
function choosePrice({ fuelLimit, plaintext }, preferences, live, inTime, source, minTakers) {
  if (preferences.price !== undefined) return { price: preferences.price, maxPrice: preferences.price };
  // The ask plus the cost of forwarding the input, in gwei per Mfuel (1 gwei/Mfuel = 1000 wei/fuel).
  const totalPrice = (/** @type {number} */ ask, /** @type {number} */ forward) =>
    ask + ceilDiv(forward * ceilDiv(plaintext.length, 1024), 1000 * fuelLimit);
  const median = (/** @type {number[]} */ values) => values.sort((a, b) => a - b)[(values.length - 1) >> 1];
  const medianCost = totalPrice(median(live.map(({ advert }) => advert.ask)), median(live.map(({ advert }) => Number(advert.forward))));
  const maxPrice = preferences.maxPrice ?? MAX_PRICE_FACTOR * medianCost;
  const candidates = inTime.filter((server) => fuelLimit <= room(server));
  const costs = candidates.map(({ id, advert }) => totalPrice(advert.ask, id === source.id ? 0 : Number(source.advert.forward)));
  const lowestCosts = costs.sort((a, b) => a - b).slice(0, minTakers).filter((price) => price <= maxPrice);
  return { price: lowestCosts.at(-1) ?? maxPrice, maxPrice };
}

/**
 * Return the task's highest settlement cost. Throws if the task pays less than settling it costs in a full batch.
 * @param {import("../keys/trust.js").Trust} trust
 * @param {number} fuelLimit
 * @param {number} price
 */
function settlementFee(trust, fuelLimit, price) {
  const maxPay = costWei(fuelLimit, price);
  const minPay = minTaskPay(trust);
  if (maxPay >= minPay) return maxSettlementFee(trust);
  const minPrice = (minPay + 1000n * BigInt(fuelLimit) - 1n) / (1000n * BigInt(fuelLimit)); // rounded up
  throw new EdgoraError("rule_refused", `the task pays ${maxPay} wei at most, and settling it takes ${minPay} wei even in a full batch`, {
    rule: "TASK_TOO_SMALL", field: "price", fix: `offer at least ${minPrice} gwei/Mfuel, or put more work into one task`,
  });
}

/** Throw if the order is outside the ledger's fixed limits. @param {Order} order @param {any} limits */
function checkLimits({ plaintext, module, fuelLimit, outputOctets, memoryPages }, limits) {
  /** @type {[string, number, number][]} */
  const minimums = [["fuel_limit", fuelLimit, 1], ["output_octets", outputOctets, 0], ["memory_pages", memoryPages, 0]];
  for (const [field, value, min] of minimums) {
    if (value < min) throw refused(`${field} is ${value}; ${min} or more are allowed`, { field });
  }
  /** @type {[string, (count: string) => string, number, number][]} */
  const maximums = [
    ["input", (count) => `the input has ${count} octets`, plaintext.length, limits.input_octets],
    ["module", (count) => `the module has ${count} octets`, module.length, limits.module_octets],
    ["output_octets", (count) => `the output may have ${count} octets`, outputOctets, limits.output_octets],
    ["memory_pages", (count) => `${count} pages of memory are asked for`, memoryPages, limits.memory_pages],
  ];
  for (const [field, describe, value, max] of maximums) {
    const format = (/** @type {number} */ count) => count.toLocaleString("en-US");
    if (value > max) throw tooLarge(`${describe(format(value))}; at most ${format(max)} are allowed`, { field, fix: "ask for less" });
  }
}

/**
 * Build the error that says why no server takes an order, and how to fix that.
 * @param {number} fuelLimit
 * @param {any[]} live
 * @param {string[]} refusals
 */
function noTakerError(fuelLimit, live, refusals) {
  const largestRoom = Math.max(...live.map(room));
  const detail = `no live server takes it: ${refusals.join("; ")}`;
  if (fuelLimit > largestRoom) {
    return refused(detail, { field: "fuel_limit", fix: `no price helps: ask for at most ${largestRoom} fuel, or split the work` });
  }
  const lowestAsk = Math.min(...live.filter((server) => fuelLimit <= room(server)).map(({ advert }) => advert.ask));
  return refused(detail, { field: "price", fix: `offer at least ${lowestAsk} gwei/Mfuel` });
}

/**
 * Return the speeds of all possible auditors, fastest first, and how many auditors a task needs.
 * @param {any[]} listed
 * @param {any} info
 */
function auditorSpeeds(listed, info) {
  const needed = maxFaulty(info.validators.length) + 1;
  const speeds = listed.flatMap(({ advert }) => (advert ? [advert.speed] : [])).sort((a, b) => b - a);
  if (speeds.length >= needed) return { speeds, needed };
  throw unavailable(`${speeds.length} servers have an advert, ${needed} are needed for audits`, { field: "servers" });
}

/**
 * Throw unless enough servers could recompute the task within the audit time limit.
 * @param {number} fuelLimit
 * @param {any[]} listed
 * @param {any} info
 */
function checkAuditable(fuelLimit, listed, info) {
  const maxMs = info.params.audit_max_ms;
  const { speeds, needed } = auditorSpeeds(listed, info);
  const ableCount = speeds.filter((speed) => ceilDiv(1000 * fuelLimit, speed) <= maxMs).length;
  if (ableCount >= needed) return;
  throw new EdgoraError("rule_refused", `${ableCount} servers could audit ${fuelLimit} fuel in time, ${needed} are needed`, {
    rule: "NOT_AUDITABLE", field: "fuel_limit",
    fix: `ask for at most ${Math.floor((speeds[needed - 1] * maxMs) / 1000)} fuel`,
  });
}

/**
 * Choose the source: the server of the first configured node, or else the least busy one. Servers that failed recently
 * come last.
 *
 * A server that has not answered recently is probed first, because one that has just died is still listed.
 * @param {Session} session
 * @param {any[]} live
 */
async function chooseSource(session, live) {
  const reachable = live.filter((server) => session.serverUrl(server));
  if (!reachable.length) throw unavailable("no live server has published its key document yet", { field: "source" });
  const url = (/** @type {any} */ server) => /** @type {string} */ (session.serverUrl(server));
  const sortKey = (/** @type {any} */ server) =>
    [Number(session.isDemoted(url(server))), Number(url(server) !== session.nodes[0]), server.tasks, server.id];
  const ranked = [...reachable].sort((a, b) => {
    const [left, right] = [sortKey(a), sortKey(b)];
    return left.map((value, index) => value - right[index]).find((difference) => difference) ?? 0;
  });
  if (session.responsive.has(url(ranked[0]))) return ranked[0];
  try {
    const [[base]] = await session.askSeveral("GET", "/v1/info", () => null, { among: ranked.map(url), singlePass: true });
    return ranked.find((server) => url(server) === base);
  } catch {
    throw unavailable(`none of the ${reachable.length} live servers answers from here`, {
      field: "source", fix: "check the public URLs that GET /v1/servers shows, or ask again in a few seconds",
    });
  }
}
