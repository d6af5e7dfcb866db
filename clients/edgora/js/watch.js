// Follows a task on the ledger, even if a node is dead, behind or lying.

import { faulty } from "./certificates.js";
import { EdgoraError, unknown } from "./errors.js";
import { uploadToExecutor } from "./inputs.js";
import { now, pause } from "./transport.js";

/** @import { Session, Report } from "./session.js" */

const NOT_FOUND_RETRY_MS = 20_000; // how long to keep retrying while nodes answer that they do not know the task
export const FILED = ["DONE", "FINAL", "CERTIFIED", "SETTLED", "EXPIRED", "CANCELLED", "LATE", "FAILED", "DISPUTED", "UNPAYABLE", "REFUNDED"];
export const WITHOUT_RESULT = ["LATE", "FAILED", "DISPUTED", "EXPIRED", "CANCELLED", "REFUNDED"];
const END_STATES = ["SETTLED", "REFUNDED"];

/** @param {any} state */
export const hasResult = (state) => Boolean(state.result?.cipher_digest);

/**
 * Counts the nodes that report that a task ended without a result. There is no proof for such a report.
 *
 * The report is believed when more nodes make it than may be Byzantine, or when all nodes that answer make it. Only the
 * first case is `certain`.
 */
export class EndReports {
  #reporters = new Set();
  #undisputed = false;

  /** @param {Session} session */
  constructor(session) {
    this.session = session;
  }

  get certain() {
    return this.#reporters.size > faulty(this.session.trust.validators.length);
  }

  recordDenial() {
    this.#undisputed = false;
  }

  /** Count the report of the node that was just asked. Return whether the report can now be believed. */
  recordReport() {
    const node = this.session.first;
    const unanimous = this.#undisputed && this.#reporters.has(node);
    this.#reporters.add(node);
    this.#undisputed = true;
    return unanimous || this.certain;
  }
}

/**
 * Run `work`, a query about an accepted task, and retry for a while on not_found. The node that accepted the task may
 * be down, and the others may be behind.
 * @template T
 * @param {() => Promise<T>} work
 * @param {number} maxWaitMs
 */
export async function retryNotFound(work, maxWaitMs) {
  for (const start = now(); ; ) {
    try {
      return await work();
    } catch (error) {
      const notFound = error instanceof EdgoraError && error.code === "not_found";
      if (!notFound || now() - start > Math.min(NOT_FOUND_RETRY_MS, maxWaitMs)) throw error;
      await pause(500);
    }
  }
}

/** @param {any} state @param {number} maxWaitMs */
export const timeoutError = (state, maxWaitMs) =>
  unknown(`task ${state.id} is ${state.state} after ${maxWaitMs} ms: ${state.why}`, { field: "task" });

/**
 * Wait until the task is SETTLED or REFUNDED.
 * @param {Session} session
 * @param {string} task
 * @param {Report} report
 * @param {number} maxWaitMs
 */
export const finish = (session, task, report, maxWaitMs) => watch(session, task, END_STATES, 5_000, maxWaitMs, report);

/**
 * Poll a task on each of its events until its state is one of `endStates`. `report` is told why the task waits.
 *
 * After `quietMs` without an event another node is asked, so that no single node can hide progress.
 * @param {Session} session
 * @param {string} task
 * @param {string[]} endStates
 * @param {number} quietMs
 * @param {number} maxWaitMs
 * @param {Report} report
 */
export async function watch(session, task, endStates, quietMs, maxWaitMs, report) {
  const start = now();
  const endReports = new EndReports(session);
  let lastWhy = "";
  let wake = () => {};
  let gotEvent = false;
  const unsubscribe = session.feed.listen(task, (event) => {
    report(event.type, "", { task, event });
    gotEvent = true;
    wake();
  });
  try {
    for (;;) {
      gotEvent = false;
      const state = await retryNotFound(() => session.get(`/v1/tasks/${task}`), maxWaitMs);
      if (state.why !== lastWhy) {
        lastWhy = state.why;
        report(state.state.toLowerCase(), lastWhy, { task });
      }
      if (endStates.includes(state.state)) {
        if (hasResult(state) || endReports.recordReport()) return state;
        session.preferNext();
        continue;
      }
      endReports.recordDenial();
      if (now() - start > maxWaitMs) throw timeoutError(state, maxWaitMs);
      await uploadToExecutor(session, state, report);
      const nextEvent = new Promise((resolve) => {
        if (gotEvent) resolve(null);
        else wake = () => resolve(null);
      });
      await Promise.race([pause(quietMs), nextEvent]);
      if (!gotEvent) session.preferNext();
    }
  } finally {
    unsubscribe();
  }
}
