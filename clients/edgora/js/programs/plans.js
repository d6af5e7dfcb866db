// The limits, the price and the highest total of a program's run, as they are shown before anything is signed.
//
// The storage remembers what a module needed:
//
//   needs/MODULE   a KnownRun

import { finePrice, isAuditor, LEDGER_MS, quoteOrders, SIGNING_MS, tooDear } from "../account/orders.js";
import { isForMembers, membersOrAll } from "../account/readers.js";
import { liveSellers, median, overheadBytes } from "../account/sellers.js";
import { CACHE_TTL_MS } from "../account/session.js";
import { requireWorkingRules } from "../account/working-rules.js";
import { fileSources, winningHolder } from "../files/holders.js";
import { Upload } from "../files/upload.js";
import { maxFaulty } from "../keys/certificates.js";
import { sha256 } from "../keys/wallet.js";
import { formatMs, PAGE_BYTES } from "../wire/amounts.js";
import { concat, hex0x } from "../wire/bytes.js";
import { refused, unavailable } from "../wire/errors.js";
import { moduleDigest } from "../wire/hashing.js";
import { FINE_PER_WHOLE, fineCost } from "../wire/prices.js";
import { budgetMs, MAX_RUN_MS, payableAfterMs, transferMs } from "../wire/times.js";
import { FASTEST_CODE, firstRung, fuelSteps, ladderWithin, LONG } from "./ladder.js";
import { WASI } from "./program.js";

/** @import { Order, Preferences } from "../account/orders.js" */
/** @import { Seller } from "../account/sellers.js" */
/** @import { Report, Session } from "../account/session.js" */
/** @import { Quote, Storage } from "../types/index.d.ts" */
/** @import { Octets } from "../wire/bytes.js" */
/** @import { Ladder, Needs, AttemptLimits } from "./ladder.js" */
/** @import { Program } from "./program.js" */

/** @typedef {{job: string, needs: Needs, ended: boolean}} KnownRun `ended`: the program came to its own end */
/**
 * @typedef {object} Plan all that the attempts need but the files' contents. The journal stores it
 * @property {string} [runtime] wasi if it is missing
 * @property {Octets} module
 * @property {Octets} plaintext
 * @property {{id: Octets, size: number}[]} files
 * @property {number} source
 * @property {string} job names all that the module is given, but for the time and a fresh salt
 * @property {Ladder} ladder
 * @property {AttemptLimits} first
 * @property {number} runMs the most processor time of an attempt
 * @property {boolean} isTimed whether the user set that
 * @property {number} price gwei per Mfuel
 * @property {number} [usualPrice] that of attempts with more than `shortFuel`, if a short call offers more
 * @property {number} [shortFuel]
 * @property {number} runs how many an attempt's reserve covers
 * @property {bigint} settling
 * @property {bigint} total the most that all attempts together may cost
 */

const BESIDE_RUN_MS = 5_000; // what a default deadline needs beside the run
const SPARED_ROOM = 8; // an attempt leaves one part in so many of a server's room to short tasks
const FORWARDED_BYTES = 2 ** 20; // a smaller input goes to the nearest server, even if that has to forward it
const OUTPUT_FRAME_BYTES = 16; // what a ProgramOutput adds to stdout; a user's limit does not count it

/** @param {Octets} module */
export const needsKey = (module) => `needs/${hex0x(moduleDigest(module))}`;

/** @param {Pick<Plan, "runtime" | "module" | "plaintext" | "files" | "ladder" | "runMs"> & {source?: number}} plan @param {AttemptLimits} rung @returns {Order} */
export const orderOf = ({ runtime = WASI, module, plaintext, files, source, ladder, runMs }, { fuel, memoryPages, outputBytes }) => ({
  label: "", module, plaintext, files, source, runtime, fuelLimit: fuel, memoryPages, outputOctets: outputBytes, runMs: budgetMs(fuel, runMs, ladder.speed),
});

