// Orders, and quotes for them at the servers' current prices.
//
// The source is the server that gets the input; it forwards the input if another server computes. People state prices
// in gwei per Mfuel. Here they are computed as fine prices, whole thousandths of that.

import { maxFaulty } from "../keys/certificates.js";
import { awaitNearest } from "../network/surveys.js";
import { formatBytes, formatCount, formatMoney, formatMs, PAGE_BYTES } from "../wire/amounts.js";
import { EdgoraError, refused, tooLarge, unavailable } from "../wire/errors.js";
import { costWei, FINE_PER_WHOLE, gasFlags, maxCost, minTaskPay, maxSettlementFee } from "../wire/prices.js";
import { allowedMs, auditMaxMs, budgetMs, ceilDiv, MAX_RUN_MS, payableAfterMs, transferMs } from "../wire/times.js";
import { isForMembers, isMember, isUnnamedStranger, mayRead, membersOrAll, preferably } from "./readers.js";
import { advertisers, fileBytes, liveSellers, median } from "./sellers.js";
import { canAfford, isShortCall, isWorthStaying, NEAR_DESIRED_MS, shortFuelOf } from "./near-prices.js";
import { CACHE_TTL_MS } from "./session.js";
import { requireWorkingRules } from "./working-rules.js";

/** @import { LongFields } from "../wire/structures.js" */
/** @import { Seller } from "./sellers.js" */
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
 * @property {string} [runtime] a program's; kernels run on the classic one
 * @property {number} [runMs] the most processor time; by default what the fuel can take in an ordinary program
 * @property {LongFields["files"]} [files]
 * @property {BringFiles} [bringFiles]
 * @property {boolean} [isChannel] whether it is a pack of a channel
 * @property {import("../types/index.js").Octets[]} [fileKeys] for such a pack
 * @property {number} [source] the server to prefer, because it has the files
 * @property {(live: Seller[]) => Promise<number | undefined>} [findHolder] finds that server anew for each pack of a channel
 */

/** @typedef {(server: number, url: string) => Promise<void>} BringFiles uploads what a server lacks of an order's files */
/**
 * @typedef {{price?: number, usualPrice?: number, maxPrice?: number | "lowest", deadlineMs?: number, verify?: boolean, maxCost?: bigint, servers?: "members" | "any", avoidsStrangers?: boolean}} Preferences
 *   `price` is from an accepted quote, and `usualPrice` replaces it unless the task is a short call.
 *   `avoidsStrangers` is set for a repeat of what a stranger has failed
 */

/**
 * @typedef {object} OrderQuote what an order would cost, and how long it would take
 * @property {number} source
 * @property {string} sourceUrl
 * @property {number} price gwei per Mfuel, derived from certified asks
 * @property {number} [usualPrice] set if a short call offers more to stay near its user: what it would offer otherwise
 * @property {number} [shortFuel] the most fuel of a short call
 * @property {number} maxPrice no higher price is offered, whatever the servers ask
 * @property {bigint} maximum the highest possible cost in wei: fuel limit x price for each run that may be paid, + `settling`
 * @property {bigint} checking the part of `maximum` that pays the checkers
 * @property {bigint} settling the settlement cost in wei if the task is alone in its batch; 0 where gas is free
 * @property {number} expectedMs the expected time on the fastest server that would take the task
 * @property {number} desiredMs the time against which the server's reputation is measured
 * @property {number} timeToDeadlineMs the time from submission to the deadline
 * @property {number} fuelLimit
 * @property {boolean} membersOnly whether the offer has the flag MEMBERS
 * @property {number} servers how many servers would take the task
 * @property {string[]} refusals why each other live server would not
 * @property {{price: number, long?: LongFields}} terms the offer's price in whole gwei per Mfuel, and what a long offer adds
 */

