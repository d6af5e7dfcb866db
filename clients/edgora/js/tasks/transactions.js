// Signing a UE's transactions, and cancelling or disputing its tasks.

import { hex0x, unhex } from "../wire/bytes.js";
import { EdgoraError } from "../wire/errors.js";
import { encode } from "../wire/shapes.js";
import { Turns } from "../network/turns.js";
import { pause } from "../network/waits.js";
import { Cancel, Dispute, KIND, Tx } from "../wire/structures.js";

/** @import { Octets } from "../wire/bytes.js" */
/** @import { Session } from "../account/session.js" */

// A lane is a numbered sequence of one sender's transactions. This client uses one for each kind.
export const TASK_LANE = 0;
const CANCEL_LANE = 1;
const DISPUTE_LANE = 2;

export const RETRY_PAUSE_MS = 250; // before asking another node for the sequence number
const VALID_BLOCKS = 2_000n; // how many ledger blocks a transaction stays valid
const MAX_RETRIES = 10; // how often to retry when another process has taken the sequence number

/**
 * Whether the error is a sequence number conflict, as when another process with our key used the number first.
 * @param {unknown} error
 */
export const isSeqConflict = (error) =>
  error instanceof EdgoraError && (["DUPLICATE", "SEQ_GAP"].includes(error.rule ?? "") || error.code === "conflict");

/** @param {any} account @param {number} lane @returns {number} */
export const nextSeq = (account, lane) => account.lanes.find((/** @type {any} */ entry) => entry.lane === lane)?.next_seq ?? 0;

/**
 * Sign the next transaction of a lane.
 * @param {Session} session
 * @param {number} kind
 * @param {number} lane
 * @param {Octets} payload
 * @param {any} account from `session.account()`: our lanes and the ledger's height
 * @param {number} [seq] the sequence number; by default the lane's next one
 */
export async function signNextTx(session, kind, lane, payload, account, seq) {
  const number = seq ?? nextSeq(account, lane);
  const validUntil = BigInt(account.height) + VALID_BLOCKS;
  const tx = { kind, sender: session.wallet.address, lane, seq: BigInt(number), validUntil, payload };
  const signature = await session.wallet.sign(Tx.digest(tx, session.trust.domain));
  return { lane, seq: number, valid_until_height: Number(validUntil), signature: hex0x(signature) };
}

/** Cancel a task that waits or runs. @param {Session} session @param {string} task */
export const cancel = (session, task) =>
  postTaskAction(session, task, "cancel", KIND.CANCEL, CANCEL_LANE, encode(Cancel, { offerId: unhex(task) }));

/** Request an audit of a task whose result fails to decrypt. @param {Session} session @param {string} task */
export const dispute = (session, task) =>
  postTaskAction(session, task, "dispute", KIND.DISPUTE, DISPUTE_LANE, encode(Dispute, { offerId: unhex(task) }));

/** Have the server fined that has signed wrong answers in a pack. @param {Session} session @param {string} task @param {Uint8Array<ArrayBuffer>} proof */
export const refute = (session, task, proof) => postTaskAction(session, task, "refute", KIND.REFUTE, DISPUTE_LANE, proof);

/**
 * Sign and post a transaction about one of our tasks. Retry if its sequence number is taken.
 * @param {Session} session
 * @param {string} task
 * @param {string} verb the last word of the route
 * @param {number} kind
 * @param {number} lane
 * @param {Octets} payload
 */
async function postTaskAction(session, task, verb, kind, lane, payload) {
  const turns = new Turns(session);
  for (let retriesLeft = MAX_RETRIES; ; retriesLeft -= 1) {
    const signed = await signNextTx(session, kind, lane, payload, await turns.session.account());
    try {
      return JSON.parse(await turns.session.ask("POST", `/v1/tasks/${task}/${verb}`, { body: JSON.stringify(verb === "refute" ? { ...signed, proof: hex0x(payload) } : signed), timeoutMs: 30_000 }));
    } catch (error) {
      if (!retriesLeft || !isSeqConflict(error)) throw error;
    }
    turns.next(); // the node that reported the sequence number may be behind
    await pause(RETRY_PAUSE_MS);
  }
}