/** @typedef {Pick<Plan, "price" | "usualPrice" | "shortFuel" | "runs" | "settling">} Pricing */

/** The most that an attempt with this much fuel can cost. @param {Pricing} pricing @param {number} fuel */
export const reserve = ({ price, usualPrice = price, shortFuel = 0, runs, settling }, fuel) =>
  BigInt(runs) * fineCost(fuel, finePrice(fuel > shortFuel ? usualPrice : price)) + settling;

/** The most fuel of an attempt that cannot cost more than `wei`. @param {Pricing} pricing @param {bigint} wei */
export function affordableFuel({ price, usualPrice = price, shortFuel = 0, runs, settling }, wei) {
  const fuelAt = (/** @type {number} */ each) => FINE_PER_WHOLE * Math.max(0, Number((wei - settling) / (reserve({ price: each, runs, settling: 0n }, 1) || 1n)));
  return fuelAt(usualPrice) > shortFuel ? fuelAt(usualPrice) : fuelAt(price);
}

/**
 * Plan a run. The files are read, but nothing is signed, sent or paid.
 * @param {Session} session
 * @param {Storage} storage
 * @param {Program} program
 * @param {Preferences} preferences
 * @param {Report} report
 * @param {AbortSignal} [signal]
 * @returns {Promise<{plan: Plan, quote: Quote, uploads: Upload[]}>}
 */