const MAX_PRICE_FACTOR = 2; // the default maximum price, as a multiple of the median ask plus forwarding cost
const DESIRED_FACTOR = 2; // the desired time, as a multiple of the expected time; a server that takes longer counts as slow
const MIN_DESIRED_MS = 1_000;
const DEFAULT_DEADLINE_MS = 60_000; // or DEADLINE_FACTOR times the desired time, if that is longer
const DEADLINE_FACTOR = 4;
const OPEN_MS = 30_000; // how long a pack of a channel takes calls
const WAITING_MS = 30_000; // what a default deadline allows for waiting for a server
const TRANSFER_FACTOR = 4; // a link that is shared with other transfers is this much slower than advertised
export const SIGNING_MS = 11_000; // the voucher is signed a little later and in whole seconds, and must outlast the task
export const LEDGER_MS = 100; // what ordering a task and its result takes on an idle platform
const MAX_FINE_PRICE = 2 ** 32 - 1; // a higher whole price still fits the short offer

/** A price in gwei per Mfuel as a fine price, rounded down. @param {number} price */
export const finePrice = (price) => Math.floor(price * FINE_PER_WHOLE + 1e-4); // 1.001 * 1000 is 1000.9999999999999

/**
 * Return a quote for each order, from adverts cached for at most `maxAgeMs`. Nothing is signed.
 * @param {Session} session
 * @param {Order[]} orders
 * @param {Preferences} preferences
 * @param {number} [maxAgeMs]
 * @param {bigint} [limitWei] the `maxCost` of the work that the orders are part of
 * @returns {Promise<OrderQuote[]>}
 */
export async function quoteOrders(session, orders, preferences, maxAgeMs, limitWei = preferences.maxCost) {
  await requireWorkingRules(session);
  const { info, servers } = await session.getListing(maxAgeMs);
  for (const order of orders) checkLimits(order, info.limits);
  const live = liveSellers(servers).filter(({ server }) => mayRead(session, server, preferences));
  if (!live.some(({ takesTasks }) => takesTasks)) throw unavailable("the task is for members only, and no validator or admitted server is live", { field: "servers", fix: "ask again in a few seconds" });
  // A pack that its source does not take may go to a stranger, whom the user would have to reach.
  const shouldRun = orders[0].isChannel && membersOrAll(session, live).length < live.length;
  const source = await chooseSource(session, live, orders[0].source, shouldRun ? ableToRun(session, live, orders[0], preferences) : undefined);
  const shortFuel = shortFuelOf(source, live);
  return Promise.all(orders.map(async (order) => {
    const quoteAt = (/** @type {number | undefined} */ price) => computeQuote(session, order, { ...preferences, price }, info, servers, source);
    const { price, usualPrice } = preferences;
    const isShort = isShortCall(order, preferences, shortFuel, info);
    const usual = { ...quoteAt(usualPrice === undefined || isShort ? price : usualPrice), shortFuel };
    const [ask, fine] = [source.terms.fineAsk, finePrice(usual.price)];
    const takers = live.filter(({ terms }) => terms.fineAsk <= fine);
    if (!(isShort && ask <= finePrice(usual.maxPrice) && usual.terms.long && isWorthStaying(session, info, order, preferences, source, takers))) return usual;
    if (ask <= fine) return { ...usual, desiredMs: NEAR_DESIRED_MS };
    const near = computeQuote(session, order, { ...preferences, price: ask / FINE_PER_WHOLE, maxCost: undefined }, info, servers, source);
    const isAffordable = await canAfford(session, BigInt(orders.length) * near.maximum, limitWei);
    return isAffordable ? { ...near, desiredMs: NEAR_DESIRED_MS, maxPrice: usual.maxPrice, usualPrice: usual.price, shortFuel } : usual;
  }));
}

/** The servers that would run an order themselves, within its price. @param {Session} session @param {Seller[]} live @param {Order} order @param {Preferences} preferences */
function ableToRun(session, live, order, { price, maxPrice }) {
  const able = live.filter((seller) => !seller.objection(order));
  const [limit, asks] = [price ?? maxPrice, membersOrAll(session, able).map(({ terms }) => terms.fineAsk)];
  const highest = limit === undefined ? MAX_PRICE_FACTOR * median(asks) : limit === "lowest" ? Math.min(...asks) : finePrice(limit);
  return able.filter(({ terms }) => terms.fineAsk <= highest);
}

