// Delivery of a result to the UE: wait for it, verify it and decrypt it.
//
// A node holds the request open until the result is certified (long polling), so a delivery usually takes one request.
// If no result comes within about a second, the client asks another node, so that no single node can withhold a result.
// If only one node knows the task, the client sends the task to more nodes.

import { hex0x, same, unhex } from "./bytes.js";
import { EdgoraError, isRefusal, untrusted } from "./errors.js";
import { keccak } from "./hashing.js";
import { bring } from "./inputs.js";
import { amount } from "./prices.js";
import { contextOf, open, openResult, partsOf } from "./sealing.js";
import { FRESH_MS } from "./session.js";
import { decode } from "./shapes.js";
import { dispute } from "./transactions.js";
import { now, pause } from "./transport.js";
import { newestEpoch, offerOf } from "./trust.js";
import { acknowledged, FILED, hasResult, Hearsay, tooLate, watch, WITHOUT_RESULT } from "./watch.js";
import { RunLog } from "./wire.js";

/** @import { Noted } from "./flow.js" */
/** @import { Session, Tell } from "./session.js" */
/** @import { OfferFields } from "./trust.js" */

const HELD_MS = 600; // the first long-poll timeout if there are several nodes; halved for a node that may be dead
const HELD_ALONE_MS = 10_000;

/** A certified result fails to decrypt or to match its digest, which means that its executor lied. */
class Unopenable extends EdgoraError {
  /** @param {string} detail */
  constructor(detail) {
    super("untrusted", detail, { field: "result" });
  }
}

/**
 * Wait for the result, verify it against the quorum's certificate, and decrypt it. Dispute it if decryption fails.
 *
 * If the task ended without a result, return `why` (the reason) and `again` (whether to resubmit). `again` is true only
 * if more nodes report the end than may be Byzantine. Resubmitting after a false report could pay twice.
 * @param {Session} session
 * @param {Noted} noted
 * @param {boolean} own whether the module is the user's own; if so, the run's log is fetched too
 * @param {boolean} listened whether the caller wants the ledger's events
 * @param {Tell} tell
 * @param {number} patienceMs
 */
export async function deliver(session, noted, own, listened, tell, patienceMs) {
  const { task } = noted;
  const start = now();
  const ended = new Hearsay(session);
  let disputed = !noted.secret; // without the secret we cannot tell who is at fault, so we never dispute
  let said = listened ? (await watch(session, task, FILED, 1_000, patienceMs, tell)).why : "";
  let insisted = false;
  let looks = 0;
  const tellers = new Set();
  // Fetch the task. If at most one node knows it, resend it to several nodes (only once) and fetch it again.
  const look = async () => {
    try {
      const found = await whole(session, task, looks);
      const alone = tellers.has(session.first) && tellers.size < session.honest;
      tellers.add(session.first);
      if (insisted || found.result || !alone) return found;
    } catch (error) {
      if (insisted || !(error instanceof EdgoraError) || error.code !== "not_found") throw error;
    }
    insisted = true;
    await insist(session, noted.submission);
    return whole(session, task, looks);
  };
  for (let doubts = 0; ; looks += 1, session.passOn()) {
    const { task: state, proofs, result } = await acknowledged(look, patienceMs);
    if (state.why !== said) tell(state.state.toLowerCase(), (said = state.why), { task });
    if (result) {
      try {
        const delivery = await opened(session, noted, result, proofs, own);
        session.inputs.delete(task);
        const { height, executor } = delivery.certified;
        tell("verified", `certified by a quorum at height ${height}, run by server ${executor}`, { task });
        return delivery;
      } catch (error) {
        if (error instanceof Unopenable && !disputed) {
          disputed = true;
          await contest(session, task, error, tell, patienceMs);
          continue;
        }
        doubts += 1;
        if (!isRefusal(error) || doubts === session.nodes.length) throw error;
      }
    } else if (WITHOUT_RESULT.includes(state.state) || (FILED.includes(state.state) && !hasResult(state))) {
      if (ended.believed()) return { why: said, again: ended.certain && state.reason?.code !== "CANCELLED" };
    } else {
      ended.denied();
      if (now() - start > patienceMs) throw tooLate(state, patienceMs);
      await bring(session, state, tell);
      if (FILED.includes(state.state)) await pause(100); // this node cannot reach the servers that hold the result
    }
  }
}

/**
 * Resend a task to f + 1 nodes, where f may be Byzantine. The node that accepted it may not have forwarded it.
 * @param {Session} session
 * @param {string} body
 */
async function insist(session, body) {
  const how = { body, enough: session.honest, once: true };
  await session.several("POST", `/v1/tasks?timeout_ms=${HELD_MS}`, () => null, how).catch(() => null);
}