export async function makePlan(session, storage, program, preferences, report, signal) {
  await requireWorkingRules(session);
  const { info, servers } = await session.getListing(session.isCacheFresh ? CACHE_TTL_MS : 0);
  const { runtime, module } = program;
  const sellers = liveSellers(servers).filter((seller) => seller.has(runtime));
  if (!sellers.length) {
    session.clearCache(); // the cached listing would say the same again
    throw unavailable(`no live server has the runtime ${runtime}`, { field: "runtime", fix: "ask again in a few seconds" });
  }
  const runs = maxFaulty(session.trust.validators.length) + 1;
  const auditors = sellers.filter(({ server }) => isAuditor(session, server));
  const { deadlineMs } = preferences;
  const payable = (/** @type {number} */ ms) => (program.limits.fuel ? ms : payableRunMs(session.trust, info.params, ms, deadlineMs));
  /** Whatever would get a later attempt refused lowers the ladder. @param {Seller[]} takers @param {Needs} [needs] @param {number} [source] */
  const ladderFor = (takers, needs, source) => {
    const whole = ladderOf(program, takers, auditors, runs, payable);
    if (deadlineMs === undefined) return whole;
    const holder = takers.some(({ id }) => id === source) ? undefined : servers.find(({ id }) => id === source);
    const ms = deadlineMs - info.params.slack_ms - (holder ? transferMs(program.inputBytes, holder.advert.uplink) : 0);
    const cut = ladderWithin(whole.ladder, ms, whole.runMs, median(takers.map(({ advert }) => advert.uplink)), !takers.some(({ terms }) => terms.cores));
    return needs && (needs.fuel > cut.ladder.top.fuel || needs.runMs > cut.runMs) ? whole : cut; // cut short, it would be paid for nothing
  };
  const executors = membersOrAll(session, sellers);
  const sources = fileSources(session, sellers);
  let { ladder, runMs } = ladderFor(executors);
  const quoteFor = async (/** @type {Order} */ order) => (await quoteOrders(session, [order], { ...preferences, maxCost: undefined }, CACHE_TTL_MS, preferences.maxCost))[0];
  if (program.uploads.length) { // refuse what is too large before it is read
    const files = program.uploads.map(({ blob }) => ({ id: new Uint8Array(32), size: blob.size }));
    await quoteFor(orderOf({ runtime, module, plaintext: program.plaintext([]), files, ladder, runMs }, firstRung(ladder)));
  }
  const uploads = [];
  for (const file of program.uploads) uploads.push(await Upload.of(session, storage, file, report, signal, isForMembers(preferences)));
  const files = uploads.map(({ known, file }) => ({ id: known.id, size: file.blob.size }));
  const keys = uploads.map(({ known }) => known.key);
  const plaintext = program.plaintext(keys);
  const holder = await winningHolder(session, uploads, sources);
  const job = hex0x(await sha256(concat(program.plaintext(keys, false), ...files.map(({ id }) => id))));
  const known = /** @type {KnownRun | undefined} */ (module.length ? await storage.get(needsKey(module)) : undefined);
  const exact = known?.job === job && known.ended ? known.needs : undefined;
  ({ ladder, runMs } = ladderFor(executors, exact));
  const first = () => firstRung(ladder, known?.needs, Boolean(exact));
  const quoteFrom = (/** @type {number | undefined} */ source) => quoteFor(orderOf({ runtime, module, plaintext, files, source, ladder, runMs }, first()));
  let quote = await quoteFrom(holder);
  if (holder === undefined && program.inputBytes > FORWARDED_BYTES) { // large files travel once if their source runs the task
    const able = sources.filter(({ terms }) => terms.fineAsk <= finePrice(quote.price)).sort((a, b) => a.terms.fineAsk - b.terms.fineAsk);
    if (able.length && !able.some(({ id }) => id === quote.source)) quote = await quoteFrom(able[0].id);
  }
  const { price, maxPrice, settling, source, sourceUrl, refusals } = quote;
  const usualPrice = quote.usualPrice ?? preferences.usualPrice;
  const usual = usualPrice === undefined ? {} : { usualPrice };
  const pricing = { price, runs, settling, ...usual, ...(usualPrice !== undefined && { shortFuel: quote.shortFuel }) };
  // The price follows from the first attempt. Later ones must fit a server that accepts it.
  const takers = membersOrAll(session, sellers.filter(({ terms }) => terms.fineAsk <= finePrice(usualPrice ?? price)));
  ({ ladder, runMs } = ladderFor(takers, exact, source));
  const { maxCost } = preferences;
  if (maxCost !== undefined) ladder.top.fuel = Math.min(ladder.top.fuel, affordableFuel(pricing, maxCost));
  if (!ladder.top.fuel) throw tooDear(maxCost ?? 0n, reserve(pricing, 1));
  // A model's fuel is known, so a run with less would be paid for nothing.
  if (!module.length && ladder.top.fuel < (ladder.fixed.fuel ?? 0)) throw tooDear(maxCost ?? 0n, reserve(pricing, ladder.fixed.fuel ?? 0));
  const reserves = fuelSteps(ladder, first()).map((fuel) => reserve(pricing, fuel));
  // One attempt more, for a program that needs more memory or output. A given fuel limit is paid at most once.
  const most = reserves.reduce((sum, wei) => sum + wei, ladder.fixed.fuel ? 0n : (reserves.at(-2) ?? reserves[0]));
  const total = maxCost !== undefined && maxCost < most ? maxCost : most;
  const knownMs = known?.ended ? Math.max(known.needs.runMs, takers[0].terms.cores ? 0 : (1000 * known.needs.fuel) / ladder.speed) : null;
  return {
    plan: { runtime, module, plaintext, files, source, job, ladder, first: first(), runMs, isTimed: program.limits.runMs !== undefined, ...pricing, total },
    quote: {
      runtime, inputBytes: plaintext.length, expectedFuel: program.expectedFuel, price, ...usual, maxPrice, maximum: total, checking: (total * quote.checking) / (quote.maximum || 1n), settling, fuelLimit: ladder.top.fuel, tasks: 1, servers: quote.servers, source, sourceUrl, refusals,
      expectedMs: knownMs === null ? quote.expectedMs : Math.ceil(LEDGER_MS + knownMs),
      limits: { seconds: budgetMs(ladder.top.fuel, runMs, ladder.speed) / 1000, memory: PAGE_BYTES * ladder.top.memoryPages, output: program.limits.outputBytes ?? ladder.top.outputBytes },
    },
    uploads,
  };
}

