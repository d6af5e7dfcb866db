// Vouchers, and the caps that those of one order may have even if a whole quorum lies about the account.
//
// The contract pays up to the highest cap that a key has ever signed, whether or not the ledger took that voucher. So
// only a voucher that *raises* this cap gives anything away, and it needs evidence that no quorum can forge:
//
// - It exceeds its *base* by at most the task's highest cost. The base is a cap that this key signed for another order.
// - An order raises at most MAX_RAISES times. After that it waits until the account fits under a cap that is signed.
//
// A client signs one order at a time, so each of its orders adds its highest cost once. If several clients use a key
// at once, a quorum can show each the others' vouchers, and an order adds that cost up to MAX_RAISES times.

import { formatMoney } from "../wire/amounts.js";
import { bigEndian, bytesEqual, fromBigEndian, unhex } from "../wire/bytes.js";
import { EdgoraError, untrusted } from "../wire/errors.js";
import { isSignedBy, signDigest } from "../keys/wallet.js";
import { monotonicMs, pause } from "../network/waits.js";
import { maxCost, maxSettlementFee } from "../wire/prices.js";
import { decode } from "../wire/shapes.js";
import { ProvenAccount, Voucher } from "../wire/structures.js";

/** @import { Session } from "./session.js" */

/**
 * @typedef {object} VoucherCaps what one order has signed, over all its offers; it is journalled with the task
 * @property {string} base in wei
 * @property {string} mark the id of its first offer. Racing pages often sign equal vouchers, and only this tells ours
 *   from theirs
 * @property {number} raises
 * @property {number} waitedMs
 * @property {boolean} [hasJustRaised]
 * @property {boolean} [sawOwnVoucher] whether the latest proof had one of this order's vouchers as the account's last
 */

const MAX_RAISES = 4;
const BACKOFF_MS = [500, 2_000, 8_000]; // the longest pause after each refused raise, so that racers seldom need the last one
const POLL_MS = 1_000; // the longest pause after any other refused voucher
const CLOCK_SLACK_S = 5; // the allowance for clock skew in a voucher's expiry time
const MAX_CLOCK_LEAD_MS = 86_400_000; // how far the nodes' clock may be ahead; a device may be set to a wrong time zone
const LEAVE_FIX = "send no more tasks to this consortium, and take your deposit out";

/** @param {bigint} a @param {bigint} b */
const least = (a, b) => (a < b ? a : b);

/** Return the caps of an order that has signed nothing. @param {Session} session @param {string} task @returns {VoucherCaps} */
export const newCaps = (session, task) => ({ base: String(session.maxOwedWei), mark: task, raises: 0, waitedMs: 0 });

/**
 * Sign a voucher for everything spent and reserved so far, plus the offer's maximum cost, as far as `caps` allow.
 *
 * The voucher is valid for as long as the ledger allows, because a later voucher must not expire before an earlier one.
 * @param {Session} session
 * @param {import("../wire/prices.js").Priced} offer
 * @param {any} account
 * @param {VoucherCaps} caps is updated
 * @param {boolean} mayRaise false if the transaction is expected to be refused
 */
export async function signVoucher(session, offer, account, caps, mayRaise) {
  const { market, exitDelayS, marginMs } = session.trust;
  const nodeTimeMs = await session.nodeTimeMs();
  const leadMs = nodeTimeMs - Date.now();
  if (leadMs > MAX_CLOCK_LEAD_MS) {
    throw untrusted(`the nodes' clock is ${Math.floor(leadMs / 3_600_000)} hours ahead of this device's, so a payment would stay valid too long`, {
      field: "time_ms", fix: "set this device's clock; if it is right, use another consortium",
    });
  }
  const cost = maxCost(offer) + maxSettlementFee(session.trust, offer.flags);
  const cap = await nextCap(session, caps, BigInt(account.spent) + BigInt(account.reserved), cost, mayRaise);
  const latestExpiry = Math.floor((nodeTimeMs + 1000 * exitDelayS - marginMs) / 1000);
  // Leave slack for clock skew, unless the voucher would then expire before the account's current one.
  const validUntil = Math.max(latestExpiry - CLOCK_SLACK_S, Math.min(latestExpiry, account.voucher?.valid_until_s ?? 0));
  const signature = await signDigest(Voucher.digest({ cap, validUntil }, market), session.wallet.signingKey, unhex(caps.mark));
  return { cap: bigEndian(cap, 12), validUntil, signature };
}