/**
 * Return the preferences for a repeat of what `server` has failed. After a stranger it goes to a member, if one would take it.
 * @param {Session} session @param {Order} order @param {Preferences} preferences @param {number} server
 */
export async function afterFailureOf(session, order, preferences, server) {
  const failed = (await session.getListing(CACHE_TTL_MS)).servers.find(({ id }) => id === server);
  if (!failed || isMember(session, failed)) return preferences;
  const narrower = { ...preferences, avoidsStrangers: true };
  return quoteOrders(session, [order], narrower, CACHE_TTL_MS).then(() => narrower, () => preferences);
}

/**
 * Only validators and admitted servers audit and run verified tasks. Admission is a node's word, which cannot take a validator away.
 * @param {Session} session @param {any} server
 */
export const isAuditor = (session, server) => server.audits !== false || isMember(session, server);

/**
 * Return the largest fuel limit that enough servers can audit in time and that at least one server has room for.
 * @param {Session} session
 */
export async function mostFuel(session) {
  await requireWorkingRules(session);
  const { info, servers } = await session.getListing(CACHE_TTL_MS);
  const { sellers, needed } = auditors(servers, info);
  const auditable = sellers.map(({ advert, terms }) => Math.floor((advert.speed * (terms.cores ? MAX_RUN_MS : info.params.audit_max_ms)) / 1000));
  return Math.min(auditable.sort((a, b) => b - a)[needed - 1], Math.max(...membersOrAll(session, liveSellers(servers)).map(({ room }) => room)));
}

/**
 * @param {Session} session
 * @param {Order} wanted
 * @param {Preferences} preferences
 * @param {any} info
 * @param {any[]} listed
 * @param {Seller} source
 * @returns {OrderQuote}
 */
