// The page's handle on the client, which runs in worker.js. It forwards calls to the worker and keeps the slips
// (submission records) that the worker sends. One proxy exists for the lifetime of the page.

import { connectRpc } from "./rpc.js";

let client = null;

export const getClient = (platform) => (client ??= new ClientProxy(platform));

class ClientProxy {
  slips = new Map();
  #listeners = new Set();

  constructor(platform) {
    const worker = new Worker(new URL("./worker.js", import.meta.url), { type: "module" });
    this.call = connectRpc(worker, {
      slip: (slip) => {
        this.slips.set(slip.id, slip);
        for (const listener of this.#listeners) listener(slip);
      },
      wallet: (request) => {
        if (!window.ethereum) throw new Error("this browser has no wallet");
        return window.ethereum.request(request);
      },
    });
    // Resolves to {address, development, checks} once a node has answered.
    this.ready = this.call("start", platform.nodes);
    this.loadSlips();
  }

  // Ask the worker for the slips of all this key's submissions, including those made in other tabs.
  async loadSlips() {
    await this.ready;
    await this.call("loadSlips");
  }

  // Call `listener` with every existing slip, then with each new or changed one. Return a function that unsubscribes.
  listen(listener) {
    for (const slip of [...this.slips.values()].sort((a, b) => a.beganMs - b.beganMs)) listener(slip);
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }
}
