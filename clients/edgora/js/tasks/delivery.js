// Delivery of a result to the UE: wait for it, verify it and decrypt it.
//
// A node holds the request open until the result is certified (long polling), so a delivery usually takes one request.
// Between two polls of the nearest node another is asked briefly, so that no single node can withhold a result.
// If too few nodes know the task, the client sends the task to more nodes.

import { hex0x, bytesEqual, unhex } from "../wire/bytes.js";
import { EdgoraError, isRefusal, refused, untrusted } from "../wire/errors.js";
import { uploadToExecutor } from "./inputs.js";
import { runCost } from "../wire/prices.js";
import { sealContext, openResult, decodeEnvelope, isReference, resultKeyAndIv, saltedDigest } from "../keys/sealing.js";
import { CACHE_TTL_MS } from "../account/session.js";
import { dispute } from "./transactions.js";
import { LARGE_REPLY_BYTES } from "../network/link.js";
import { isClearlyNearer } from "../network/nearness.js";
import { Turns } from "../network/turns.js";
import { monotonicMs, onAbort, pause } from "../network/waits.js";
import { newestEpoch, offerOf } from "../keys/trust.js";
import { retryNotFound, PAST_ASSIGNED, hasEndedEmpty, isStalledPack, EndReports, timeoutError, watch, NO_RESULT_STATES } from "./watch.js";
import { isUnnamedStranger } from "../account/readers.js";
import { VERIFY, CHANNEL } from "../wire/structures.js";
import { isSlow } from "../wire/times.js";

/** @import { TaskRecord } from "./flow.js" */
/** @import { Session, Report } from "../account/session.js" */
/** @import { OfferFields } from "../wire/structures.js" */

const FIRST_POLL_MS = 600; // the first long-poll timeout if there are several nodes; halved for a node that may be dead
const FAR_ROUND_TRIPS = 4; // it lasts up to so many round trips longer if the next node is far, so that a look there seldom delays a result
const MAX_POLL_MS = 10_000;
const STANDBY_POLL_MS = 3_000; // a node that hangs is noticed only after its poll is due
const MAX_LONG_POLLS = 3; // for each node. A browser opens six connections to it; events, uploads and probes need the others
const QUIET_MS = 1_000; // how long `watch` waits for an event before it asks another node
const CHECK_GRACE_MS = 1_000; // a result that comes just in time is paid, so its check gets this long after the deadline
const STOPPED_CODES = ["SLOW", "CANCELLED"]; // of runs that have no output, and so none to verify

/** @type {Map<string, number>} how many long polls each node holds. All clients of a page share its connections */
const longPolls = new Map();

/** A certified result fails to decrypt or to match its digest, which means that its executor lied. */
class ExecutorLied extends EdgoraError {
  /** @param {string} detail */
  constructor(detail) {
    super("untrusted", detail, { field: "result" });
  }
}

/** A node sent the result of a verified task without enough confirmations. It is behind, or withholds them. */
class Unconfirmed extends EdgoraError {}

/** @typedef {Awaited<ReturnType<typeof verifyAndOpen>>} Delivery */

/**
 * Wait for the result, verify it against the quorum's certificate, and decrypt it. Dispute it if decryption fails.
 *
 * If the task ended without a result, return `why` in words, the ledger's `reason`, and `isCertain`: whether more nodes
 * have said so than may lie. `state` is the task's last.
 * @param {Session} session
 * @param {TaskRecord} record
 * @param {boolean} isOwnModule whether the module is the user's own; if so, the run's log is fetched too
 * @param {boolean} wantsEvents whether the caller wants the ledger's events
 * @param {Report} report
 * @param {number} maxWaitMs
 * @param {boolean} [hasDeadline] whether the offer's deadline is the user's own, which covers the check
 */