function computeQuote(session, wanted, preferences, info, listed, source) {
  const live = liveSellers(listed).filter(({ server }) => mayRead(session, server, preferences));
  const runs = maxFaulty(session.trust.validators.length) + 1;
  const order = { ...wanted, runMs: wanted.runMs ?? defaultRunMs(wanted, live, membersOrAll(session, live)) };
  const { fuelLimit, runMs, module, runtime = "", files = [] } = order;
  const inTime = live.filter((seller) => seller.expectedMs(order, source) + info.params.slack_ms <= (preferences.deadlineMs ?? Infinity));
  // Anybody can register servers, so strangers have a say in the price only if no other server can take the order.
  const selling = live.filter(({ takesTasks }) => takesTasks); // nobody can buy at the others' asks
  const counted = selling.filter(({ server }) => isMember(session, server));
  const voters = counted.some((seller) => inTime.includes(seller) && !seller.objection(order)) ? counted : selling;
  const { fine, maxFine } = choosePrice(order, preferences, voters, inTime.filter((seller) => voters.includes(seller)), source, runs);
  const isLong = fine <= MAX_FINE_PRICE;
  if (!isLong && (runtime || preferences.verify)) throw refused(`the price is above ${MAX_FINE_PRICE / FINE_PER_WHOLE} gwei/Mfuel`, { field: "price" });
  const terms = {
    price: ceilDiv(fine, FINE_PER_WHOLE), ...(isLong ? { long: { finePrice: fine, runMs, runs, moduleBytes: module.length, runtime, files } } : {}),
  };
  const price = fine / FINE_PER_WHOLE;
  const refusalOf = (/** @type {Seller} */ seller) => seller.objection(order)?.detail
    ?? (seller.terms.fineAsk > fine ? `server ${seller.id} asks ${seller.terms.fineAsk / FINE_PER_WHOLE} gwei/Mfuel, above ${price}` : null);
  const refusals = live.flatMap((seller) => refusalOf(seller) ?? []);
  const takers = live.filter((seller) => !refusalOf(seller));
  if (!takers.length) throw noTakerError(order, live, refusals);
  if (!isLong) checkLeastPay(session.trust, fuelLimit, terms.price);
  checkAuditable(order, listed, info);
  if (preferences.verify) checkCheckable(order, advertisers(listed).filter(({ server }) => isAuditor(session, server)), runs);
  const settling = maxSettlementFee(session.trust, gasFlags(info.gas_cost));
  const maximum = maxCost({ fuelLimit, ...terms }) + settling;
  if (maximum > (preferences.maxCost ?? maximum)) throw tooDear(preferences.maxCost ?? 0n, maximum);
  const expectedMs = Math.min(...takers.map((taker) => taker.expectedMs(order, source) + (taker.terms.cores ? LEDGER_MS : 0)));
  const desiredMs = Math.min(Math.max(DESIRED_FACTOR * expectedMs, MIN_DESIRED_MS), info.limits.desired_ms);
  let defaultMs = Math.max(DEFAULT_DEADLINE_MS, DEADLINE_FACTOR * desiredMs);
  let latestMs = info.limits.deadline_ms;
  if (isLong) {
    const { exitDelayS, marginMs } = session.trust;
    latestMs = Math.min(latestMs, 1000 * exitDelayS - 2 * marginMs - payableAfterMs(info.params, runMs, fileBytes(order))) - SIGNING_MS;
    defaultMs = Math.min(Math.max(defaultMs, ...takers.map((taker) => generousMs(order, taker, source))), latestMs);
  }
  const timeToDeadlineMs = preferences.deadlineMs ?? defaultMs;
  const quickestMs = Math.min(...advertisers(listed).map((seller) => seller.expectedMs(order, source))) + info.params.slack_ms;
  checkDeadline(timeToDeadlineMs, quickestMs, latestMs);
  return {
    source: source.id, sourceUrl: /** @type {string} */ (session.serverUrl(source.server)), price, maxPrice: maxFine / FINE_PER_WHOLE,
    checking: preferences.verify ? ((maximum - settling) * BigInt(runs - 1)) / BigInt(runs) : 0n,
    maximum, settling, expectedMs, desiredMs, timeToDeadlineMs, fuelLimit, servers: takers.length, refusals, terms,
    // VERIFY alone keeps a task from strangers, and deployed contracts refuse a flag that they do not know.
    membersOnly: preferences.verify ? preferences.servers === "members" : isForMembers(preferences),
  };
}

/** Throw unless enough trusted servers are live, and can run the task. @param {Order} order @param {Seller[]} trusted @param {number} needed */
function checkCheckable(order, trusted, needed) {
  const able = trusted.filter((seller) => seller.has(order.runtime ?? ""));
  const holding = able.filter((seller) => !seller.objection({ ...order, fuelLimit: 0 })); // a checker needs no credit
  const live = holding.filter(({ server }) => server.live).length;
  const fix = "or give verify: false to accept one server's word";
  if (holding.length < needed && needed <= able.length) {
    throw refused(`to check the result, ${needed} servers must allow the task's memory, time and sizes, and ${holding.length} do`, { field: "verify", fix: `ask for less, ${fix}` });
  }
  if (live < needed) throw unavailable(`to check the result, ${needed} trusted servers must be live and able to run it, and ${live} are`, { field: "verify", fix: `ask again later, ${fix}` });
}

/** @param {bigint} allowed @param {bigint} needed */
export const tooDear = (allowed, needed) =>
  refused(`${formatMoney(allowed)} are allowed, and the task can cost ${formatMoney(needed)}`, { field: "maxCost", fix: "allow more" });

/** As much processor time as the fuel allows on any server. More would only prolong an audit. @param {Order} order @param {Seller[]} live @param {Seller[]} members */
const defaultRunMs = ({ fuelLimit }, live, members) =>
  Math.min(budgetMs(fuelLimit, 0, Math.min(...live.map(({ advert }) => advert.speed))), median(members.map(({ terms }) => terms.limits.runMs)));

