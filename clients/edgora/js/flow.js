// The steps of a task, from the UE's side.
//
//   submit    seal the input, upload it, fund the account (offers.js), sign, post: the task is on the ledger
//   deliver   wait for the result, verify it, decrypt it (delivery.js)
//   finish    wait until the task is paid or refunded (watch.js)
//
// The client believes a node only after `trust` has verified the answer. Anything that must survive a page reload is
// written to the journal before it is sent. A request that got no answer may still have arrived, so the client resends
// the same bytes, which the ledger executes only once.
//
// A task usually takes three requests: PUT the input, POST the task, GET the delivery. The session has cached
// everything else from earlier tasks.

import { fromBigEndian, hex0x, unhex } from "./bytes.js";
import { EdgoraError, unavailable } from "./errors.js";
import { voucherFor } from "./funding.js";
import { funded, place } from "./offers.js";
import { amount, mostShare } from "./prices.js";
import { encode } from "./shapes.js";
import { taken, transaction } from "./transactions.js";
import { now, pause } from "./transport.js";
import { offerBody, offerOf } from "./trust.js";
import { KIND, Offer, TaskPayload } from "./wire.js";

/** @import { Octets } from "./bytes.js" */
/** @import { Order, Wishes } from "./orders.js" */
/** @import { Session, Tell } from "./session.js" */
/** @import { OfferFields } from "./trust.js" */

/**
 * @typedef {object} Noted the journal's record of a task
 * @property {string} task
 * @property {string} stage signed, accepted or delivered
 * @property {string} salt needed to check the output against the result's digest
 * @property {string} [secret] decrypts the sealed result; missing in records written by release 398c6e2
 * @property {string} submission the signed body, as it is sent
 * @property {Noted} [earlier] a previous, refused offer for the same order. Both offers have the same sequence number
 *   in the lane, so at most one is executed, even if the refusal was a lie
 */

/** @typedef {(noted: Noted) => Promise<void>} Note stores a record; resolves once it is durable */

const ORDER_MS = 5_000; // how long a node waits for the ledger to execute a task
// Rules that refuse an offer made from outdated adverts or an outdated clock.
const OUTDATED = ["DEADLINE_TOO_FAR", "DEADLINE_TOO_SOON", "FUEL_TOO_LARGE", "NOT_AUDITABLE", "PRICE_TOO_LOW", "VOUCHER_TOO_LATE"];
// Rules that refuse a submission signed from outdated account data, or sent to a node that is behind.
const NOT_YET = ["LOCK_UNKNOWN", "CHAIN_NOT_SEEN", "UNKNOWN_SENDER", "VOUCHER_SHORT"];

/**
 * Put an order on the ledger. Only one submission per key may run at a time: each transaction takes the next sequence
 * number, and each voucher includes the amount of the previous one.
 *
 * The first attempt may use the session's cached data. If that fails, the cache is cleared and the order is submitted
 * once more.
 * @param {Session} session
 * @param {Order} order
 * @param {Wishes} wishes
 * @param {Note} note
 * @param {Tell} tell
 * @param {number} patienceMs
 * @param {Noted} [earlier]
 * @param {boolean} [again] whether another source has failed already
 * @returns {Promise<Noted>}
 */
export async function submit(session, order, wishes, note, tell, patienceMs, earlier, again = false) {
  const { relies } = session;
  const anew = (/** @type {Noted | undefined} */ refused, /** @type {boolean} */ failed) => {
    session.forget();
    return submit(session, order, wishes, note, tell, patienceMs, refused, failed);
  };
  let placed;
  const at = { source: "" }; // the URL of the source while an upload to it is in progress
  try {
    placed = await place(session, order, wishes, tell, patienceMs, relies, again, at);
  } catch (error) {
    if (at.source) session.rest(at.source);
    if (again || !(relies || at.source) || !(error instanceof EdgoraError)) throw error;
    return anew(earlier, Boolean(at.source));
  }
  const { terms, offer, secrets, stored } = placed;
  const account = await funded(session, terms.maximum, placed.account ?? (await session.account()), patienceMs, tell);
  let noted = await signed(session, offer, stored, { ...secrets, earlier }, account);
  const noting = async (/** @type {Noted} */ newest) => {
    noted = newest;
    await note(newest);
  };
  await noting(noted);
  try {
    return await post(session, noted, noting, tell, patienceMs, terms.sourceUrl);
  } catch (error) {
    if (!relies || !(error instanceof EdgoraError) || !OUTDATED.includes(error.rule ?? "")) throw error;
    session.passOn(); // this node's clock may be wrong, so try the next node
    return anew(noted, again);
  }
}

