// Compares the nodes with each other, and shuns one that is slow, behind, wrong about the time, or withholds results.
//
// All are asked the same at the same moment, so a slow link, a busy platform or the client's own clock counts against none.
// It takes f + 1 others to outdo a node, so no liar can draw a client away from the node that its user chose.

import { askOnce } from "./probes.js";
import { isFromNode } from "./transport.js";
import { backgroundPause, monotonicMs } from "./waits.js";

/** @import { Nodes } from "./nodes.js" */
/** @typedef {{url: string, sentMs: number, endedMs: number, height: number, timeMs: number}} Look the last two are NaN without an answer */
/** @typedef {(look: Look, other: Look) => boolean} IsWorse */

export const SLOW_MS = 1_000; // a request that takes longer is a reason to compare the nodes
export const MAX_SKEW_MS = 2_000; // clocks that differ by less agree
const TIMEOUT_MS = 3_000;
const SLOWDOWN = 4;
const SECOND_LOOK_MS = 1_500; // a node must be slow again after this pause, or still lack what the others had before it
const MISSED_MS = 30_000; // how long after a delivery every healthy node can still repeat it
const INTERVAL_MS = 15_000;
const CLOCK_INTERVAL_MS = 120_000;

/** @type {IsWorse} */
const isFarSlower = (look, other) => other.height >= 0 && look.endedMs - look.sentMs > SLOW_MS + SLOWDOWN * (other.endedMs - other.sentMs);
/** @type {IsWorse} */
const isBehind = (look, other) => look.height < other.height;
/** @type {IsWorse} each node may have read its clock at any moment of its request */
const isAheadInTime = (look, other) => look.timeMs - look.endedMs - (other.timeMs - other.sentMs) > MAX_SKEW_MS;

/** @param {Nodes} nodes */
const canCompare = (nodes) => nodes.witnesses.length > 1 && !nodes.link.isOffline;

/** Look for slow and lagging nodes, if a request was slow. Nobody need wait for that. @param {Nodes} nodes */
export async function checkupIfDue(nodes) {
  for (const [url, { path, missedMs }] of nodes.missed) {
    nodes.missed.delete(url);
    if (monotonicMs() - missedMs < MISSED_MS) return askAgain(nodes, url, path);
  }
  if (!nodes.wasSlow || monotonicMs() < nodes.nextCheckupMs || !canCompare(nodes)) return;
  [nodes.wasSlow, nodes.nextCheckupMs] = [false, monotonicMs() + INTERVAL_MS];
  const { outages, closing: { signal } } = nodes.link;
  const first = await lookAtAll(nodes);
  const slow = outdone(nodes, first, first, isFarSlower);
  if (!slow.length && !outdone(nodes, first, first, isBehind).length) return;
  await backgroundPause(SECOND_LOOK_MS, signal);
  if (signal.aborted) return;
  const second = await lookAtAll(nodes);
  if (signal.aborted || nodes.link.wasDownSince(outages)) return;
  for (const url of outdone(nodes, second, second, isFarSlower)) if (slow.includes(url)) nodes.shunNode(url, "is far slower than the others");
  for (const url of outdone(nodes, second, first, isBehind)) nodes.shunNode(url, "is behind the others");
}

/**
 * Shun a node that still has no result, although another has delivered one that a quorum certified.
 * @param {Nodes} nodes @param {string} url @param {string} path
 */
async function askAgain(nodes, url, path) {
  const { link } = nodes;
  const { outages } = link;
  const reply = await askOnce(link, url, `${path}?attested=true&timeout_ms=${SECOND_LOOK_MS}`, SECOND_LOOK_MS + TIMEOUT_MS + link.delayMs(url));
  try {
    if (isFromNode(reply) && (reply.status === 429 || JSON.parse(reply.text).result)) return;
  } catch {
    // a malformed answer has no result
  }
  if (link.closing.signal.aborted || link.wasDownSince(outages)) return;
  nodes.shunNode(url, "lacks a result that another node has");
}

/** Shun the nodes whose clocks are wrong, and return whether there is one that was not shunned before. @param {Nodes} nodes */
export async function checkClocks(nodes, { isUrgent = false } = {}) {
  if (!canCompare(nodes) || (monotonicMs() < nodes.nextClockCheckMs && !isUrgent)) return false;
  nodes.nextClockCheckMs = monotonicMs() + CLOCK_INTERVAL_MS;
  const known = new Set(nodes.shunned);
  const looks = await lookAtAll(nodes);
  const wrong = [...outdone(nodes, looks, looks, isAheadInTime), ...outdone(nodes, looks, looks, (look, other) => isAheadInTime(other, look))];
  for (const url of wrong) nodes.shunNode(url, "has a wrong clock");
  return wrong.some((url) => !known.has(url));
}

/**
 * Return the nodes that are worse than f + 1 others, or than all if the user allows no more.
 * @param {Nodes} nodes @param {Look[]} looks @param {Look[]} others @param {IsWorse} isWorse
 */
function outdone(nodes, looks, others, isWorse) {
  const needed = Math.max(1, Math.min(nodes.weakQuorumSize, others.length - 1));
  const urlsOf = (/** @type {Look[]} */ some) => some.map(({ url }) => url);
  return urlsOf(looks.filter((look) => nodes.countDistinct(new Set(urlsOf(others.filter((other) => isWorse(look, other))))) >= needed));
}

/** @param {Nodes} nodes @returns {Promise<Look[]>} */
function lookAtAll({ link, witnesses }) {
  return Promise.all(witnesses.map(async (url) => {
    const sentMs = monotonicMs();
    const reply = await askOnce(link, url, "/v1/info", TIMEOUT_MS + link.delayMs(url));
    const look = { url, sentMs, endedMs: monotonicMs(), height: NaN, timeMs: NaN };
    try {
      const info = isFromNode(reply) && reply.status < 300 ? JSON.parse(reply.text) : {};
      return { ...look, height: Number(info.height), timeMs: Number(info.time_ms) };
    } catch {
      return look; // a malformed answer is none
    }
  }));
}