export async function deliver(session, record, isOwnModule, wantsEvents, report, maxWaitMs, hasDeadline = false) {
  const { task } = record;
  const start = session.waitClockMs();
  const [endReports, lateReports, expiryReports] = [new EndReports(session), new EndReports(session), new EndReports(session)];
  const timeForCheck = async () => (hasDeadline ? JSON.parse(record.submission).offer.deadline_ms + CHECK_GRACE_MS - await session.nodeTimeMs() : Infinity);
  let mayDispute = Boolean(record.secret); // older records lack the result's secret, so we cannot tell who is at fault
  let lastWhy = wantsEvents ? (await watch(session, task, PAST_ASSIGNED, QUIET_MS, maxWaitMs, report)).why : "";
  let resubmitted = false;
  let [polls, looks] = [0, 0];
  let [isLook, isReturn] = [false, false]; // a look at another node is not held, and a return to the nearest follows it
  const [turns, nearest] = [new Turns(session), session.firstNode];
  const informedNodes = new Set();
  // Fetch the task. If it is not found, or a node answers twice before f + 1 have answered, resend it (only once).
  const poll = async () => {
    try {
      const answer = await pollDelivery(turns.session, task, polls, isLook ? 1 : Math.max(FIRST_POLL_MS / 2, Math.ceil(await timeForCheck())));
      const tooFewKnow = informedNodes.has(turns.lastNode) && !isReturn && informedNodes.size < session.weakQuorumSize;
      informedNodes.add(turns.lastNode);
      if (resubmitted || answer.result || !tooFewKnow) return answer;
    } catch (error) {
      if (resubmitted || !(error instanceof EdgoraError) || error.code !== "not_found") throw error;
    }
    resubmitted = true;
    await resubmit(session, record.submission);
    return pollDelivery(turns.session, task, polls, Infinity);
  };
  const chooseNextNode = (/** @type {boolean} */ isWaiting) => {
    const others = session.urlsInOrder().filter((url) => url !== turns.lastNode && !session.isDemoted(url));
    if (!isLook) polls += 1;
    [isReturn, isLook] = [isWaiting && isLook, isWaiting && !isLook && others.length > 0];
    if (isLook) turns.goTo(others[looks++ % others.length]);
    else if (isReturn) turns.goTo();
    else turns.next();
  };
  for (let failures = 0, isWaiting = false; ; chooseNextNode(isWaiting), isWaiting = false) {
    const { task: state, proofs, result } = await retryNotFound(session, poll, maxWaitMs);
    const sender = turns.lastNode;
    if (state.why !== lastWhy) {
      lastWhy = state.why;
      report(state.state.toLowerCase(), lastWhy, { task });
    }
    if (result && !isStalledPack(state)) {
      try {
        const delivery = await verifyAndOpen(session, record, result, proofs, isOwnModule, report);
        session.sealedInputs.delete(task);
        if (session.hasChoice && !session.isDemoted(nearest)) {
          const misses = nearest === sender ? 0 : (session.misses.get(nearest) ?? 0) + 1;
          session.misses.set(nearest, misses);
          // A large result is not fetched again for a first miss.
          if (misses > Number(delivery.output.length > LARGE_REPLY_BYTES)) session.missed.set(nearest, { path: `/v1/tasks/${task}/delivery`, missedMs: monotonicMs() });
        }
        const { height, executor } = delivery.certified;
        report("verified", `certified by a quorum at height ${height}, run by server ${[executor, ...delivery.confirmedBy].join(" and by server ")}`, { task });
        return delivery;
      } catch (error) {
        if (error instanceof ExecutorLied && mayDispute) {
          mayDispute = false;
          await disputeAndWait(session, task, error, report, maxWaitMs);
          continue;
        }
        if (error instanceof Unconfirmed && session.waitClockMs() - start <= maxWaitMs) {
          failures = 0;
          await pause(100);
          continue;
        }
        failures += 1;
        if (!isRefusal(error) || failures === session.nodes.length) throw error;
        session.demoteNode(sender); // or it stays ahead of all that were silent a moment ago
      }
    } else if (hasEndedEmpty(state)) {
      if (endReports.recordReport(sender)) return { why: lastWhy, reason: isStalledPack(state) ? "GRACE" : (state.reason?.code ?? null), isCertain: endReports.isCertain, state };
    } else if (state.state === "DONE" && await timeForCheck() < 0) {
      if (lateReports.recordReport(sender)) {
        throw refused(`task ${task} has run, but its deadline passed before other servers had checked the result`, { field: "deadline", fix: "it is paid if they confirm it; next time, allow more time" });
      }
    } else {
      throwIfExpired(session, task, state, expiryReports, sender);
      endReports.recordDenial();
      failures = 0; // only all nodes in a row end the wait: one liar is asked many times during a long one
      if (session.waitClockMs() - start > maxWaitMs) throw timeoutError(state, maxWaitMs);
      await session.leaveIfCutOff(start);
      await uploadToExecutor(session, state, report);
      if (PAST_ASSIGNED.includes(state.state)) await pause(100); // this node cannot reach the servers that hold the result
      else isWaiting = true;
    }
  }
}

/**
 * Count a node that has no result for a paid task, once servers may have deleted it. It takes f + 1 of them.
 * @param {Session} session @param {string} task @param {any} state @param {EndReports} reports @param {string} sender
 */
