// The most that a delivered task can cost, as edgora.client.tasks.delivery has it.

import { maxCost } from "../wire/prices.js";
import { validatorsAgree } from "./agreement.js";

/** @import { Delivery } from "./delivery.js" */

/** Without its settlement fee, and whatever speed its server had. @param {Delivery} delivery */
export function mostCost({ offer, cost, certified: { fuelUsed, spent } }) {
  const ifSlow = spent > 2 * fuelUsed ? maxCost({ ...offer, fuelLimit: Math.min(offer.fuelLimit, spent - fuelUsed) }) : 0n;
  return ifSlow > cost ? ifSlow : cost;
}

/**
 * `mostCost`, but lower if validators confirm that the run was not slow, which no certificate shows.
 * @param {import("../account/session.js").Session} session @param {Delivery} delivery
 */
export async function confirmedMostCost(session, delivery) {
  const [{ task, cost }, most] = [delivery, mostCost(delivery)];
  const isPaidByFuel = (/** @type {any} */ state) => state.claims_time === false || (0n < BigInt(state.amount) && BigInt(state.amount) <= cost);
  return most > cost && await validatorsAgree(session, task, isPaidByFuel) ? cost : most;
}
