// A reader for a node's server-sent events. It delivers every ledger event in order and can resume after a given id.
//
// EventSource is not used, for two reasons: it is tied to one URL, while this page fails over to other nodes, and it
// cannot listen for all event names. Event ids come from the ledger and are the same on all nodes, so `?after=` resumes
// at any node without gaps or duplicates. `?after=` is the query form of Last-Event-ID and needs no CORS preflight.

import { MAX_REPLY_BYTES } from "../edgora/network/replies.js";
import { parseLosslessJson } from "./lossless-json.js";

// The node sends a keep-alive comment every 15 s, so this much silence means a dead connection.
const IDLE_TIMEOUT_MS = 40_000;

// Read the stream until it ends. Call `onOpen` once it is connected, and `onEvent` with each parsed event. Throw on a
// network failure or an HTTP error status.
export async function readEventStream(url, { after, signal, onOpen, onEvent }) {
  signal.throwIfAborted();
  const controller = new AbortController();
  const abort = () => controller.abort(signal.reason);
  signal.addEventListener("abort", abort, { once: true });
  let idleTimer = 0;
  const resetIdleTimer = () => {
    clearTimeout(idleTimer);
    idleTimer = setTimeout(() => controller.abort(new Error("the stream fell silent")), IDLE_TIMEOUT_MS);
  };
  try {
    resetIdleTimer();
    const response = await fetch(after === null ? url : `${url}?after=${after}`, {
      signal: controller.signal, cache: "no-store", headers: { accept: "text/event-stream" },
    });
    if (!response.ok) throw new Error(`the event stream answered ${response.status}`);
    onOpen?.();
    const reader = response.body.pipeThrough(new TextDecoderStream()).getReader();
    let pending = "";
    for (;;) {
      const { done, value } = await reader.read();
      if (done) return;
      resetIdleTimer();
      pending += value;
      const frames = pending.split("\n\n");
      pending = frames.pop();
      if (pending.length > MAX_REPLY_BYTES / 8) throw new Error("an event is too long");
      for (const frame of frames) {
        const data = frame.split("\n").filter((line) => line.startsWith("data:")).map((line) => line.slice(5).trimStart());
        if (data.length) onEvent(parseLosslessJson(data.join("\n")));
      }
    }
  } finally {
    clearTimeout(idleTimer);
    signal.removeEventListener("abort", abort);
    controller.abort(); // close the connection, also if onEvent threw
  }
}

// The events of the last five minutes, in ledger order. Old events are dropped as new ones arrive.
export class EventHistory extends Array {
  static get [Symbol.species]() { return Array; } // filter and map return plain arrays

  static SPAN_MS = 5 * 60_000;
  static MAX_EVENTS = 60_000;

  add(event) {
    this.push(event);
    const horizon = event.time_ms - EventHistory.SPAN_MS;
    if (this.length <= EventHistory.MAX_EVENTS && this[0].time_ms >= horizon - 5_000) return; // drop in batches, not one by one
    let stale = Math.max(0, this.length - EventHistory.MAX_EVENTS);
    while (stale < this.length && this[stale].time_ms < horizon) stale += 1;
    this.splice(0, stale);
  }
}