function throwIfExpired(session, task, state, reports, sender) {
  if (state.state !== "SETTLED" || !state.done_ms || Date.now() <= state.done_ms + session.trust.keepMs) return;
  const haveAllSaidSo = reports.recordReport(sender);
  if (reports.isCertain) {
    const detail = `task ${task} is paid, but its result has expired: servers keep one for ${Math.floor(session.trust.keepMs / 1000).toLocaleString("en")} s`;
    throw refused(detail, { field: "task", fix: "submit it again, and fetch its result sooner" });
  }
  if (haveAllSaidSo) session.enlistStandby();
}

/**
 * Resend a task to f + 1 nodes, where f may be Byzantine. The node that accepted it may not have forwarded it.
 * @param {Session} session
 * @param {string} body
 */
async function resubmit(session, body) {
  const options = { body, enough: session.weakQuorumSize, singlePass: true };
  await session.askSeveral("POST", `/v1/tasks?timeout_ms=${FIRST_POLL_MS}`, () => null, options).catch(() => null);
}

/**
 * Fetch task, proofs and result in one long poll, which returns when the result is certified or the timeout expires.
 * The timeout doubles with each poll, so that busy nodes are polled less often.
 * @param {Session} session
 * @param {string} task
 * @param {number} polls
 * @param {number} mostMs
 */
async function pollDelivery(session, task, polls, mostMs) {
  const [nearMs = 0, farMs = 0] = (session.hasChoice ? session.byNearness : []).map((url) => Math.round(session.link.roundTrips.get(url) ?? 0));
  const extraMs = isClearlyNearer(nearMs, farMs) ? Math.min(FAR_ROUND_TRIPS * farMs, FIRST_POLL_MS) : 0;
  const firstMs = (session.responsive.has(session.firstNode) ? FIRST_POLL_MS : FIRST_POLL_MS / 2) + extraMs;
  const aloneMs = session.standby.length ? STANDBY_POLL_MS : MAX_POLL_MS;
  const longPollMs = Math.min(mostMs, session.nodes.length > 1 ? Math.min(firstMs * 2 ** polls, MAX_POLL_MS) : aloneMs);
  const node = session.firstNode;
  if (longPollMs === 1) return askDelivery(session, task, 1); // a look is not held
  if ((longPolls.get(node) ?? 0) >= MAX_LONG_POLLS) return awaitEvent(session, task, longPollMs);
  const count = (/** @type {number} */ change) => longPolls.set(node, (longPolls.get(node) ?? 0) + change);
  count(1);
  return askDelivery(session, task, longPollMs).finally(() => count(-1));
}

/** @param {Session} session @param {string} task @param {number} longPollMs */
async function askDelivery(session, task, longPollMs) {
  const [[, answer]] = await session.askSeveral("GET", `/v1/tasks/${task}/delivery?attested=true&timeout_ms=${longPollMs}`, JSON.parse, { longPollMs });
  return answer;
}

/**
 * Like a long poll, but wait on the stream of events, which all tasks share.
 * @param {Session} session @param {string} task @param {number} waitMs
 */
async function awaitEvent(session, task, waitMs) {
  const look = async () => {
    const answer = await askDelivery(session, task, 1);
    // No event says that a filed result is certified, which takes a moment.
    return answer.result || !PAST_ASSIGNED.includes(answer.task.state) ? answer : askDelivery(session, task, Math.min(waitMs, FIRST_POLL_MS));
  };
  const news = new AbortController();
  const subscriptions = [session.feed.listen(task, () => news.abort()), onAbort(session.link.closing.signal, () => news.abort())];
  try {
    const answer = await look();
    if (answer.result || hasEndedEmpty(answer.task)) return answer;
    await pause(waitMs, news.signal);
    return news.signal.aborted ? await look() : answer;
  } finally {
    for (const unsubscribe of subscriptions) unsubscribe();
  }
}

/**
 * Verify and decrypt the result. Throws if it is forged.
 * @param {Session} session
 * @param {TaskRecord} record
 * @param {any} result
 * @param {any} proofs
 * @param {boolean} isOwnModule
 * @param {Report} report
 */
