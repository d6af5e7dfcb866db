// Hedged requests: when to send the same request to a further node, and when to stop waiting.
//
// A node may refuse, hang, or send its answer byte by byte, so the client never waits for one node alone.

/** @import { Reply, Unreachable } from "./transport.js" */

const GRACE_MS = 500; // how long to wait for further good answers after the first

/**
 * Send the same request to several nodes, until `enough` of them give a good (2xx) answer, or GRACE_MS after the first.
 *
 * `enough` requests start at once, and one more starts for each that fails. While answers are outstanding, further
 * requests start: the first after `hedgeMs`, and the delay doubles each time.
 * @param {((cancelled: AbortSignal) => Promise<Reply | Unreachable>)[]} requests
 * @param {number} enough
 * @param {number} hedgeMs
 * @returns {Promise<[number, Reply | Unreachable | null][]>} [index, reply] for each started request, in order of
 *   arrival; the reply is null if the request was still outstanding
 */
export function race(requests, enough, hedgeMs) {
  const controller = new AbortController();
  /** @type {Map<number, Reply | Unreachable>} */
  const answers = new Map();
  let started = 0;
  let successes = 0;
  let hedges = 0; // how many extra requests may run because answers are late
  return new Promise((resolve) => {
    /** @type {ReturnType<typeof setTimeout>} */
    let timer;
    const advance = (/** @type {boolean} */ graceOver = false) => {
      if (controller.signal.aborted) return;
      if (graceOver || successes >= enough || answers.size === requests.length) {
        clearTimeout(timer);
        controller.abort();
        const outstanding = requests.map((_, index) => index).filter((index) => index < started && !answers.has(index));
        resolve([...answers, .../** @type {[number, null][]} */ (outstanding.map((index) => [index, null]))]);
        return;
      }
      // Keep one request in flight for each good answer that is still needed, plus the hedges.
      while (started < requests.length && started - answers.size < enough - successes + hedges) startRequest(started++);
    };
    const startRequest = async (/** @type {number} */ index) => {
      const reply = await requests[index](controller.signal);
      if (controller.signal.aborted) return;
      answers.set(index, reply);
      if ("status" in reply && reply.status < 300) {
        successes += 1;
        if (successes === 1) setTimeout(() => advance(true), GRACE_MS);
      }
      advance();
    };
    const scheduleHedge = (/** @type {number} */ ms) => {
      timer = setTimeout(() => {
        hedges += 1;
        scheduleHedge(2 * ms);
        advance();
      }, ms);
    };
    scheduleHedge(hedgeMs);
    advance();
  });
}
