// The page's handle on the client, which runs in worker.js. It forwards calls to the worker and keeps the
// worker's submissions, the records of what the user has sent. One proxy exists for the lifetime of the page.

import { capitalize } from "../dom.js";
import { sleep } from "../platform.js";
import { askWallet } from "./browser-wallet.js";
import { connectRpc } from "./rpc.js";

const DOWNLOAD_POLL_MS = 500;

let client = null;

export const getClient = (platform) => (client ??= new ClientProxy(platform));

class ClientProxy {
  submissions = new Map();
  textListeners = new Map(); // by turn of a conversation
  #listeners = new Set();

  constructor(platform) {
    const worker = new Worker(new URL("./worker.js", import.meta.url), { type: "module" });
    this.call = connectRpc(worker, {
      submission: (submission) => {
        this.submissions.set(submission.id, submission);
        for (const listener of this.#listeners) listener(submission);
      },
      text: (turn, text) => { this.textListeners.get(turn)?.(text); },
      wallet: (request) => askWallet(platform, request),
    });
    // Resolves to {address, development, checks} once a node has answered. `development` means that a faucet funds the
    // key, and `checks` describes each check of a result.
    this.ready = this.call("start", platform.nodes);
    this.loadSubmissions();
  }

  // Return the card of a task's model. The board downloads it at first use; `onProgress` gets sentences about that.
  async openModel(task, onProgress) {
    await this.ready;
    const known = await this.call("card", task).catch(() => null);
    if (known) return known;
    const response = await fetch(`models/${task}`, { method: "POST", headers: { "X-Edgora-Board": "1" } });
    if (!response.ok) throw Object.assign(new Error(), await response.json().then(({ detail, fix }) => ({ message: detail, fix })));
    for (;;) {
      try {
        return await this.call("card", task);
      } catch (error) {
        if (!error.passing) throw error;
        onProgress(capitalize(error.message));
        await sleep(DOWNLOAD_POLL_MS);
      }
    }
  }

  // Ask the worker for all this key's submissions, including those made in other tabs.
  async loadSubmissions() {
    await this.ready;
    await this.call("loadSubmissions");
  }

  // Call `listener` with every existing submission, then with each new or changed one.
  // Return a function that unsubscribes.
  subscribe(listener) {
    for (const submission of [...this.submissions.values()].sort((a, b) => a.beganMs - b.beganMs)) listener(submission);
    this.#listeners.add(listener);
    return () => this.#listeners.delete(listener);
  }
}
