// The clock, pauses, and the user's bounds on a wait.

import { refused } from "../wire/errors.js";

/** @import { Bounds } from "../types/index.d.ts" */

const MAX_TIMER_MS = 2 ** 31 - 1; // a longer timer fires at once

export const monotonicMs = () => performance.now();

/** @type {WeakMap<AbortSignal, Set<() => void>>} Node warns of more than ten listeners on a signal, so they share one */
const listeners = new WeakMap();

/** Call `listener` once `signal` is aborted. Returns a function that unsubscribes. @param {AbortSignal | undefined} signal @param {() => void} listener */
export function onAbort(signal, listener) {
  if (signal?.aborted) listener();
  if (!signal || signal.aborted) return () => {};
  const all = listeners.get(signal) ?? new Set();
  if (!listeners.has(signal)) signal.addEventListener("abort", () => all.forEach((each) => each()));
  listeners.set(signal, all.add(listener));
  return () => void all.delete(listener);
}

/** @param {number} ms @param {AbortSignal} [signal] ends the pause early */
export const pause = (ms, signal) => wait(ms, signal, false);

/** A pause that does not keep a Node process alive. @param {number} ms @param {AbortSignal} signal */
export const backgroundPause = (ms, signal) => wait(ms, signal, true);

/** @param {number} ms @param {AbortSignal | undefined} signal @param {boolean} isBackground */
async function wait(ms, signal, isBackground) {
  let timer;
  let unsubscribe = () => {};
  await new Promise((resolve) => {
    timer = setTimeout(resolve, Math.ceil(ms));
    if (isBackground) timer?.unref?.(); // a browser's timer is a number
    unsubscribe = onAbort(signal, () => resolve(null));
  });
  clearTimeout(timer);
  unsubscribe();
}

/** Refuse any other option, such as a misspelt timeout. @param {Bounds} bounds */
export function onlyBounds(bounds) {
  const field = Object.keys(bounds).find((name) => name !== "timeoutMs" && name !== "signal");
  if (field) throw refused(`there is no option ${field}`, { field, fix: "there are timeoutMs and signal" });
  return bounds;
}

/**
 * Run `work`, but reject at once at the timeout or the abort. `work` hears of that by its signal, and ends in the background.
 * @template T @param {Bounds} bounds @param {(signal: AbortSignal) => Promise<T>} work @returns {Promise<T>}
 */
export async function bounded({ timeoutMs = Infinity, signal }, work) {
  if (typeof timeoutMs !== "number" || !(timeoutMs > 0)) throw refused(`timeoutMs is ${timeoutMs}`, { field: "timeoutMs", fix: "give milliseconds above 0" });
  signal?.throwIfAborted();
  const bound = new AbortController();
  const expire = () => bound.abort(new DOMException(`no result within the timeout of ${timeoutMs} ms`, "TimeoutError"));
  const timer = timeoutMs > MAX_TIMER_MS ? undefined : setTimeout(expire, timeoutMs);
  const unsubscribe = onAbort(signal, () => bound.abort(signal?.reason));
  try {
    return await new Promise((resolve, reject) => {
      onAbort(bound.signal, () => reject(bound.signal.reason));
      work(bound.signal).then(resolve, reject);
    });
  } finally {
    clearTimeout(timer);
    unsubscribe();
  }
}
