// The steps of a task, from the UE's side.
//
//   submit    seal the input, upload it, fund the account (offers.js), sign, post: the task is on the ledger
//   deliver   wait for the result, verify it, decrypt it (delivery.js)
//   finish    wait until the task is paid or refunded (watch.js)
//
// The source is the server that receives the input. The journal is the client's durable store of tasks.
// The client believes a node only after `trust` has verified the answer. Anything that must survive a page reload is
// written to the journal before it is sent. A request that got no answer may still have arrived, so the client resends
// the same bytes, which the ledger executes only once.
//
// A task usually takes three requests: PUT the input, POST the task, GET the delivery. The session has cached
// everything else from earlier tasks.

import { fromBigEndian, hex0x, unhex } from "../wire/bytes.js";
import { EdgoraError, isRefusal, unavailable, untrusted } from "../wire/errors.js";
import { backOff, explainRefusal, newCaps, signVoucher } from "../account/vouchers.js";
import { ensureFunds, prepareOffer } from "./offers.js";
import { encode } from "../wire/shapes.js";
import { isSeqConflict, nextSeq, signNextTx, RETRY_PAUSE_MS, TASK_LANE } from "./transactions.js";
import { checkClocks } from "../network/checkups.js";
import { Turns } from "../network/turns.js";
import { pause } from "../network/waits.js";
import { offerBody, offerOf } from "../keys/trust.js";
import { KIND, Offer, TaskPayload } from "../wire/structures.js";

/** @import { Octets } from "../wire/bytes.js" */
/** @import { Order, Preferences } from "../account/orders.js" */
/** @import { Session, Report } from "../account/session.js" */
/** @import { VoucherCaps } from "../account/vouchers.js" */
/** @import { OfferFields } from "../wire/structures.js" */

/**
 * @typedef {object} TaskRecord the journal's record of a task
 * @property {string} task
 * @property {string} stage signed, accepted or delivered
 * @property {string} salt needed to check the output against the result's digest
 * @property {string} [secret] decrypts the sealed result; missing in older records
 * @property {string} submission the signed body, as it is sent
 * @property {VoucherCaps} [caps] what the order has signed, until it is accepted; missing in older records
 * @property {TaskRecord} [earlier] a previous, refused offer for the same order. Both offers have the same sequence
 *   number in the lane, so at most one is executed, even if the refusal was a lie
 */

/** @typedef {(record: TaskRecord) => Promise<void>} SaveRecord stores a record; resolves once it is durable */

const EXECUTE_WAIT_MS = 5_000; // how long a node waits for the ledger to execute a task
const DEPOSIT_RETRIES = 4; // how often a refusal for a short deposit is retried with refreshed account data
// Rules that refuse an offer made from outdated adverts or an outdated clock.
const STALE_OFFER_RULES = [
  "DEADLINE_TOO_FAR", "DEADLINE_TOO_SOON", "FINE_PRICE_TOO_LOW", "FUEL_TOO_LARGE", "NO_SERVER_FITS", "NOT_AUDITABLE", "PRICE_TOO_LOW", "VOUCHER_TOO_LATE",
  "FLAGS", "SOURCE_BARRED",
];
// Rules that refuse a time. A node's clock can be wrong although it agrees with ours, as when both are on one host.
const CLOCK_RULES = ["DEADLINE_TOO_FAR", "DEADLINE_TOO_SOON", "VOUCHER_TOO_EARLY", "VOUCHER_TOO_LATE"];
// Rules that refuse a submission which was signed before an outage or a wait for other processes, and arrived after it.
const AGED_OFFER_RULES = ["DEADLINE_TOO_SOON", "EXPIRED", "VOUCHER_TOO_EARLY"];
// Rules that refuse a submission signed from outdated account data, or sent while a node or the chain is behind.
const TRANSIENT_RULES = ["LOCK_UNKNOWN", "CHAIN_NOT_SEEN", "UNKNOWN_SENDER", "VOUCHER_SHORT", "SETTLEMENT_BEHIND"];
const CHAIN_RULES = ["CHAIN_NOT_SEEN", "SETTLEMENT_BEHIND"];
const SETTLEMENT_PAUSE_MS = 2_000; // between tries while payments are behind; each try is a transaction