/**
 * A time to the deadline that a busy server keeps, even with a module that is slow for its fuel.
 * @param {Order} order @param {Seller} taker @param {Seller} source
 */
function generousMs(order, { advert, terms }, source) {
  const { fuelLimit, runMs = 0, module, plaintext, outputOctets } = order;
  const transfersMs = transferMs(plaintext.length + fileBytes(order) + module.length, source.advert.uplink) + transferMs(outputOctets, advert.uplink);
  return WAITING_MS + (order.isChannel ? OPEN_MS : 0) + allowedMs(fuelLimit, runMs, module.length, advert, terms.cores) + TRANSFER_FACTOR * transfersMs;
}

/** @param {number} ms the time to the deadline @param {number} quickestMs @param {number} latestMs */
function checkDeadline(ms, quickestMs, latestMs) {
  if (ms > latestMs) {
    throw refused(`the deadline is ${formatMs(ms)} ahead, at most ${formatMs(latestMs)} are allowed`, {
      field: "deadline", fix: "ask for less fuel or set an earlier deadline",
    });
  }
  if (ms < quickestMs) {
    throw new EdgoraError("rule_refused", `the deadline is ${formatMs(ms)} ahead, the quickest server needs ${formatMs(quickestMs)}`, {
      rule: "DEADLINE_TOO_SOON", field: "deadline", fix: "ask for less fuel or set a later deadline",
    });
  }
}

/**
 * Return the fine price to offer, and the highest allowed.
 *
 * The price is the lowest at which `minTakers` servers would take the task, as far as the maximum allows. If the
 * client offered only the lowest ask, one dishonest server could win every task and compute none.
 * @param {Order} order
 * @param {Preferences} preferences
 * @param {Seller[]} live the live servers that have a say
 * @param {Seller[]} inTime those of them that would meet the deadline
 * @param {Seller} source
 * @param {number} minTakers one more than may be dishonest
 */
function choosePrice(order, { price, maxPrice }, live, inTime, source, minTakers) {
  const limit = price ?? maxPrice;
  // The ask plus the cost of forwarding the input.
  const totalPrice = (/** @type {number} */ ask, /** @type {number} */ forward) =>
    ask + ceilDiv(forward * ceilDiv(order.plaintext.length + fileBytes(order), 1024), order.fuelLimit);
  const candidates = inTime.filter((seller) => !seller.objection(order));
  const costs = candidates.map(({ id, terms }) => totalPrice(terms.fineAsk, id === source.id ? 0 : Number(source.advert.forward)));
  const maxFine = limit === undefined || limit === "lowest"
    ? MAX_PRICE_FACTOR * totalPrice(median(live.map(({ terms }) => terms.fineAsk)), median(live.map(({ advert }) => Number(advert.forward))))
    : finePrice(limit);
  if (price !== undefined) return { fine: maxFine, maxFine };
  if (limit === "lowest") return { fine: Math.min(maxFine, ...costs), maxFine: Math.min(maxFine, ...costs) };
  // Who comes last is a node's word, but `maxFine` bounds what a lie can cost.
  const ranked = [false, true].flatMap((isLast) => costs.filter((_, index) => Boolean(candidates[index].server.last) === isLast).sort((a, b) => a - b));
  const wanted = [...ranked.slice(0, minTakers), ...(order.isChannel ? [source.terms.fineAsk] : [])];
  return { fine: wanted.sort((a, b) => a - b).filter((cost) => cost <= maxFine).at(-1) ?? maxFine, maxFine };
}

/**
 * Throw if a short offer pays less than settling it costs in a batch of 100.
 * @param {import("../keys/trust.js").Trust} trust
 * @param {number} fuelLimit
 * @param {number} price
 */
