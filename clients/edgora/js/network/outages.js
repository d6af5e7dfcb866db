// Lets a ticket or channel wait while the client is offline.

import { checkLink } from "./probes.js";
import { monotonicMs, pause } from "./waits.js";

/** The message for the user when no node answers. */
export const SILENCE_MESSAGE = "no node answers; it goes on by itself once one does";

const MAX_OFFLINE_MS = 600_000; // a platform that is gone for good looks the same
const POLL_MS = 250;
const MAX_PROBE_PAUSE_MS = 5_000;

export class Waiter {
  givenUpOn = -1; // the number of the outage that has lasted too long
  #reported = -1;

  /** @param {import("../account/session.js").Report} report */
  constructor(report) {
    this.report = report;
  }

  /** Return false if that takes too long. All waiters of a client share the probes. @param {import("./nodes.js").Nodes} nodes */
  async untilOnline(nodes) {
    const { link, signal } = nodes;
    for (const beganMs = monotonicMs(); link.isOffline; ) {
      nodes.throwIfStopped();
      const nowMs = monotonicMs();
      if (nowMs - beganMs >= MAX_OFFLINE_MS) this.givenUpOn = link.outages;
      if (this.givenUpOn === link.outages) return false;
      if (this.#reported !== link.outages) this.report("waiting", SILENCE_MESSAGE);
      this.#reported = link.outages;
      if (nowMs < link.nextProbeMs) {
        await pause(POLL_MS, signal);
        continue;
      }
      link.nextProbeMs = nowMs + MAX_PROBE_PAUSE_MS;
      await checkLink(link, nodes.firstNode, nodes.witnesses, { signal });
      link.nextProbeMs = nowMs + Math.min(POLL_MS + (nowMs - beganMs) / 8, MAX_PROBE_PAUSE_MS);
    }
    return true;
  }
}
