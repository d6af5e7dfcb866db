// Decides whether a short call asks to stay at its source, and offers its ask, where it could go to a distant server.
//
// Which servers are distant is the source's own word. A false one earns it no more than its ask, within the user's
// ceiling, and only from its own users. Mirrors edgora.client.account.near_prices.

import { median } from "./sellers.js";

/** @import { Order, Preferences } from "./orders.js" */
/** @import { Seller } from "./sellers.js" */
/** @import { Session } from "./session.js" */

const MAX_SHORT_BYTES = 2 ** 16;
const NOTABLE_SHARE = 100n;
export const NEAR_DESIRED_MS = 999; // the desired time with which an offer asks for its source

/** From this version of the rules on, checkers run a verified task at the same time as its executor. */
const CHECKERS_VERSION = 11;

/** The most fuel of a short call. A source cannot raise it by boasting. @param {Seller} source @param {Seller[]} live */
export const shortFuelOf = (source, live) => Math.min(source.advert.speed, median(live.map(({ advert }) => advert.speed)));

/** Whether a task has no files, a small input and at most a second of fuel, and waits for no audit. @param {Order} order @param {Preferences} preferences @param {number} shortFuel @param {any} info */
export const isShortCall = ({ isChannel, files = [], plaintext, fuelLimit }, { verify }, shortFuel, info) =>
  !((verify && info.rules.version < CHECKERS_VERSION) || isChannel || files.length) && plaintext.length <= MAX_SHORT_BYTES && fuelLimit <= shortFuel;

/**
 * Whether the ledger would keep a short call at its source if the price allowed it, and might send it far away otherwise.
 * It is then lost if that source dies, so it must be one that is sent again.
 * @param {Session} session @param {any} info @param {Order} order @param {Preferences} preferences @param {Seller} source
 * @param {Seller[]} takers those that accept the usual price
 */
export function isWorthStaying(session, info, order, preferences, source, takers) {
  const distant = session.distantServers.get(source.id);
  const isReady = source.terms.cores > 0 && !source.server.last && !source.objection(order);
  const mayGoFar = Array.isArray(distant) && takers.some(({ id }) => distant.includes(id));
  return mayGoFar && isReady && !info.params.prefer && !preferences.deadlineMs;
}

/**
 * Whether the deposit has room for a task of `wei` and one that it may not show yet, and `maxCost` hardly notices it.
 * @param {Session} session @param {bigint} wei @param {bigint} [maxCost]
 */
export async function canAfford(session, wei, maxCost) {
  if (maxCost !== undefined && NOTABLE_SHARE * wei > maxCost) return false;
  if (session.development) return true;
  session.freeWei ??= await session.account().then(({ free }) => BigInt(free)).catch(() => null);
  return (session.freeWei ?? 0n) >= 2n * wei;
}