/**
 * Send a signed submission, for the first time or again: the ledger executes it at most once.
 *
 * If another task has taken its sequence number in the meantime, the same offer is signed again.
 * @param {Session} session
 * @param {Noted} noted
 * @param {Note} note
 * @param {Tell} tell
 * @param {number} patienceMs
 * @param {string} [first] the node to ask first
 * @returns {Promise<Noted>}
 */
export async function post(session, noted, note, tell, patienceMs, first) {
  const until = now() + patienceMs;
  for (let attempt = 0; ; attempt += 1) {
    try {
      await postAgain(session, noted, tell, patienceMs, first);
      break;
    } catch (error) {
      const rule = error instanceof EdgoraError ? (error.rule ?? "") : "";
      if (rule === "DUPLICATE" && noted.earlier) {
        if (await ordered(session, noted.earlier, tell, patienceMs)) {
          noted = noted.earlier;
          break;
        }
        noted = { ...noted, earlier: undefined }; // its sequence number is used, so it can never be ordered
      } else if (!((rule === "DEPOSIT_SHORT" && attempt < 4) || ((NOT_YET.includes(rule) || taken(error)) && now() < until))) {
        if (rule) await session.quorum(); // throws if the real cause is that the ledger has no quorum
        throw error;
      }
      if (attempt) {
        session.passOn(); // re-signing with this node's account data did not help, so the node is behind
        await pause(250);
      }
      const { offer, stored } = JSON.parse(noted.submission);
      await note((noted = await signed(session, offerOf(offer), unhex(stored), noted, await session.account())));
    }
  }
  const accepted = { ...noted, stage: "accepted", earlier: undefined };
  await note(accepted);
  return accepted;
}

/**
 * Send the stored submission byte for byte, with retries. The ledger executes it at most once.
 * @param {Session} session
 * @param {Noted} noted
 * @param {Tell} tell
 * @param {number} patienceMs
 * @param {string} [first]
 */
async function postAgain(session, { task, submission: body }, tell, patienceMs, first) {
  const send = () => session.several("POST", `/v1/tasks?timeout_ms=${ORDER_MS}`, (text) => {
    const { height, task: state } = JSON.parse(text);
    return { height, why: String(state.why) };
  }, { body, first, timeoutMs: 2 * ORDER_MS, once: true }).catch((error) => {
    throw error.code === "conflict" ? unavailable(error.detail, error) : error; // another process with our key was faster
  });
  try {
    const [[, { height, why }]] = await session.patiently(send, patienceMs, tell);
    const { fuel_limit: fuel, price } = JSON.parse(body).offer;
    session.ordered();
    session.owed += amount(fuel, price) + mostShare(session.trust);
    tell("ordered", `on the ledger at height ${height}: ${why}`, { task });
  } catch (error) {
    if (!(error instanceof EdgoraError) || error.rule !== "OFFER_SEEN") throw error;
    tell("ordered", "on the ledger by an earlier signature, whose answer was lost", { task });
  }
}

/**
 * Resend a submission that may have arrived before, and return whether the ledger accepted it. A refusal is final.
 * @param {Session} session
 * @param {Noted} noted
 * @param {Tell} tell
 * @param {number} patienceMs
 */
async function ordered(session, noted, tell, patienceMs) {
  try {
    await postAgain(session, noted, tell, patienceMs);
    return true;
  } catch (error) {
    if (error instanceof EdgoraError && error.rule) return false;
    throw error;
  }
}

/**
 * @param {Session} session
 * @param {OfferFields} offer
 * @param {Octets} stored
 * @param {{salt: string, secret?: string, earlier?: Noted}} kept
 * @param {any} account
 * @returns {Promise<Noted>}
 */
async function signed(session, offer, stored, { salt, secret, earlier }, account) {
  const seq = earlier && JSON.parse(earlier.submission).seq;
  const voucher = await voucherFor(session, offer, account, await session.timeMs());
  const payload = encode(TaskPayload, { offer, stored, voucher });
  const submission = {
    offer: offerBody(offer),
    stored: hex0x(stored),
    voucher: { cap: String(fromBigEndian(voucher.cap)), valid_until_s: voucher.validUntil, signature: hex0x(voucher.signature) },
    ...(await transaction(session, KIND.TASK, 0, payload, account, seq)),
    result_key: hex0x(session.wallet.spki),
  };
  const task = hex0x(Offer.digest(offer, session.trust.market));
  return { task, stage: "signed", salt, secret, submission: JSON.stringify(submission), ...(earlier ? { earlier } : {}) };
}