async function verifyAndOpen(session, { task, salt, secret, submission }, { envelope, holders, log: sealedLog }, { items, confirmations = [] }, isOwnModule, report) {
  const { trust, wallet } = session;
  const offer = offerOf(JSON.parse(submission).offer);
  await session.learnEpochs(newestEpoch([...items, ...confirmations]));
  const parts = decodeEnvelope(envelope);
  const certified = trust.certifiedResult(task, hex0x(parts.digest), items);
  if (!certified) throw untrusted("the sealed result is not one that was certified for this task", { field: "result" });
  const { executor, code, resultDigest } = certified;
  const mustAgree = offer.flags & VERIFY && (offer.flags & CHANNEL || !STOPPED_CODES.includes(certified.codeName)) ? (offer.long?.runs ?? 1) : 1;
  const confirmedBy = mustAgree > 1 ? trust.confirmingServers(task, certified, confirmations) : [];
  if (1 + confirmedBy.length < mustAgree) {
    throw new Unconfirmed("untrusted", `${1 + confirmedBy.length} of ${mustAgree} servers have filed the result`, { field: "result" });
  }
  const doubt = mustAgree > 1 && trust.doubtOf(task, certified, confirmations, mustAgree);
  if (doubt) throw untrusted(`the result is not verified: ${doubt}`, { field: "verify", fix: "submit the task again" });
  const open = async () => {
    if (!offer.long?.runtime || !secret || !isReference(parts)) return openResult(envelope, wallet, sealContext(trust, offer), resultDigest, task, secret);
    const { downloadResult } = await import("../files/download.js"); // few pages need it
    const key = (await resultKeyAndIv(secret, task, resultDigest)).slice(0, 32);
    return downloadResult(session, parts, key, offer.outputOctets, await holderUrls(session, [executor, ...(holders ?? [])]), report);
  };
  const output = await open().catch((error) => {
    throw error.code === "bad_seal" ? new ExecutorLied(`server ${executor} sealed a result that does not open: ${error.detail}`) : error;
  });
  if (!bytesEqual(await saltedDigest(unhex(salt), code, output), resultDigest)) {
    throw new ExecutorLied(`server ${executor} sealed another result than it filed`);
  }
  const log = code || isOwnModule ? await (await import("./logs.js")).logOfResult(session, { task, secret, offer }, certified, { log: sealedLog, holders }) : null; // code 0 is OK
  const wasSlow = await ranSlowly(session, offer, certified);
  // A slow run is paid by its time, and so are its auditors. Nobody gets more than the executor claimed.
  const paidRuns = Math.min(offer.long?.runs ?? 1, wasSlow ? Infinity : 1 + confirmedBy.length);
  const paidFuel = wasSlow ? Math.min(offer.fuelLimit, Math.max(certified.fuelUsed, certified.spent)) : certified.fuelUsed;
  const cost = BigInt(paidRuns) * runCost(offer, paidFuel);
  return { task, certified, output, cost, wasSlow, offer, proofs: items, confirmations: mustAgree > 1 ? confirmations : [], confirmedBy, log };
}

/** The URLs of all servers and nodes, those of `holders` first and of strangers last. @param {Session} session @param {number[]} holders */
async function holderUrls(session, holders) {
  const { servers } = await session.getListing(CACHE_TTL_MS);
  const urlsOf = (/** @type {any[]} */ some) => some.flatMap((server) => session.serverUrl(server) ?? []);
  const near = servers.filter((server) => !isUnnamedStranger(session, server));
  return [...urlsOf(near.filter(({ id }) => holders.includes(id))), ...urlsOf(near), ...session.nodes, ...urlsOf(servers)];
}

/**
 * Whether a run is charged by its processor time.
 * @param {Session} session @param {OfferFields} offer @param {import("../keys/trust.js").CertifiedResult} result
 */
async function ranSlowly(session, { long }, { codeName, fuelUsed, spent, executor }) {
  if (STOPPED_CODES.includes(codeName) || !long || spent <= fuelUsed) return codeName === "SLOW";
  const { servers } = await session.getListing(CACHE_TTL_MS);
  return isSlow(fuelUsed, spent, servers.find(({ id }) => id === executor)?.advert?.speed ?? 0);
}

/**
 * Dispute the result and wait for the audit's verdict. Throws if it is too late to dispute.
 * @param {Session} session
 * @param {string} task
 * @param {ExecutorLied} lie
 * @param {Report} report
 * @param {number} maxWaitMs
 */
async function disputeAndWait(session, task, lie, report, maxWaitMs) {
  const cannotDispute = (/** @type {string} */ why) => untrusted(`${lie.detail}; it cannot be disputed: ${why}`, { field: "result" });
  let refusal = "";
  report("disputed", `${lie.detail}; auditors compute it again before anything is paid`, { task });
  try {
    await dispute(session, task);
  } catch (error) {
    if (!(error instanceof EdgoraError)) throw error;
    if (error.rule !== "NOT_DISPUTABLE") throw cannotDispute(error.detail);
    refusal = error.detail; // another page with our key, or an auditor, may have disputed it already
  }
  const { state } = await watch(session, task, PAST_ASSIGNED.filter((name) => name !== "DONE"), QUIET_MS, maxWaitMs, report);
  if (refusal && !NO_RESULT_STATES.includes(state)) throw cannotDispute(refusal);
}