/**
 * Put an order on the ledger. Only one submission per key may run at a time: each transaction takes the next sequence
 * number, and each voucher (a signed running total to pay) builds on the previous one.
 *
 * The first attempt may use the session's cached data. If that fails, the cache is cleared and the order is submitted
 * once more. The session's `signal` stops it only until the task is signed: after that, its fate must be learnt.
 * @param {Session} session
 * @param {Order} order
 * @param {Preferences} preferences
 * @param {SaveRecord} save
 * @param {Report} report
 * @param {number} maxWaitMs
 * @param {TaskRecord} [earlier] the refused offer that this one replaces
 * @param {boolean} [sourceFailed] whether another source has failed already
 * @returns {Promise<TaskRecord>}
 */
export async function submit(session, order, preferences, save, report, maxWaitMs, earlier, sourceFailed = false) {
  const useCache = session.isCacheFresh;
  const { outages } = session.link;
  const waitedBeforeMs = earlier?.caps?.waitedMs ?? 0;
  const retryUncached = (/** @type {TaskRecord | undefined} */ refusedRecord, /** @type {boolean} */ hasSourceFailed, turn = session) => {
    session.clearCache();
    return submit(turn, order, preferences, save, report, maxWaitMs, refusedRecord, hasSourceFailed);
  };
  let prepared;
  const uploading = { source: "" }; // prepareOffer keeps the source's URL here while it uploads
  try {
    prepared = await prepareOffer(session, order, preferences, report, maxWaitMs, useCache, sourceFailed, uploading);
  } catch (error) {
    session.throwIfStopped();
    if (session.link.isOffline) throw error;
    if (session.link.outages !== outages) return submit(session, order, preferences, save, report, maxWaitMs, earlier, sourceFailed); // the offer may have aged
    if (uploading.source) session.demoteNode(uploading.source);
    if (sourceFailed || !(useCache || uploading.source) || !(error instanceof EdgoraError)) throw error;
    return retryUncached(earlier, Boolean(uploading.source));
  }
  const { quote, offer, secrets, sourceSignature } = prepared;
  const account = await ensureFunds(session, quote.maximum, prepared.account, maxWaitMs, report);
  let record = await signSubmission(session, offer, sourceSignature, { ...secrets, earlier, caps: earlier?.caps }, account);
  const saveLatest = async (/** @type {TaskRecord} */ newest) => {
    record = newest;
    await save(newest);
  };
  session.throwIfStopped();
  const unstoppable = session.view({ signal: undefined });
  await saveLatest(record);
  try {
    return await postUntilAccepted(unstoppable, record, saveLatest, report, maxWaitMs, quote.sourceUrl);
  } catch (error) {
    const waitedMs = record.caps?.waitedMs ?? 0;
    const wasDelayed = session.link.outages !== outages || (waitedBeforeMs < waitedMs && waitedMs < maxWaitMs);
    if (wasDelayed && error instanceof EdgoraError && AGED_OFFER_RULES.includes(error.rule ?? "")) {
      const hasArrived = await unstoppable.get(`/v1/tasks/${record.task}`).catch((cause) => (cause.code === "not_found" ? null : Promise.reject(cause)));
      if (!hasArrived) return submit(session, order, preferences, save, report, maxWaitMs, record, sourceFailed);
      await saveLatest({ ...record, stage: "accepted", earlier: undefined, caps: undefined });
      return record;
    }
    const rule = error instanceof EdgoraError ? (error.rule ?? "") : "";
    const hadWrongClock = CLOCK_RULES.includes(rule) && await checkClocks(session, { isUrgent: true });
    if (!hadWrongClock && !(useCache && STALE_OFFER_RULES.includes(rule))) throw error;
    const turns = new Turns(session);
    turns.next(); // this node's clock may be wrong
    return retryUncached(record, sourceFailed, turns.session);
  }
}

