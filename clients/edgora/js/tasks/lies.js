// Tells the user of a result with `verify: false` that auditors have since proven false (edgora.client.tasks.lies).

import { EdgoraError, untrusted } from "../wire/errors.js";

const EVERY_MS = 5_000; // a look costs a call one round trip, so few calls make one
const KEPT_MS = 3_600_000; // by then any audit has ended
const TIMEOUT_MS = 1_000; // a client that closes waits for twice as long
const STATES = ["DISPUTED", "REFUNDED"];

/** @param {any} state */
const hasLostAudit = (state) => STATES.includes(state?.state) && state.reason?.code === "LOST_DISPUTE";

/** @param {import("../account/session.js").Session} session @param {string} task */
export function noteUnchecked({ unchecked }, task) {
  if (!unchecked.deliveredMs.size) unchecked.lookedMs = Date.now();
  unchecked.deliveredMs.set(task, Date.now());
}

/**
 * Throw, once, for the results that have lost their audits. It asks f + 1 nodes, since the liar would not tell.
 * @param {import("../account/session.js").Session} session
 */
export async function lookForLies(session, atOnce = false) {
  const { unchecked } = session;
  const { deliveredMs } = unchecked;
  if (!deliveredMs.size || session.link.isOffline || (!atOnce && Date.now() - unchecked.lookedMs < EVERY_MS)) return;
  unchecked.lookedMs = Date.now();
  const proven = [];
  try {
    const among = [...new Set([...session.urlsInOrder(), ...session.standby])];
    const options = { among, enough: session.weakQuorumSize, singlePass: true, timeoutMs: TIMEOUT_MS };
    const accept = (/** @type {string} */ text) => /** @type {any[]} */ (JSON.parse(text).items).filter(hasLostAudit);
    const pages = await Promise.all(STATES.map((state) => session.askSeveral("GET", `/v1/tasks?ue=${session.address}&state=${state}&limit=100`, accept, options)));
    for (const task of new Set(pages.flat().flatMap(([, lost]) => lost.map(({ id }) => id)))) {
      if (!deliveredMs.has(task)) continue;
      const { validatorsAgree } = await import("./agreement.js"); // few pages need it
      if (await validatorsAgree(session, task, hasLostAudit) && deliveredMs.delete(task)) proven.push(task);
    }
    for (const [task, ms] of deliveredMs) if (ms < unchecked.lookedMs - KEPT_MS) deliveredMs.delete(task);
  } catch (error) {
    if (!(error instanceof EdgoraError)) throw error;
  }
  if (!proven.length) return;
  throw untrusted(`auditors have proven an earlier result false, which costs nothing: task ${proven.join(", ")}`, {
    field: "result", fix: "do not rely on it; compute it again without verify: false",
  });
}