/**
 * Cut processor time so that a voucher outlasts the task and its audits. If that cannot help, the quote says why.
 * @param {{exitDelayS: number, marginMs: number}} trust @param {any} params @param {number} runMs @param {number} [deadlineMs]
 */
export function payableRunMs({ exitDelayS, marginMs }, params, runMs, deadlineMs) {
  let [low, high] = [0, runMs];
  while (low < high) {
    const ms = Math.ceil((low + high) / 2);
    if (1000 * exitDelayS - 2 * marginMs - payableAfterMs(params, ms, 0) - SIGNING_MS < (deadlineMs ?? ms + BESIDE_RUN_MS)) high = ms - 1;
    else low = ms;
  }
  return low || runMs;
}

/**
 * Return the ladder that ends at the user's limits, or else at what one of `sellers` and `count` of `auditors` allow.
 * @param {Program} program @param {Seller[]} sellers @param {Seller[]} auditors @param {number} count @param {(runMs: number) => number} payable
 * @returns {{ladder: Ladder, runMs: number}}
 */
function ladderOf({ runtime, limits, initialPages, inputBytes }, sellers, auditors, count, payable) {
  const allowed = (/** @type {(seller: Seller) => number} */ limitOf) =>
    Math.min(Math.max(...sellers.map(limitOf)), ...auditors.map(limitOf).sort((a, b) => b - a).slice(0, count));
  const speed = median(sellers.map(({ advert }) => advert.speed));
  const maxRunMs = Math.min(allowed(({ terms }) => terms.limits.runMs), MAX_RUN_MS);
  const runMs = payable(limits.runMs ?? maxRunMs);
  if (limits.runMs !== undefined && limits.runMs > maxRunMs) {
    throw refused(`${formatMs(limits.runMs)} of processor time are asked for; servers allow ${formatMs(maxRunMs)}`, {
      field: "seconds", fix: `ask for at most ${Math.floor(maxRunMs / 1000)} seconds, or split the work`,
    });
  }
  const maxOutput = allowed(({ terms }) => terms.limits.outputBytes);
  const outputBytes = limits.outputBytes === undefined ? undefined : Math.max(limits.outputBytes, Math.min(limits.outputBytes + OUTPUT_FRAME_BYTES, maxOutput));
  const fuel = allowed(({ room, terms }) => Math.min(room - Math.floor(room / SPARED_ROOM), Math.ceil(((terms.cores ? FASTEST_CODE : 1) * speed * runMs) / 1000)));
  const pagesBeside = (/** @type {number} */ mib) => Math.floor((mib * 2 ** 20 - overheadBytes(outputBytes ?? Math.min(maxOutput, LONG.output), runtime)) / PAGE_BYTES);
  const pages = allowed(({ terms }) => Math.min(terms.limits.memoryPages, terms.memoryMib ? pagesBeside(terms.memoryMib) : Infinity));
  const fixed = { fuel: limits.fuel, memoryPages: limits.memoryPages, outputBytes };
  // A module that starts above the servers' limit is refused by the quote.
  const top = { fuel: fixed.fuel ?? fuel, memoryPages: fixed.memoryPages ?? Math.max(pages, initialPages), outputBytes: outputBytes ?? maxOutput };
  // Output is held twice, and must fit beside the most memory.
  const ampleOutput = Math.min(...sellers.map(({ terms: { limits: most, memoryMib } }) =>
    Math.min(most.outputBytes, Math.floor((memoryMib * 2 ** 20 - overheadBytes(0, runtime) - most.memoryPages * PAGE_BYTES) / 2))));
  return { ladder: { top, fixed, speed, startPages: initialPages, inputBytes, ampleOutput }, runMs };
}
