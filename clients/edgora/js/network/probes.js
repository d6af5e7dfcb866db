// Probes, which tell a failed server from a failed link.

import { Transfer } from "./link.js";
import { isFromNode, send } from "./transport.js";
import { monotonicMs, onAbort, pause } from "./waits.js";

/** @import { Link } from "./link.js" */

export const SILENCE_MS = 4_000; // so long without any answer, the client is offline
const OTHERS_AFTER_MS = 100;
const MAX_GRACE_MS = 5_000;
const KEEP_MS = 40_000; // a connection may outlast a tunnel, so a large transfer is kept for a while

/**
 * Probe `server`, and the `witnesses` if it is late. If nobody answers, the client is offline.
 * @param {Link} link @param {string} server @param {string[]} witnesses
 * @param {{upload?: Transfer, signal?: AbortSignal}} [options] `upload` is told how far it is
 * @returns {Promise<boolean>} whether `server` has answered
 */
export async function checkLink(link, server, witnesses, { upload, signal } = {}) {
  const beganMs = monotonicMs();
  const over = new AbortController();
  const unsubscribe = onAbort(signal, () => over.abort());
  const timeoutMs = SILENCE_MS * (link.isOffline ? 2 : 1) + link.delayMs(server);
  const probe = async (/** @type {string} */ base, query = "") => {
    const transfer = new Transfer(link, base, { method: "GET", path: `/v1/link${query}`, timeoutMs });
    pause(timeoutMs, over.signal).then(() => transfer.end());
    const reply = await send(transfer);
    return isFromNode(reply) ? reply : Promise.reject(reply);
  };
  const own = probe(server, upload ? `?upload=${encodeURIComponent(upload.request.path.split("?")[0])}` : "");
  const ownWithin = (/** @type {number} */ ms) => Promise.race([own.catch(() => {}), pause(ms, over.signal)]);
  let reply = await ownWithin(OTHERS_AFTER_MS + link.delayMs(server));
  if (!reply && !over.signal.aborted) {
    const others = witnesses.filter((base) => base !== server).map((base) => probe(base));
    if (await Promise.any([own, ...others]).catch(() => null)) reply = await ownWithin(graceMs(beganMs));
    else if (!over.signal.aborted && link.movedMs <= beganMs) link.goOffline(beganMs);
  }
  over.abort();
  unsubscribe();
  const received = reply && /"received":\s*(\d+)/.exec(reply.text);
  if (reply && upload?.isUploading) upload.confirmSent(received ? Number(received[1]) : null);
  return Boolean(reply);
}

/** Send one GET, without failover or retry. @param {Link} link @param {string} server @param {string} path @param {number} timeoutMs */
export function askOnce(link, server, path, timeoutMs) {
  const transfer = new Transfer(link, server, { method: "GET", path, timeoutMs });
  pause(timeoutMs, transfer.ending.signal).then(() => transfer.end());
  return send(transfer);
}

/** What has delayed a probe may delay other requests too. @param {number} probedMs */
const graceMs = (probedMs) => Math.min(4 * (monotonicMs() - probedMs), MAX_GRACE_MS);

/** End a transfer once it has stood still for too long. @param {Transfer} transfer @param {string[]} witnesses */
export async function endIfStalled(transfer, witnesses) {
  const { link, server, ending: { signal } } = transfer;
  for (let { outages } = link; !signal.aborted; ) {
    if (transfer.leftMs > 0) {
      await pause(transfer.leftMs, signal);
      continue;
    }
    if (!witnesses.length) break;
    const probedMs = monotonicMs();
    await checkLink(link, server, witnesses, { upload: transfer.isUploading ? transfer : undefined, signal });
    const isLarge = transfer.isUploading || transfer.isLargeReply;
    if (link.isOffline) {
      if (!isLarge || transfer.leftMs < -KEEP_MS) break;
      await pause(1_000, signal);
    } else if (isLarge && link.outages !== outages) {
      [outages, transfer.movedMs] = [link.outages, monotonicMs()];
    } else if (transfer.leftMs <= 0) {
      await pause(graceMs(probedMs), signal);
      // An upload's progress shows only in a probe.
      if (transfer.isUploading && !signal.aborted) await checkLink(link, server, witnesses, { upload: transfer, signal });
      if (transfer.leftMs <= 0 && !link.isOffline) break;
    }
  }
  transfer.end(new DOMException(`no answer within ${Math.round(monotonicMs() - transfer.beganMs)} ms`, "TimeoutError"));
}