/**
 * Send a signed submission, for the first time or again: the ledger executes it at most once.
 *
 * If another task has taken its sequence number in the meantime, the same offer is signed again.
 * @param {Session} session
 * @param {TaskRecord} record
 * @param {SaveRecord} save
 * @param {Report} report
 * @param {number} maxWaitMs
 * @param {string} [firstNode] the node to ask first
 * @returns {Promise<TaskRecord>}
 */
export async function postUntilAccepted(session, record, save, report, maxWaitMs, firstNode) {
  const deadline = session.waitClockMs() + maxWaitMs;
  const turns = new Turns(session);
  const signedCap = BigInt(JSON.parse(record.submission).voucher?.cap ?? 0); // perhaps before the page was reloaded
  if (signedCap > session.maxOwedWei) session.maxOwedWei = signedCap;
  /** @type {unknown} */
  let waitedFor = null;
  for (let attempt = 0; ; attempt += 1) {
    try {
      await postSubmission(session, record, report, maxWaitMs, firstNode);
      break;
    } catch (refusal) {
      const error = withCause(refusal, waitedFor);
      const rule = error instanceof EdgoraError ? (error.rule ?? "") : "";
      waitedFor = CHAIN_RULES.includes(rule) ? refusal : null;
      const hasLostRace = rule === "VOUCHER_SHORT" || isSeqConflict(error);
      const { caps } = record;
      if (rule === "DUPLICATE" && record.earlier) {
        // The sequence number is taken, perhaps by the earlier offer. If so, that one is our task.
        if (await resendAndCheck(session, record.earlier, report, maxWaitMs)) {
          record = record.earlier;
          break;
        }
        record = { ...record, earlier: undefined }; // its sequence number is used, so it can never be ordered
      } else {
        const mayPassLater = TRANSIENT_RULES.includes(rule) || isSeqConflict(error);
        const retry = (rule === "DEPOSIT_SHORT" && attempt < DEPOSIT_RETRIES) || (mayPassLater && session.waitClockMs() < deadline);
        if (!retry) {
          if (rule) await session.requireQuorum(); // throws if the real cause is that the ledger has no quorum
          throw caps && (hasLostRace || (rule && caps.sawOwnVoucher)) ? explainRefusal(caps, /** @type {EdgoraError} */ (error)) : error;
        }
      }
      if (caps && hasLostRace) await backOff(caps);
      if (rule === "SETTLEMENT_BEHIND") {
        report("waiting", "the ledger takes no tasks until the chain has caught up with its payments");
        await pause(SETTLEMENT_PAUSE_MS);
      }
      if (attempt) {
        turns.next(); // re-signing with this node's account data did not help, so the node is behind
        await pause(RETRY_PAUSE_MS);
      }
      const { offer, stored } = JSON.parse(record.submission);
      record = await signSubmission(session, offerOf(offer), unhex(stored), record, await turns.session.account());
      await save(record);
    }
  }
  const accepted = { ...record, stage: "accepted", earlier: undefined, caps: undefined };
  await save(accepted);
  return accepted;
}

/**
 * If an offer has grown too old during a wait, name what it waited for. A later deadline would not have helped.
 * @param {unknown} refusal
 * @param {unknown} waitedFor
 * @returns {unknown}
 */
function withCause(refusal, waitedFor) {
  if (!(refusal instanceof EdgoraError && waitedFor instanceof EdgoraError && AGED_OFFER_RULES.includes(refusal.rule ?? ""))) return refusal;
  const fix = "send it again when that has passed; `edgora status` tells";
  return new EdgoraError(refusal.code, `the task grew too old while it waited: ${waitedFor.detail}`, { rule: refusal.rule, fix });
}

/**
 * Send the stored submission byte for byte, with retries. The ledger executes it at most once.
 * @param {Session} session
 * @param {TaskRecord} record
 * @param {Report} report
 * @param {number} maxWaitMs
 * @param {string} [firstNode]
 */
