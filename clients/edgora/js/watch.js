// Follows a task on the ledger, even if a node is dead, behind or lying.

import { faulty } from "./certificates.js";
import { EdgoraError, unknown } from "./errors.js";
import { bring } from "./inputs.js";
import { now, pause } from "./transport.js";

/** @import { Session, Tell } from "./session.js" */

const BEHIND_MS = 20_000; // how long to keep retrying while nodes answer that they do not know the task
export const FILED = ["DONE", "FINAL", "CERTIFIED", "SETTLED", "EXPIRED", "CANCELLED", "LATE", "FAILED", "DISPUTED", "UNPAYABLE", "REFUNDED"];
export const WITHOUT_RESULT = ["LATE", "FAILED", "DISPUTED", "EXPIRED", "CANCELLED", "REFUNDED"];
const ENDS = ["SETTLED", "REFUNDED"];

/** @param {any} state */
export const hasResult = (state) => Boolean(state.result?.cipher_digest);

/**
 * Counts the nodes that report that a task ended without a result. There is no proof for such a report.
 *
 * The report is believed when more nodes make it than may be Byzantine, or when all nodes that answer make it. Only the
 * first case is `certain`.
 */
export class Hearsay {
  #said = new Set();
  #allSay = false;

  /** @param {Session} session */
  constructor(session) {
    this.session = session;
  }

  get certain() {
    return this.#said.size > faulty(this.session.trust.validators.length);
  }

  denied() {
    this.#allSay = false;
  }

  /** Count the report of the node that was just asked. Return whether the report can now be believed. */
  believed() {
    const node = this.session.first;
    const everybody = this.#allSay && this.#said.has(node);
    this.#said.add(node);
    this.#allSay = true;
    return everybody || this.certain;
  }
}

/**
 * Run `work`, a query about an accepted task, and retry for a while on not_found. The node that accepted the task may
 * be down, and the others may be behind.
 * @template T
 * @param {() => Promise<T>} work
 * @param {number} patienceMs
 */
export async function acknowledged(work, patienceMs) {
  for (const since = now(); ; ) {
    try {
      return await work();
    } catch (error) {
      const unheard = error instanceof EdgoraError && error.code === "not_found";
      if (!unheard || now() - since > Math.min(BEHIND_MS, patienceMs)) throw error;
      await pause(500);
    }
  }
}

/** @param {any} state @param {number} patienceMs */
export const tooLate = (state, patienceMs) =>
  unknown(`task ${state.id} is ${state.state} after ${patienceMs} ms: ${state.why}`, { field: "task" });

/**
 * Wait until the task is SETTLED or REFUNDED.
 * @param {Session} session
 * @param {string} task
 * @param {Tell} tell
 * @param {number} patienceMs
 */
export const finish = (session, task, tell, patienceMs) => watch(session, task, ENDS, 5_000, patienceMs, tell);

/**
 * Poll a task on each of its events until its state is one of `ends`. Report through `tell` why the task waits.
 *
 * After `quietMs` without an event another node is asked, so that no single node can hide progress.
 * @param {Session} session
 * @param {string} task
 * @param {string[]} ends
 * @param {number} quietMs
 * @param {number} patienceMs
 * @param {Tell} tell
 */
export async function watch(session, task, ends, quietMs, patienceMs, tell) {
  const start = now();
  const ended = new Hearsay(session);
  let said = "";
  let wake = () => {};
  let news = false;
  const close = session.feed.listen(task, (event) => {
    tell(event.type, "", { task, event });
    news = true;
    wake();
  });
  try {
    for (;;) {
      news = false;
      const state = await acknowledged(() => session.get(`/v1/tasks/${task}`), patienceMs);
      if (state.why !== said) tell(state.state.toLowerCase(), (said = state.why), { task });
      if (ends.includes(state.state)) {
        if (hasResult(state) || ended.believed()) return state;
        session.passOn();
        continue;
      }
      ended.denied();
      if (now() - start > patienceMs) throw tooLate(state, patienceMs);
      await bring(session, state, tell);
      await Promise.race([pause(quietMs), new Promise((resolve) => (news ? resolve(null) : (wake = () => resolve(null))))]);
      if (!news) session.passOn();
    }
  } finally {
    close();
  }
}
