// Withdrawing a deposit without owning coins for gas: the user signs, and a node sends the transaction and pays for it.

import { hex0x, same } from "./bytes.js";
import { refused } from "./errors.js";
import { Exit, Move } from "./wire.js";

/** @import { Session, Tell } from "./session.js" */
/** @import { Trust } from "./trust.js" */

const VALID_S = 600;
const SEND_MS = 60_000; // request timeout; long because the node waits for a block of the chain

/** @param {any} told @returns {import("./types/index.d.ts").Leaving} */
const leaving = ({ deposit, exit_at_s: freeAtS }) => ({ deposit: BigInt(deposit), freeAtMs: freeAtS === null ? null : 1000 * freeAtS });

/** @param {Session} session */
const look = (session) => session.get(`/v1/accounts/${session.address}/exit`);

/** Return the deposit on the chain, and the time of its pending exit, if any. @param {Session} session */
export const standing = async (session) => leaving(await look(session));

/**
 * Return the contract address of `other`. Throws unless `other` is a different region of the same shared contract.
 * @param {Trust} own
 * @param {Trust} other
 */
function neighbour(own, other) {
  if (own.shared && other.shared && same(own.shared, other.shared) && own.id !== other.id) return other.contract;
  throw refused(`consortium ${other.id} is not another region of this contract`, {
    field: "region", fix: "take the deposit out to your address, and deposit it there",
  });
}

/**
 * Request an exit of the whole deposit, unless an exit is already pending.
 * @param {Session} session @param {number} patienceMs @param {Tell} tell
 * @param {Trust} [into] another region of the same contract, to which the deposit moves
 */
export async function leave(session, patienceMs, tell, into) {
  const region = into && neighbour(session.trust, into);
  const found = await look(session);
  if (found.exit_at_s !== null) return leaving(found);
  if (found.deposit === "0") throw refused(`${session.address} has no deposit`, { field: "deposit" });
  const validUntil = Math.max(found.chain_time_s, Math.floor(Date.now() / 1000)) + VALID_S;
  const { market } = session.trust;
  const order = { nonce: found.nonce, validUntil };
  const signature = await session.wallet.sign(region ? Move.digest({ ...order, region }, market) : Exit.digest(order, market));
  const body = { valid_until_s: validUntil, signature: hex0x(signature), ...(region && { region: hex0x(region) }) };
  tell("exit", "a node brings the signed exit to the chain");
  return post(session, region ? "move" : "exit", JSON.stringify(body), patienceMs, tell);
}

/**
 * Finish the exit after its delay: the deposit goes to the key's address, or to the other region.
 * @param {Session} session
 * @param {number} patienceMs
 * @param {Tell} tell
 */
export const withdraw = (session, patienceMs, tell) => post(session, "withdraw", undefined, patienceMs, tell);

/**
 * Post to one node at a time. Otherwise several nodes would pay gas for the same transaction.
 * @param {Session} session @param {string} what @param {string | undefined} body @param {number} patienceMs @param {Tell} tell
 */
const post = (session, what, body, patienceMs, tell) =>
  session.patiently(async () => {
    const how = { body, node: session.first, timeoutMs: SEND_MS, once: true };
    return leaving(JSON.parse(await session.ask("POST", `/v1/accounts/${session.address}/${what}`, how)));
  }, patienceMs, tell);
