// Hedged requests: when to send the same request to a further node, and when to stop waiting.
//
// A node may refuse, hang, or send its answer byte by byte, so the client never waits for one node alone.

import { Transfer } from "./link.js";
import { endIfStalled } from "./probes.js";
import { send } from "./transport.js";
import { monotonicMs, onAbort, pause } from "./waits.js";

/** @import { Reply, Unreachable } from "./transport.js" */

const GRACE_MS = 500; // how long to wait for further good answers after the first
const HUGE_BYTES = 2 ** 19; // a larger reply may be padded to keep the client busy, so another node is asked too

/**
 * Send the same request to several nodes, until `enough` of them give a good (2xx) answer, or GRACE_MS after the first.
 *
 * `enough` requests start at once, and one more starts for each that fails. While no answer flows, further
 * requests start: the first after `hedgeMs`, and the delay doubles each time.
 * @param {import("./nodes.js").Nodes} nodes
 * @param {string[]} servers
 * @param {import("./link.js").HttpRequest} request
 * @param {number} enough
 * @param {number} hedgeMs
 * @param {boolean} [fansOut] whether all other requests start after `hedgeMs`. No node is then left to ask, so no grace ends it
 * @returns {Promise<[number, Reply | Unreachable | null][]>} [index, reply] for each started request, in order of
 *   arrival; the reply is null if the request was still outstanding
 */
export async function race({ link, witnesses, signal }, servers, request, enough, hedgeMs, fansOut = false) {
  const [over, beganMs] = [new AbortController(), monotonicMs()];
  const unsubscribe = onAbort(signal, () => over.abort());
  /** @type {Map<number, Reply | Unreachable | null>} */
  const answers = new Map();
  /** @type {Map<Transfer, number>} */
  const inFlight = new Map();
  let started = 0;
  let missing = enough;
  let hedges = 0; // how many extra requests may run because answers are late
  const countFlowing = () => [...inFlight.keys()].filter((each) => each.isFlowing && !each.isSlow && each.expected <= HUGE_BYTES).length;
  const end = (/** @type {Transfer} */ transfer, /** @type {Reply | Unreachable | null} */ reply) => {
    answers.set(/** @type {number} */ (inFlight.get(transfer)), reply);
    inFlight.delete(transfer);
    transfer.end();
  };
  const dropSecondCopy = (/** @type {Transfer} */ newest) => {
    const large = [...inFlight.keys()].filter((each) => each.isLargeReply);
    if (large.length <= missing || !large.includes(newest)) return;
    hedges = 0;
    end(large.find((each) => !each.isFlowing || each.expected > Math.max(each.isSlow ? 0 : HUGE_BYTES, 2 * newest.expected)) ?? newest, null);
    if (large.some((each) => each.isSlow)) link.downRate = 0; // the link itself may have slowed, so ask no further node
  };
  const endAfterGrace = async () => {
    const tookMs = monotonicMs() - beganMs;
    await pause(GRACE_MS, over.signal);
    if (countFlowing()) await pause(tookMs, over.signal);
    over.abort();
  };
  const start = async (/** @type {number} */ index) => {
    const transfer = new Transfer(link, servers[index], request);
    transfer.mayBeLarge = index < servers.length - 1;
    inFlight.set(transfer, index);
    transfer.onProgress = () => dropSecondCopy(transfer);
    endIfStalled(transfer, witnesses);
    const reply = await send(transfer);
    if (over.signal.aborted || !inFlight.has(transfer)) return;
    end(transfer, reply);
    if ("status" in reply && reply.status < 300 && missing-- === enough && !fansOut) endAfterGrace();
    advance();
  };
  const advance = () => {
    if (!missing || answers.size === servers.length) over.abort();
    // Keep one request in flight for each good answer that is still needed, plus the hedges.
    while (!over.signal.aborted && started < servers.length && inFlight.size < missing + hedges) start(started++);
  };
  for (advance(); !over.signal.aborted; advance()) {
    await pause(hedgeMs, over.signal);
    if (countFlowing() < missing) [hedges, hedgeMs] = [hedges + (fansOut ? servers.length : 1), 2 * hedgeMs];
  }
  unsubscribe();
  for (const transfer of inFlight.keys()) end(transfer, null);
  return [...answers];
}
