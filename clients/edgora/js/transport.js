// HTTP requests to nodes, the nodes' event stream, and clock helpers.

/** @typedef {{status: number, text: string}} Reply */
/** @typedef {{reason: string}} Unreachable no answer came; the request may still have arrived */
/** @import { LedgerEvent } from "./types/index.d.ts" */

/** Monotonic time in milliseconds. */
export const now = () => performance.now();

/** @param {number} ms */
export const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/**
 * @param {string} method
 * @param {string} url
 * @param {number} timeoutMs
 * @param {BodyInit} [body]
 * @param {Record<string, string>} [headers]
 * @param {AbortSignal} [over] aborts the request when the answer is no longer needed
 * @returns {Promise<Reply | Unreachable>}
 */
export async function send(method, url, timeoutMs, body, headers, over) {
  const limit = AbortSignal.timeout(Math.ceil(timeoutMs));
  try {
    const signal = over && "any" in AbortSignal ? AbortSignal.any([limit, over]) : limit;
    const reply = await fetch(url, { method, body, headers, signal });
    if (reply.status === 502) return { reason: "the proxy says that the node does not answer" };
    return { status: reply.status, text: await reply.text() };
  } catch (error) {
    const { name, message, cause } = /** @type {Error & {cause?: Error}} */ (error);
    return { reason: name === "TimeoutError" ? `no answer within ${Math.round(timeoutMs)} ms` : cause?.message || message };
  }
}

/**
 * The ledger's event stream. All tasks of a client share one connection, because browsers limit connections per host.
 *
 * The connection is open while there are listeners. An event only triggers an early poll of the task, so a lost event
 * causes just a short delay.
 */
export class Feed {
  /** @type {Map<string, Set<(event: LedgerEvent) => void>>} */
  #listeners = new Map();
  /** @type {AbortController | null} */
  #open = null;

  /** @param {() => string} node returns the base URL for the next connection */
  constructor(node) {
    this.node = node;
  }

  /**
   * Call `told` with each event of the task from now on.
   * @param {string} task
   * @param {(event: LedgerEvent) => void} told
   * @returns {() => void} a function that unsubscribes
   */
  listen(task, told) {
    const listeners = this.#listeners.get(task) ?? new Set();
    this.#listeners.set(task, listeners.add(told));
    if (!this.#open) this.#read((this.#open = new AbortController()));
    return () => {
      listeners.delete(told);
      if (!listeners.size) this.#listeners.delete(task);
      if (!this.#listeners.size) {
        this.#open?.abort();
        this.#open = null;
      }
    };
  }

  /** @param {AbortController} open */
  async #read(open) {
    while (!open.signal.aborted) {
      try {
        const reply = await fetch(`${this.node()}/v1/events`, { signal: open.signal });
        if (reply.ok && reply.body) await this.#pass(reply.body.pipeThrough(new TextDecoderStream()).getReader());
        else await reply.body?.cancel();
      } catch {
        // the node is gone, or the last listener has unsubscribed
      }
      if (!open.signal.aborted) await pause(500);
    }
  }

  /** @param {ReadableStreamDefaultReader<string>} stream */
  async #pass(stream) {
    for (let left = ""; ; ) {
      const { done, value } = await stream.read();
      if (done) return;
      const lines = (left + value).split(/\r?\n/);
      left = lines.pop() ?? "";
      for (const line of lines.filter((each) => each.startsWith("data:"))) {
        /** @type {LedgerEvent} */
        const event = JSON.parse(line.slice(5));
        for (const told of this.#listeners.get(event.task ?? "") ?? []) told(event);
      }
    }
  }
}