function checkLeastPay(trust, fuelLimit, price) {
  const maxPay = costWei(fuelLimit, price);
  const minPay = minTaskPay(trust);
  if (maxPay >= minPay) return;
  const minPrice = (minPay + 1000n * BigInt(fuelLimit) - 1n) / (1000n * BigInt(fuelLimit)); // rounded up
  throw new EdgoraError("rule_refused", `the task pays ${formatMoney(maxPay)} at most, and settling it takes ${formatMoney(minPay)} in a batch of 100`, {
    rule: "TASK_TOO_SMALL", field: "price", fix: `offer at least ${minPrice} gwei/Mfuel, or put more work into one task`,
  });
}

/** Throw if the order is outside the ledger's fixed limits. @param {Order} order @param {any} limits */
function checkLimits({ plaintext, module, fuelLimit, outputOctets, memoryPages, runtime }, limits) {
  /** @type {[string, number, number][]} */
  const minimums = [["fuel_limit", fuelLimit, 1], ["output_octets", outputOctets, 0], ["memory_pages", memoryPages, 0]];
  for (const [field, value, min] of minimums) {
    if (value < min) throw refused(`${field} is ${value}; ${min} or more are allowed`, { field });
  }
  /** @type {[string, (count: string) => string, number, number][]} */
  const maximums = [
    ["input", (count) => `the input has ${count}`, plaintext.length, limits.input_octets],
    ["module", (count) => `the module has ${count}`, module.length, limits.module_octets],
    ["output_octets", (count) => `the output may have ${count}`, outputOctets, limits.output_octets],
    ["memory_pages", (count) => `${count} of memory are asked for`, PAGE_BYTES * memoryPages, PAGE_BYTES * limits.memory_pages],
  ];
  // A program's other limits are in the servers' terms.
  for (const [field, describe, value, max] of maximums.slice(0, runtime ? 1 : undefined)) {
    if (value <= max) continue;
    const [has, most] = [value, max].map(formatBytes);
    throw tooLarge(`${describe(has === most ? `${formatCount(value)} bytes` : has)}; at most ${most} are allowed`, { field, fix: "ask for less" });
  }
}

/**
 * Build the error that says why no server takes an order, and how to fix that.
 * @param {Order} order
 * @param {Seller[]} live
 * @param {string[]} refusals
 */
function noTakerError(order, live, refusals) {
  const detail = `no live server takes it: ${refusals.join("; ")}`;
  const asks = live.filter((seller) => !seller.objection(order)).map(({ terms }) => terms.fineAsk);
  if (asks.length) return refused(detail, { field: "price", fix: `offer at least ${Math.min(...asks) / FINE_PER_WHOLE} gwei/Mfuel` });
  const rank = (/** @type {Seller} */ seller) => (seller.has(order.runtime ?? "") ? seller.room : -1);
  const largest = live.reduce((a, b) => (rank(b) > rank(a) ? b : a));
  const { field, fix = "ask for less" } = largest.objection(order) ?? {};
  return refused(detail, { field, fix: `no price helps: ${fix}, or split the work` });
}

/**
 * Return all possible auditors, and how many a task needs.
 * @param {any[]} listed
 * @param {any} info
 */
function auditors(listed, info) {
  const [sellers, needed] = [advertisers(listed), maxFaulty(info.validators.length) + 1];
  if (sellers.length >= needed) return { sellers, needed };
  throw unavailable(`${sellers.length} servers have an advert, ${needed} are needed for audits`, { field: "servers" });
}

/**
 * Throw unless enough servers could recompute the task within the audit time limit.
 * @param {Order} order
 * @param {any[]} listed
 * @param {any} info
 */
function checkAuditable(order, listed, info) {
  const maxMs = auditMaxMs(info.params, order.runMs ?? 0, fileBytes(order));
  const { sellers, needed } = auditors(listed, info);
  const ableCount = sellers.filter((seller) => seller.runningMs(order) <= maxMs).length;
  if (ableCount >= needed) return;
  const speeds = sellers.map(({ advert }) => advert.speed).sort((a, b) => b - a);
  throw new EdgoraError("rule_refused", `${ableCount} servers could audit ${order.fuelLimit} fuel in time, ${needed} are needed`, {
    rule: "NOT_AUDITABLE", field: "fuel_limit",
    fix: `ask for at most ${Math.floor((speeds[needed - 1] * maxMs) / 1000)} fuel`,
  });
}

