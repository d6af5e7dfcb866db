// Withdrawing a deposit without owning coins for gas: the user signs, and a node sends the transaction and pays for it.
// An exit is the request to withdraw. A region is one of several consortia that share a contract.

import { hex0x, bytesEqual } from "../wire/bytes.js";
import { refused } from "../wire/errors.js";
import { Exit, Move } from "../wire/structures.js";

/** @import { Session, Report } from "./session.js" */
/** @import { Trust } from "../keys/trust.js" */

const SIGNATURE_VALID_S = 600;
const SEND_TIMEOUT_MS = 60_000; // request timeout; long because the node waits for a block of the chain

/** @param {any} exit @returns {import("../types/index.d.ts").ExitStatus} */
const parseExit = ({ deposit, exit_at_s: freeAtS }) => ({ deposit: BigInt(deposit), freeAtMs: freeAtS === null ? null : 1000 * freeAtS });

/** @param {Session} session */
const fetchExit = (session) => session.get(`/v1/accounts/${session.address}/exit`);

/** Return the deposit on the chain, and the time of its pending exit, if any. @param {Session} session */
export const exitStatus = async (session) => parseExit(await fetchExit(session));

/**
 * Return the contract address of `other`. Throws unless `other` is a different region of the same shared contract.
 * @param {Trust} own
 * @param {Trust} other
 */
function otherRegionAddress(own, other) {
  const sharesContract = own.sharedContract && other.sharedContract && bytesEqual(own.sharedContract, other.sharedContract);
  if (sharesContract && own.id !== other.id) return other.contract;
  throw refused(`consortium ${other.id} is not another region of this contract`, {
    field: "region", fix: "take the deposit out to your address, and deposit it there",
  });
}

/**
 * Request an exit of the whole deposit, unless an exit is already pending.
 * @param {Session} session @param {number} maxWaitMs @param {Report} report
 * @param {Trust} [into] another region of the same contract, to which the deposit moves
 */
export async function leave(session, maxWaitMs, report, into) {
  const region = into && otherRegionAddress(session.trust, into);
  const exit = await fetchExit(session);
  if (exit.exit_at_s !== null) return parseExit(exit);
  if (exit.deposit === "0") throw refused(`${session.address} has no deposit`, { field: "deposit" });
  // The contract checks this against the chain's clock, which may be ahead of ours.
  const validUntil = Math.max(exit.chain_time_s, Math.floor(Date.now() / 1000)) + SIGNATURE_VALID_S;
  const { market } = session.trust;
  const order = { nonce: exit.nonce, validUntil };
  const signature = await session.wallet.sign(region ? Move.digest({ ...order, region }, market) : Exit.digest(order, market));
  const body = { valid_until_s: validUntil, signature: hex0x(signature), ...(region && { region: hex0x(region) }) };
  report("exit", "a node brings the signed exit to the chain");
  return postExitAction(session, region ? "move" : "exit", JSON.stringify(body), maxWaitMs, report);
}

/**
 * Finish the exit after its delay: the deposit goes to the key's address, or to the other region.
 * @param {Session} session
 * @param {number} maxWaitMs
 * @param {Report} report
 */
export const withdraw = (session, maxWaitMs, report) => postExitAction(session, "withdraw", undefined, maxWaitMs, report);

/**
 * Post to one node at a time. Otherwise several nodes would pay gas for the same transaction.
 * @param {Session} session @param {string} action @param {string | undefined} body @param {number} maxWaitMs @param {Report} report
 */
const postExitAction = (session, action, body, maxWaitMs, report) =>
  session.retryUnavailable(async ({ firstNode }) => {
    const options = { body, node: firstNode, timeoutMs: SEND_TIMEOUT_MS, singlePass: true };
    return parseExit(JSON.parse(await session.ask("POST", `/v1/accounts/${session.address}/${action}`, options)));
  }, maxWaitMs, report);
