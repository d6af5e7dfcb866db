// HTTP requests to nodes, and the nodes' event stream.

import { MAX_REPLY_BYTES, readBytes } from "./replies.js";
import { monotonicMs, onAbort, pause } from "./waits.js";

/** @typedef {{status: number, isNode: boolean, text: string, bytes?: import("../wire/bytes.js").Octets}} Reply a part of a file comes as `bytes` */
/** @typedef {{reason: string, isBroken?: boolean}} Unreachable no answer came; the request may still have arrived */
/** @import { LedgerEvent } from "../types/index.d.ts" */

/** Whether a node has answered, and not a proxy in its place. @param {Reply | Unreachable | null} reply @returns {reply is Reply} */
export const isFromNode = (reply) => Boolean(reply && "status" in reply && reply.isNode);

/** Perform a transfer until it is answered or ended. @param {import("./link.js").Transfer} transfer @returns {Promise<Reply | Unreachable>} */
export async function send(transfer) {
  const { link, server, request: { method, path, body, headers }, ending: { signal } } = transfer;
  const unsubscribe = onAbort(link.closing.signal, () => transfer.end());
  try {
    const reply = await fetch(server + path, { method, body, headers, signal });
    const { status, ok } = reply;
    const type = reply.headers.get("Content-Type") ?? "";
    if (status === 502) return { reason: "the proxy says that the node does not answer" };
    if (status === 408) return { reason: "the request has stalled on its way", isBroken: true }; // as after a tunnel
    if (ok ? type.includes("html") : status < 400 || status === 511) return { reason: `HTTP ${status}: a login page answers in its place` };
    const isNode = ok || type.includes("problem+json");
    transfer.beginReply((method !== "HEAD" && Number(reply.headers.get("Content-Length"))) || 0);
    const bytes = await readBytes(reply, (count) => {
      if (isNode) link.movedMs = monotonicMs();
      transfer.receive(count);
    });
    if (isNode) transfer.measure();
    return type === "application/octet-stream" ? { status, isNode, text: "", bytes } : { status, isNode, text: new TextDecoder().decode(bytes) };
  } catch (error) {
    const { message, cause } = /** @type {Error & {cause?: Error}} */ (signal.reason ?? error);
    return { reason: cause?.message || message, isBroken: !signal.aborted && !(error instanceof RangeError) };
  } finally {
    unsubscribe();
    transfer.end();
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