/**
 * Return the cap for a task of at most `cost` wei, if a node claims that `owed` wei are spent and reserved.
 *
 * If the cap cannot cover that, the task is still worth sending: the answer tells whether it is on the ledger.
 * @param {Session} session
 * @param {VoucherCaps} caps
 * @param {bigint} owed
 * @param {bigint} cost
 * @param {boolean} mayRaise
 */
async function nextCap(session, caps, owed, cost, mayRaise) {
  caps.hasJustRaised = false;
  if (owed > BigInt(caps.base) && owed + cost > session.maxOwedWei) {
    const proven = await proveOwed(session, caps, owed);
    const wouldBeRefused = caps.raises > 0 && (proven !== owed || proven > BigInt(caps.base));
    if (wouldBeRefused || !mayRaise) return session.maxOwedWei;
    owed = least(least(owed, proven), BigInt(caps.base));
  }
  if (owed + cost > session.maxOwedWei && mayRaise && caps.raises < MAX_RAISES) {
    caps.raises += 1;
    caps.hasJustRaised = true;
    session.maxOwedWei = owed + cost;
  }
  return least(owed + cost, session.maxOwedWei);
}

/** @param {{spent: Uint8Array, reserved: Uint8Array}} account */
const owedBy = ({ spent, reserved }) => fromBigEndian(spent) + fromBigEndian(reserved);

/**
 * Return what a quorum certifies as spent and reserved, and learn from the voucher that it holds.
 * @param {Session} session
 * @param {VoucherCaps} caps
 * @param {bigint} claimed what a node has just said; the proof that came with the listing serves only if it agrees
 */
async function proveOwed(session, caps, claimed) {
  const { wallet: { address, signingKey }, earlyAccount: early } = session;
  session.earlyAccount = null;
  const { value } = early?.value && monotonicMs() < session.earlyUntilMs && owedBy(decode(ProvenAccount, early.value)) === claimed ? early : await session.fetchAccountProof();
  if (!value) return 0n;
  const proven = decode(ProvenAccount, value);
  const { voucher: last } = proven;
  if (last) {
    const cap = fromBigEndian(last.cap);
    const digest = Voucher.digest({ cap, validUntil: last.validUntil }, session.trust.market);
    if (isSignedBy(digest, last.signature, address)) {
      caps.sawOwnVoucher = bytesEqual(last.signature, await signDigest(digest, signingKey, unhex(caps.mark)));
      if (cap > session.maxOwedWei) session.maxOwedWei = cap;
      if (!caps.sawOwnVoucher && cap > BigInt(caps.base)) caps.base = String(cap);
    }
  }
  const owed = owedBy(proven);
  if (owed <= session.maxOwedWei) return owed;
  throw untrusted(
    `a quorum certifies that your account has spent and reserved ${formatMoney(owed)}, but shows your signature for only ${formatMoney(session.maxOwedWei)}`,
    { field: "voucher", fix: LEAVE_FIX },
  );
}

/** Pause for a random time after another page or process with this key was faster. @param {VoucherCaps} caps */
export async function backOff(caps) {
  if (!caps.raises) return;
  const longestMs = caps.hasJustRaised && caps.raises < MAX_RAISES ? BACKOFF_MS[caps.raises - 1] : POLL_MS;
  const pauseMs = 1 + Math.floor(Math.random() * longestMs);
  caps.waitedMs += pauseMs;
  await pause(pauseMs);
}

/**
 * Return the error for an order that ends in `refusal` after it was asked for new vouchers.
 * @param {VoucherCaps} caps
 * @param {EdgoraError} refusal
 */
export function explainRefusal(caps, refusal) {
  if (caps.sawOwnVoucher) {
    return untrusted("the nodes refuse this task, yet a quorum certifies its voucher as accepted and asks for more", { field: "voucher", fix: LEAVE_FIX });
  }
  if (caps.raises < MAX_RAISES) return refusal;
  return new EdgoraError(refusal.code, `this task has raised its voucher ${MAX_RAISES} times, and each time the account showed another task first`, {
    rule: refusal.rule,
    field: "voucher",
    fix: `give each busy process a key of its own; if only a few use this key, the validators lie: ${LEAVE_FIX}`,
  });
}
