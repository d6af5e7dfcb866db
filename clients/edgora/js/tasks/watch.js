// Follows a task on the ledger, even if a node is dead, behind or lying.

import { maxFaulty } from "../keys/certificates.js";
import { EdgoraError, outcomeUnknown } from "../wire/errors.js";
import { CHANNEL, VERIFY } from "../wire/structures.js";
import { uploadToExecutor } from "./inputs.js";
import { Turns } from "../network/turns.js";
import { pause } from "../network/waits.js";

/** @import { Session, Report } from "../account/session.js" */

const NOT_FOUND_RETRY_MS = 20_000; // how long to keep retrying while nodes answer that they do not know the task
// The states after OPEN and ASSIGNED, in which the task no longer waits for an executor's result.
export const PAST_ASSIGNED = ["DONE", "FINAL", "CERTIFIED", "SETTLED", "EXPIRED", "CANCELLED", "LATE", "FAILED", "DISPUTED", "UNPAYABLE", "REFUNDED"];
export const NO_RESULT_STATES = ["LATE", "FAILED", "DISPUTED", "EXPIRED", "CANCELLED", "REFUNDED"];
const FINISHED_STATES = ["SETTLED", "REFUNDED"];
const FINISH_QUIET_MS = 5_000; // how long `finish` waits for an event before it asks another node

/** @param {any} state the task, as the REST API reports it */
const hasResult = (state) => Boolean(state.result?.cipher_digest);

/** @param {any} state */
export const hasEndedEmpty = (state) => NO_RESULT_STATES.includes(state.state) || (PAST_ASSIGNED.includes(state.state) && !hasResult(state)) || isStalledPack(state);

/** Whether a channel's pack cannot be checked until a server comes back. Another server repeats it sooner. @param {any} state */
export const isStalledPack = (state) => state.why?.startsWith("its audit waits for server ") && Boolean(state.offer.flags & CHANNEL && state.offer.flags & VERIFY);

/**
 * Counts the nodes that report that a task ended without a result. There is no proof for such a report.
 *
 * The report is believed when more nodes make it than may be Byzantine, or when all nodes that answer make it. Only the
 * first case is `isCertain`.
 */
export class EndReports {
  #reporters = new Set();
  #undisputed = false; // whether no node has denied the end since the latest report

  /** @param {Session} session */
  constructor(session) {
    this.session = session;
  }

  get isCertain() {
    return this.session.countDistinct(this.#reporters) > maxFaulty(this.session.trust.validators.length);
  }

  /** Note that the node that was just asked says that the task goes on. */
  recordDenial() {
    this.#undisputed = false;
  }

  /** Count the report of a node. Return whether the report can now be believed. @param {string} node */
  recordReport(node) {
    // The nodes are asked in turn, so a second report without a denial in between means that all have agreed.
    const unanimous = this.#undisputed && this.#reporters.has(node);
    this.#reporters.add(node);
    this.#undisputed = true;
    return unanimous || this.isCertain;
  }
}

/**
 * Run `work`, a query about an accepted task, and retry for a while on not_found. The node that accepted the task may
 * be down, and the others may be behind.
 * @template T
 * @param {Session} session
 * @param {() => Promise<T>} work
 * @param {number} maxWaitMs
 */
export async function retryNotFound(session, work, maxWaitMs) {
  for (const start = session.waitClockMs(); ; ) {
    try {
      return await work();
    } catch (error) {
      const notFound = error instanceof EdgoraError && error.code === "not_found";
      if (!notFound || session.waitClockMs() - start > Math.min(NOT_FOUND_RETRY_MS, maxWaitMs)) throw error;
      await pause(500);
    }
  }
}

/** @param {any} state @param {number} maxWaitMs */
export const timeoutError = (state, maxWaitMs) =>
  outcomeUnknown(`task ${state.id} is ${state.state} after ${maxWaitMs} ms: ${state.why}`, { field: "task" });

/**
 * Wait until the task is SETTLED or REFUNDED.
 * @param {Session} session
 * @param {string} task
 * @param {Report} report
 * @param {number} maxWaitMs
 */
export const finish = (session, task, report, maxWaitMs) => watch(session, task, FINISHED_STATES, FINISH_QUIET_MS, maxWaitMs, report);

/**
 * Report how far the executor is. That is only its own word, and the task goes on without it.
 * @param {Session} session @param {string} task @param {Report} report
 */
async function reportRun(session, task, report) {
  const answers = await session.askSeveral("GET", `/v1/tasks/${task}/progress`, JSON.parse, { timeoutMs: 2_000, singlePass: true }).catch(() => []);
  for (const [, { stage, sentence, fuel, fuel_limit: fuelLimit, done, total }] of answers) {
    report("running", sentence, { task, ...(stage === "running" ? { done: fuel, total: fuelLimit } : { done, total }) });
  }
}

/**
 * Poll a task on each of its events until its state is one of `untilStates`. `report` is told why the task waits.
 *
 * After `quietMs` without an event another node is asked, so that no single node can hide progress.
 * @param {Session} session
 * @param {string} task
 * @param {string[]} untilStates
 * @param {number} quietMs
 * @param {number} maxWaitMs
 * @param {Report} report
 */
export async function watch(session, task, untilStates, quietMs, maxWaitMs, report) {
  const start = session.waitClockMs();
  const [endReports, turns] = [new EndReports(session), new Turns(session)];
  let lastWhy = "";
  let wake = () => {};
  let gotEvent = false;
  const unsubscribe = session.feed.listen(task, (event) => {
    report(event.type, "", { task, event });
    gotEvent = true;
    wake();
  });
  try {
    for (let isQuiet = false; ; isQuiet = !gotEvent) {
      gotEvent = false;
      const state = await retryNotFound(session, () => turns.session.get(`/v1/tasks/${task}`), maxWaitMs);
      if (isQuiet && state.state === "ASSIGNED" && state.offer.long) {
        await reportRun(session, task, report); // the executor knows better than `why`
      } else if (state.why !== lastWhy) {
        lastWhy = state.why;
        report(state.state.toLowerCase(), lastWhy, { task });
      }
      if (untilStates.includes(state.state)) {
        if (hasResult(state) || endReports.recordReport(turns.lastNode)) return state;
        turns.next();
        continue;
      }
      endReports.recordDenial();
      if (session.waitClockMs() - start > maxWaitMs) throw timeoutError(state, maxWaitMs);
      await session.leaveIfCutOff(start);
      await uploadToExecutor(session, state, report); // only if a server failed to forward the input
      const nextEvent = new Promise((resolve) => {
        if (gotEvent) resolve(null);
        else wake = () => resolve(null);
      });
      await Promise.race([pause(quietMs, session.link.closing.signal), nextEvent]);
      if (gotEvent) turns.goTo(); // the events come from the nearest node, so it has the news
      else turns.next();
    }
  } finally {
    unsubscribe();
  }
}