async function postSubmission(session, { task, submission: body }, report, maxWaitMs, firstNode) {
  /** @type {unknown} */
  let waitedFor = null;
  const send = (/** @type {Session} */ turn) => postToEnough(turn, body, firstNode).catch((error) => {
    if (error.code === "unknown" || error.code === "unavailable") waitedFor = error;
    throw error.code === "conflict" ? unavailable(error.detail, error) : error; // another process with our key was faster
  });
  try {
    const [[, { height, why }]] = await session.retryUnavailable(send, maxWaitMs, report);
    session.recordAccepted();
    report("ordered", `on the ledger at height ${height}: ${why}`, { task });
  } catch (error) {
    if (!(error instanceof EdgoraError) || error.rule !== "OFFER_SEEN") throw withCause(error, waitedFor);
    report("ordered", "on the ledger by an earlier signature, whose answer was lost", { task });
  }
}

/**
 * Post a submission. If the nodes that refuse it may all be liars, post it to the other validators too. A node could
 * order the task and yet refuse it, so that the client would sign another and pay for both.
 * @param {Session} session @param {string} body @param {string} [firstNode]
 */
async function postToEnough(session, body, firstNode) {
  const post = (/** @type {{firstNode?: string, among?: string[]}} */ where) => session.askSeveral("POST", `/v1/tasks?timeout_ms=${EXECUTE_WAIT_MS}`, (text) => {
    const { height, task: state } = JSON.parse(text);
    return { height, why: String(state.why) };
  }, { body, ...where, timeoutMs: 2 * EXECUTE_WAIT_MS, singlePass: true });
  return post({ firstNode }).catch((refusal) => {
    const working = (/** @type {string[]} */ urls) => urls.filter((url) => !session.isDemoted(url));
    if (!isRefusal(refusal) || refusal.code === "conflict") throw refusal; // the same bytes are sent again
    const others = working(session.standby);
    if (!(others.length || session.areMembersHidden) || session.countDistinct(new Set(working(session.nodes))) >= session.weakQuorumSize) throw refusal;
    if (session.areMembersHidden) {
      throw untrusted(`the node refuses the task, and hides the validators that could confirm that: ${refusal.detail}`, { field: "nodes", fix: "name a further node" });
    }
    // Any other error means that none can be reached, or that the user has no login there.
    return post({ among: others }).catch((error) => Promise.reject(error.rule || ["conflict", "unknown"].includes(error.code) ? error : refusal));
  });
}

/**
 * Resend a submission that may have arrived before, and return whether the ledger accepted it. A refusal is final.
 * @param {Session} session
 * @param {TaskRecord} record
 * @param {Report} report
 * @param {number} maxWaitMs
 */
async function resendAndCheck(session, record, report, maxWaitMs) {
  try {
    await postSubmission(session, record, report, maxWaitMs);
    return true;
  } catch (error) {
    if (error instanceof EdgoraError && error.rule) return false;
    throw error;
  }
}

/**
 * Sign the voucher and the transaction for an offer. An offer that replaces `earlier` takes its sequence number.
 * @param {Session} session
 * @param {OfferFields} offer
 * @param {Octets} stored the source's signature that it keeps the input
 * @param {{salt: string, secret?: string, earlier?: TaskRecord, caps?: VoucherCaps}} carriedOver
 * @param {any} account
 * @returns {Promise<TaskRecord>}
 */
async function signSubmission(session, offer, stored, { salt, secret, earlier, caps: capsBefore }, account) {
  const seq = earlier && JSON.parse(earlier.submission).seq;
  const task = hex0x(Offer.digest(offer, session.trust.market));
  const caps = capsBefore ? { ...capsBefore } : newCaps(session, task);
  const voucher = await signVoucher(session, offer, account, caps, !earlier || seq >= nextSeq(account, TASK_LANE));
  const payload = encode(TaskPayload, { offer, stored, voucher });
  const submission = {
    offer: offerBody(offer),
    stored: hex0x(stored),
    voucher: { cap: String(fromBigEndian(voucher.cap)), valid_until_s: voucher.validUntil, signature: hex0x(voucher.signature) },
    ...(await signNextTx(session, KIND.TASK, TASK_LANE, payload, account, seq)),
    result_key: hex0x(session.wallet.rsaSpki),
  };
  return { task, stage: "signed", salt, secret, caps, submission: JSON.stringify(submission), ...(earlier ? { earlier } : {}) };
}
