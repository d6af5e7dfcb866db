// Request helpers: query every node for its own local data, retry a request, and poll periodically.

import { HIDDEN_SLOWDOWN, isRequestFailure, sleep, Unreachable } from "./platform.js";

const RETRY_MS = 1_000;

// Fetch `path` from every node. Return [{index, value}] in node order, where `value` is the parsed JSON. Nodes that
// are down, time out or return an error are left out; `platform.statuses` shows which nodes are down.
export async function getFromAllNodes(platform, path, signal) {
  const requests = platform.nodes.filter(({ index }) => platform.statuses.get(index).ok !== false)
    .map(async (node) => ({ index: node.index, value: await platform.getFrom(node, path, signal) }));
  return (await Promise.allSettled(requests)).flatMap(({ value }) => value ?? []);
}

// Fetch JSON, and retry every second while no node answers. Meant for requests that the user starts with a button.
export async function getWithRetry(platform, path) {
  for (;;) {
    try {
      return await platform.get(path);
    } catch (error) {
      if (!(error instanceof Unreachable)) throw error;
      await sleep(RETRY_MS);
    }
  }
}

// A view's polling loop. It calls `work(signal)` at once, and again `intervalMs` after each call ends, so calls never
// overlap. A failed request is ignored: the banner reports unreachable nodes, and the next call tries again. `stop()`
// ends the loop.
export class Poller {
  #stop = new AbortController();
  #wake = null;

  constructor(intervalMs, work) {
    this.#run(intervalMs, work);
  }

  async #run(intervalMs, work) {
    const { signal } = this.#stop;
    while (!signal.aborted) {
      try {
        await work(signal);
      } catch (error) {
        if (signal.aborted) return;
        if (!isRequestFailure(error)) console.error(error);
      }
      await new Promise((wake) => {
        this.#wake = wake;
        setTimeout(wake, document.hidden ? intervalMs * HIDDEN_SLOWDOWN : intervalMs);
      });
    }
  }

  stop() {
    this.#stop.abort();
    this.#wake?.();
  }
}
