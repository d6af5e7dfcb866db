// HTTP requests to nodes, the nodes' event stream, and clock helpers.

import { MAX_REPLY_BYTES, readBytes, readText } from "./replies.js";

/** @typedef {{status: number, text: string, bytes?: import("../wire/bytes.js").Octets}} Reply a part of a file comes as `bytes` */
/** @typedef {{reason: string}} Unreachable no answer came; the request may still have arrived */
/** @import { LedgerEvent } from "../types/index.d.ts" */

/** Monotonic time in milliseconds. */
export const monotonicMs = () => performance.now();

/** @param {number} ms */
export const pause = (ms) => new Promise((resolve) => setTimeout(resolve, ms));

/**
 * @param {string} method
 * @param {string} url
 * @param {number} timeoutMs
 * @param {BodyInit} [body]
 * @param {Record<string, string>} [headers]
 * @param {AbortSignal} [cancelled] aborts the request when the answer is no longer needed
 * @returns {Promise<Reply | Unreachable>}
 */
export async function sendRequest(method, url, timeoutMs, body, headers, cancelled) {
  const timeout = AbortSignal.timeout(Math.ceil(timeoutMs));
  try {
    // A browser without AbortSignal.any ignores `cancelled`.
    const signal = cancelled && "any" in AbortSignal ? AbortSignal.any([timeout, cancelled]) : timeout;
    const reply = await fetch(url, { method, body, headers, signal });
    if (reply.status === 502) return { reason: "the proxy says that the node does not answer" };
    if (reply.headers.get("Content-Type") === "application/octet-stream") {
      return { status: reply.status, text: "", bytes: await readBytes(reply) };
    }
    return { status: reply.status, text: await readText(reply) };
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
export class EventFeed {
  /** @type {Map<string, Set<(event: LedgerEvent) => void>>} */
  #listeners = new Map();
  /** @type {AbortController | null} */
  #connection = null;

  /** @param {() => string} chooseNode returns the base URL for the next connection */
  constructor(chooseNode) {
    this.chooseNode = chooseNode;
  }

  /**
   * Call `listener` with each event of the task from now on.
   * @param {string} task
   * @param {(event: LedgerEvent) => void} listener
   * @returns {() => void} a function that unsubscribes
   */
  listen(task, listener) {
    const listeners = this.#listeners.get(task) ?? new Set();
    this.#listeners.set(task, listeners.add(listener));
    if (!this.#connection) {
      this.#connection = new AbortController();
      this.#read(this.#connection);
    }
    return () => {
      listeners.delete(listener);
      if (!listeners.size) this.#listeners.delete(task);
      if (!this.#listeners.size) {
        this.#connection?.abort();
        this.#connection = null;
      }
    };
  }

  /** @param {AbortController} connection */
  async #read(connection) {
    while (!connection.signal.aborted) {
      try {
        const reply = await fetch(`${this.chooseNode()}/v1/events`, { signal: connection.signal });
        if (reply.ok && reply.body) await this.#dispatch(reply.body.pipeThrough(new TextDecoderStream()).getReader());
        else await reply.body?.cancel();
      } catch {
        // the node is gone, or the last listener has unsubscribed
      }
      if (!connection.signal.aborted) await pause(500);
    }
  }

  /** @param {ReadableStreamDefaultReader<string>} stream */
  async #dispatch(stream) {
    for (let partialLine = ""; ; ) {
      const { done, value } = await stream.read();
      if (done) return;
      const lines = (partialLine + value).split(/\r?\n/);
      partialLine = lines.pop() ?? "";
      if (partialLine.length > MAX_REPLY_BYTES / 32) return stream.cancel();
      for (const dataLine of lines.filter((line) => line.startsWith("data:"))) {
        /** @type {LedgerEvent} */
        const event = JSON.parse(dataLine.slice("data:".length));
        for (const listener of this.#listeners.get(event.task ?? "") ?? []) listener(event);
      }
    }
  }
}
