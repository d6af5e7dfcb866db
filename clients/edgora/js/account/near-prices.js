// Decides whether a short call offers its source's ask, where the usual price could send it to a distant server.
//
// Which servers are distant is the source's own word. A false one earns it no more than its ask, within the user's
// ceiling, and only from its own users. Mirrors edgora.client.account.near_prices.

import { rulesOf } from "./sellers.js";

/** @import { Order, Preferences } from "./orders.js" */
/** @import { Seller } from "./sellers.js" */
/** @import { Session } from "./session.js" */

const MAX_SHORT_BYTES = 2 ** 16;
const NOTABLE_SHARE = 100n;

/** Whether a task is unverified, has no files, a small input and at most a second of fuel. @param {Order} order @param {Preferences} preferences @param {Seller} source */
export const isShortCall = ({ isChannel, files = [], plaintext, fuelLimit }, { verify }, source) =>
  !(verify || isChannel || files.length) && plaintext.length <= MAX_SHORT_BYTES && fuelLimit <= source.advert.speed;

/**
 * Whether the ledger would keep this task at its source if the price allowed it, and might send it far away otherwise.
 * @param {Session} session @param {any} info @param {Order} order @param {Preferences} preferences @param {Seller} source
 * @param {Seller[]} takers those that accept the usual price
 */
export function isWorthStaying(session, info, order, preferences, source, takers) {
  const distant = session.distantServers.get(source.id);
  const isReady = source.terms.cores > 0 && !source.server.last && !source.objection(order);
  const mayGoFar = Array.isArray(distant) && takers.some(({ id }) => distant.includes(id));
  return mayGoFar && isReady && rulesOf(info).prefersSource && !info.params.prefer && isShortCall(order, preferences, source);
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