/**
 * Return the sellers that are among the given nodes, in the order of their round trips. One of several given URLs may be
 * another name of a server. It then stands for the server that it says it is.
 * @param {Session} session @param {Seller[]} sellers
 */
export async function nearestFirst(session, sellers) {
  await awaitNearest(session);
  const listed = (await session.getListing(Infinity)).servers.map((server) => session.serverUrl(server));
  const sellerAt = (/** @type {string} */ url) => {
    const isOtherName = session.hasChoice && !listed.includes(url) && !session.isDemoted(url) && session.isOwn(url);
    return sellers.find(({ id, server }) => (isOtherName ? id === session.identities.get(url)?.server : session.serverUrl(server) === url));
  };
  return [...new Set(session.byNearness.flatMap((url) => sellerAt(url) ?? []))];
}

/**
 * Choose the source: the preferred server, else the nearest given one, else the least busy one. Servers that
 * failed recently come last.
 *
 * A server that has not answered recently is probed first, because one that has just died is still listed.
 * @param {Session} session
 * @param {Seller[]} live
 * @param {number} [preferred]
 * @param {Seller[]} [takers] those that would run the task, if its source should
 */
async function chooseSource(session, live, preferred, takers) {
  const published = live.filter(({ server }) => session.serverUrl(server));
  if (!published.length) throw unavailable("no live server has published its key document yet", { field: "source" });
  const url = (/** @type {Seller} */ { server }) => /** @type {string} */ (session.serverUrl(server));
  const reachable = published.filter((seller) => !session.onlyGivenNodes || session.nodes.includes(url(seller)));
  if (!reachable.length) {
    throw refused(`onlyGivenNodes is set, and the input could only go to ${published.map(url).join(", ")}`, {
      field: "onlyGivenNodes", fix: "give a live node that you trust by the URL that it publishes, or switch that off",
    });
  }
  const able = preferably(reachable, (seller) => takers?.includes(seller));
  const candidates = preferably(able, ({ id, server }) => id === preferred || !isUnnamedStranger(session, server));
  // A record is one of runs, so it does not overrule the user's choice of a node that only passes the input on.
  const isLast = (/** @type {Seller} */ seller) => Boolean(seller.server.last && (takers || url(seller) !== session.nodes[0]));
  const near = await nearestFirst(session, candidates);
  const place = (/** @type {Seller} */ seller) => (near.includes(seller) ? near.indexOf(seller) : near.length);
  const sortKey = (/** @type {Seller} */ seller) =>
    [session.isDemoted(url(seller)), seller.id !== preferred, isLast(seller) || !seller.takesTasks, place(seller), seller.server.tasks, seller.id].map(Number);
  const ranked = [...candidates].sort((a, b) => {
    const [left, right] = [sortKey(a), sortKey(b)];
    return left.map((value, index) => value - right[index]).find((difference) => difference) ?? 0;
  });
  if (session.responsive.has(url(ranked[0]))) return ranked[0];
  try {
    const probe = (/** @type {Seller[]} */ among) => session.askSeveral("GET", "/v1/info", () => null, { among: among.map(url), singlePass: true });
    // The server that has the files is worth waiting for.
    const [[base]] = await (ranked[0].id === preferred ? probe([ranked[0]]).catch(() => probe(ranked.slice(1))) : probe(ranked));
    return /** @type {Seller} */ (ranked.find((seller) => url(seller) === base));
  } catch {
    throw unavailable(`none of the ${reachable.length} live servers answers from here`, {
      field: "source", fix: "check the public URLs that GET /v1/servers shows, or ask again in a few seconds",
    });
  }
}
