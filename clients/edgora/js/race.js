// Hedged requests: when to send the same request to a further node, and when to stop waiting.
//
// A node may refuse, hang, or send its answer byte by byte, so the client never waits for one node alone.

/** @import { Reply, Unreachable } from "./transport.js" */

const MORE_MS = 500; // how long to wait for further good answers after the first

/**
 * Send the same request to several nodes, until `enough` of them give a good (2xx) answer.
 *
 * `enough` requests start at once, and one more starts for each that fails. While answers are outstanding, further
 * requests start: the first after `apartMs`, and the delay doubles each time.
 * @param {((over: AbortSignal) => Promise<Reply | Unreachable>)[]} requests
 * @param {number} enough
 * @param {number} apartMs
 * @returns {Promise<[number, Reply | Unreachable | null][]>} [index, reply] for each started request, in order of
 *   arrival; the reply is null if the request was still outstanding
 */
export function race(requests, enough, apartMs) {
  const over = new AbortController();
  /** @type {Map<number, Reply | Unreachable>} */
  const answers = new Map();
  let [begun, good, late] = [0, 0, 0];
  return new Promise((resolve) => {
    /** @type {ReturnType<typeof setTimeout>} */
    let timer;
    const advance = (/** @type {boolean} */ content = false) => {
      if (over.signal.aborted) return;
      if (content || good >= enough || answers.size === requests.length) {
        clearTimeout(timer);
        over.abort();
        const missing = requests.map((_, place) => place).filter((place) => place < begun && !answers.has(place));
        resolve([...answers, .../** @type {[number, null][]} */ (missing.map((place) => [place, null]))]);
        return;
      }
      while (begun < requests.length && begun - answers.size < enough - good + late) begin(begun++);
    };
    const begin = async (/** @type {number} */ place) => {
      const reply = await requests[place](over.signal);
      if (over.signal.aborted) return;
      answers.set(place, reply);
      if ("status" in reply && reply.status < 300 && ++good === 1) setTimeout(() => advance(true), MORE_MS);
      advance();
    };
    const wait = (/** @type {number} */ ms) => {
      timer = setTimeout(() => {
        late += 1;
        wait(2 * ms);
        advance();
      }, ms);
    };
    wait(apartMs);
    advance();
  });
}