/**
 * Fetch task, proofs and result in one long poll, which returns when the result is certified or the timeout expires.
 * The timeout doubles with each poll (`looks`), so that busy nodes are polled less often.
 * @param {Session} session
 * @param {string} task
 * @param {number} looks
 */
async function whole(session, task, looks) {
  const firstMs = session.answering.has(session.first) ? HELD_MS : HELD_MS / 2;
  const heldMs = session.nodes.length > 1 ? Math.min(firstMs * 2 ** looks, HELD_ALONE_MS) : HELD_ALONE_MS;
  try {
    const [[, found]] = await session.several("GET", `/v1/tasks/${task}/delivery?timeout_ms=${heldMs}`, JSON.parse, { heldMs });
    return found;
  } catch (error) {
    if (!(error instanceof EdgoraError) || error.code !== "not_found" || error.field) throw error;
    return inParts(session, task);
  }
}

/**
 * Like `whole`, in separate requests. Nodes of release 398c6e2 have no delivery route and no long polling.
 * @param {Session} session
 * @param {string} task
 */
async function inParts(session, task) {
  const state = await session.get(`/v1/tasks/${task}`);
  const proofs = await session.get(`/v1/tasks/${task}/proof`);
  const filed = proofs.items.some((/** @type {any} */ { name }) => name === "RESULT_HASH");
  if (filed && hasResult(state) && !WITHOUT_RESULT.includes(state.state)) {
    return { task: state, proofs, result: await session.get(`/v1/tasks/${task}/result`) };
  }
  await pause(150);
  return { task: state, proofs, result: null };
}

/**
 * Verify and decrypt the result. Throws if it is forged.
 * @param {Session} session
 * @param {Noted} noted
 * @param {any} result
 * @param {any} proofs
 * @param {boolean} own
 */
async function opened(session, { task, salt, secret, submission }, { envelope }, { items }, own) {
  const { trust, wallet } = session;
  const offer = offerOf(JSON.parse(submission).offer);
  await session.learn(newestEpoch(items));
  const certified = trust.result(task, hex0x(partsOf(envelope).digest), items);
  if (!certified) throw untrusted("the sealed result is not one that was certified for this task", { field: "result" });
  const { executor, code, resultDigest } = certified;
  const output = await openResult(envelope, wallet, contextOf(trust, offer), resultDigest, task, secret).catch((error) => {
    throw error.code === "bad_seal" ? new Unopenable(`server ${executor} sealed a result that does not open: ${error.detail}`) : error;
  });
  if (!same(keccak(unhex(salt), Uint8Array.of(0, code), output), resultDigest)) {
    throw new Unopenable(`server ${executor} sealed another result than it filed`);
  }
  const log = certified.code || own ? await runLog(session, task, certified.executor, offer) : null;
  return { task, certified, output, cost: amount(certified.fuelUsed, offer.price), offer, proofs: items, log };
}

/**
 * Dispute the result and wait for the audit's verdict. Throws if it is too late to dispute.
 * @param {Session} session
 * @param {string} task
 * @param {Unopenable} fault
 * @param {Tell} tell
 * @param {number} patienceMs
 */
async function contest(session, task, fault, tell, patienceMs) {
  const undisputed = (/** @type {string} */ why) => untrusted(`${fault.detail}; it cannot be disputed: ${why}`, { field: "result" });
  let late = "";
  tell("disputed", `${fault.detail}; auditors compute it again before anything is paid`, { task });
  try {
    await dispute(session, task);
  } catch (error) {
    if (!(error instanceof EdgoraError)) throw error;
    if (error.rule !== "NOT_DISPUTABLE") throw undisputed(error.detail);
    late = error.detail; // another page with our key, or an auditor, may have disputed it already
  }
  const { state } = await watch(session, task, FILED.filter((each) => each !== "DONE"), 1_000, patienceMs, tell);
  if (late && !WITHOUT_RESULT.includes(state)) throw undisputed(late);
}

/**
 * Fetch the run's log (reason, exit status, stderr) from the executor. Return null on failure: the log is optional.
 * @param {Session} session
 * @param {string} task
 * @param {number} executor
 * @param {OfferFields} offer
 */
async function runLog(session, task, executor, offer) {
  try {
    const { servers } = await session.listing(FRESH_MS);
    const node = session.reach(servers.find((/** @type {any} */ { id }) => id === executor)) ?? undefined;
    const envelope = JSON.parse(await session.ask("GET", `/v1/tasks/${task}/log`, { node, once: true, timeoutMs: 2_000 }));
    const log = decode(RunLog, await open(envelope, session.wallet, contextOf(session.trust, offer)));
    return { reason: log.reason, exitStatus: log.exitStatus, stderr: new TextDecoder().decode(log.stderr) };
  } catch {
    return null;
  }
}
