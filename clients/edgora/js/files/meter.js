// Tells how far a transfer is, a few times a second. One that ends before the first report is not mentioned.

import { monotonicMs } from "../network/waits.js";
import { formatBytes } from "../wire/amounts.js";

/** @import { Report } from "../account/session.js" */

const EVERY_MS = 250;

/**
 * @param {Report} report
 * @param {string} stage
 * @param {string} what
 * @param {number} total in bytes, like `done`
 * @param {number} [done]
 * @returns {(bytes: number) => void} adds to what is done
 */
export function meter(report, stage, what, total, done = 0) {
  const beganMs = monotonicMs();
  let toldMs = beganMs;
  return (bytes) => {
    done += bytes;
    if (monotonicMs() - toldMs < EVERY_MS && (done < total || toldMs === beganMs)) return;
    toldMs = monotonicMs();
    report(stage, `${what}: ${formatBytes(done)} of ${formatBytes(total)}`, { done, total });
  };
}
