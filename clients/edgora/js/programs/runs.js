// Runs a program to its end: attempt after attempt, each a task of its own, within the total that was shown.
//
// Before an attempt is signed, its reserve fits into the total less all that earlier attempts can have cost. That sum is
// not stored: after a reload the run begins again, and each attempt that the journal has is fetched instead of signed.

import { quoteOrders } from "../account/orders.js";
import { CACHE_TTL_MS } from "../account/session.js";
import { confirmedMostCost } from "../tasks/costs.js";
import { formatBytes, formatMoney, formatMs, PAGE_BYTES } from "../wire/amounts.js";
import { EdgoraError, isRefusal } from "../wire/errors.js";
import { rungAbove } from "./ladder.js";
import { affordableFuel, needsKey, orderOf } from "./plans.js";
import { limitMet, needsOf, reasonOf } from "./results.js";

/** @import { Order } from "../account/orders.js" */
/** @import { Report, Session } from "../account/session.js" */
/** @import { Upload } from "../files/upload.js" */
/** @import { Delivery } from "../tasks/delivery.js" */
/** @import { Storage } from "../types/index.d.ts" */
/** @import { AttemptLimits } from "./ladder.js" */
/** @import { Plan } from "./plans.js" */

const SOURCES_TRIED = 3;

/**
 * Upload the files to the plan's source. If that fails or is full, make another server the source.
 * @param {Session} session @param {Plan} plan @param {Order["bringFiles"]} bringFiles @param {Report} report
 * @param {import("../account/orders.js").Preferences} [preferences]
 */
export async function chooseHolder(session, plan, bringFiles, report, { servers, verify } = {}) {
  for (let triesLeft = SOURCES_TRIED - 1; bringFiles; triesLeft -= 1) {
    const [{ source, sourceUrl }] = await quoteOrders(session, [orderOf(plan, plan.first)], { price: plan.price, servers, verify }, CACHE_TTL_MS);
    try {
      await bringFiles(source, sourceUrl);
      plan.source = source;
      return;
    } catch (error) {
      if (!triesLeft || !(error instanceof EdgoraError) || !(error.passing || error.code === "no_space")) throw error;
      report("waiting", `${error.detail}; trying another server`);
      session.demoteNode(sourceUrl);
    }
  }
}

/** @param {Upload[]} uploads @param {Report} report @param {AbortSignal} signal @returns {Order["bringFiles"]} */
export const fileBringer = (uploads, report, signal) => !uploads.length ? undefined : async (server, url) => {
  for (const upload of uploads) await upload.bringTo(server, url, report, signal);
};

/**
 * @template {Delivery} D
 * @param {Session} session
 * @param {Storage} storage
 * @param {Plan} plan
 * @param {D} first the result of the first attempt
 * @param {(number: number) => Promise<boolean>} isSigned whether the journal has that attempt
 * @param {(number: number, order: Order) => Promise<D>} attempt
 * @param {Report} report
 * @returns {Promise<{attempts: D[], fix: string}>} `fix` says what would let the program go further
 */
export async function climb(session, storage, plan, first, isSigned, attempt, report) {
  const attempts = [first];
  for (let left = plan.total; ; ) {
    const last = attempts[attempts.length - 1];
    const { offer, certified: { codeName, fuelUsed } } = last;
    const [met, needs] = [limitMet(last), needsOf(last)];
    if (codeName !== "CANCELLED" && plan.module.length) { // a model has no module, and its needs are known
      await remember(storage, plan, needs, ["OK", "TRAP"].includes(codeName)).catch(() => {}); // it only saves attempts
    }
    if (!met) return { attempts, fix: "" };
    left -= (await confirmedMostCost(session, last)) + plan.settling;
    const tried = { fuel: offer.fuelLimit, memoryPages: offer.memoryPages, outputBytes: offer.outputOctets };
    const isOutOfTime = codeName === "SLOW" && (offer.long?.runMs ?? 0) >= plan.runMs;
    const above = isOutOfTime ? null : rungAbove(plan.ladder, tried, met, needs);
    const rung = { ...(above ?? tried) };
    rung.fuel = Math.min(rung.fuel, affordableFuel(plan, left));
    if (!(await isSigned(attempts.length))) {
      if (!above) return { attempts, fix: limitFix(plan, met, tried) };
      const free = session.development ? left : BigInt((await session.account()).free);
      rung.fuel = Math.min(rung.fuel, affordableFuel(plan, free));
      if (rung.fuel < above.fuel && rung.fuel <= (met === "fuel" ? tried.fuel : fuelUsed)) { // it would get no further
        const fix = free < left ? "your deposit does not cover a larger attempt: add to it"
          : `the total of ${formatMoney(plan.total)} does not cover a larger attempt: run it again, which starts higher, with a larger maxCost if you gave one`;
        return { attempts, fix };
      }
      report("raised", `${reasonOf(last)}; starting again with ${describe(plan, rung, met)}`);
    }
    try {
      attempts.push(await attempt(attempts.length, orderOf(plan, rung)));
    } catch (error) {
      if (!isRefusal(error) || error.code === "untrusted") throw error;
      return { attempts, fix: `a larger attempt failed: ${error.detail}` }; // the earlier ones are paid, so they are reported
    }
  }
}

/** @param {Storage} storage @param {Plan} plan @param {import("./ladder.js").Needs} needs @param {boolean} ended */
async function remember(storage, { module, job }, needs, ended) {
  const known = /** @type {import("./plans.js").KnownRun | undefined} */ (await storage.get(needsKey(module)));
  const tooLittleBytes = Math.max(needs.tooLittleBytes ?? 0, (known?.job === job && known.needs.tooLittleBytes) || 0);
  await storage.set(needsKey(module), { job, needs: { ...needs, tooLittleBytes }, ended });
}

/** @param {Plan} plan @param {AttemptLimits} rung @param {keyof AttemptLimits} met */
function describe({ ladder, runMs }, { fuel, memoryPages, outputBytes }, met) {
  if (met === "fuel") return `fuel for about ${formatMs(Math.min((1000 * fuel) / ladder.speed, runMs))}`;
  return met === "memoryPages" ? `${formatBytes(PAGE_BYTES * memoryPages)} of memory` : `${formatBytes(outputBytes)} of output`;
}

/** Say whose limit ended the run, and how to raise it. @param {Plan} plan @param {keyof AttemptLimits} met @param {AttemptLimits} tried */
function limitFix(plan, met, tried) {
  const { top, fixed, timeLeft, endsAtDeadline } = plan.ladder;
  if (met === "fuel" && affordableFuel(plan, plan.total) <= top.fuel) return `that is what ${formatMoney(plan.total)} cover: allow more with maxCost`;
  if (fixed[met] !== undefined) return `allow more with ${{ fuel: "fuelLimit", memoryPages: "memory", outputBytes: "outputOctets" }[met]}, or leave it out`;
  const isForDeadline = met === "fuel" ? endsAtDeadline : met === "outputBytes" && timeLeft && tried.outputBytes < top.outputBytes;
  if (isForDeadline) return "the deadline leaves no time for more: set a later one with deadlineMs";
  if (met !== "fuel") return `the servers allow ${describe(plan, top, met)}: give the program less to do at once`;
  return plan.isTimed ? "allow more with seconds" : "the servers allow no more: split the work into several tasks";
}
