// Whether a server or this device answers sooner, by the figures of docs/benchmarks.md for models.
//
// Work is measured in the milliseconds that WebAssembly takes for it on the benchmarks' machine. A short run of a kernel
// tells how much slower this device is.

import { formatDuration } from "../dom.js";

const SANDBOX = { factor: 8, fixedMs: 250 }; // a server takes `factor` times the native time, and `fixedMs` more
const INSTALLED = { factor: 1.3, fixedMs: 180 };
const FUEL_PER_NATIVE_MS = { installed: 3e6, sandbox: 50e6 }; // of a model
const PROBE = { side: 256, fuel: 6.8e6, ms: 2.6 }; // sobel on a gray square: its fuel limit, and its time on that machine
const SEALED_BITS_PER_BYTE = 8 * (4 / 3); // it travels as base64
const USUAL_MBITS = 20;
const MAX_TOLD_MBITS = 10; // browsers tell no more than this, and some tell nothing
const PROBING_MS = 150; // long enough for the engine to optimise the kernel

let probeMs = null;

// Return how many times longer this device computes than the benchmarks' machine. `ue` is the client.
export async function measureSlowness(ue) {
  probeMs ??= probe(ue);
  return await probeMs / PROBE.ms;
}

async function probe(ue) {
  const pixels = { width: PROBE.side, height: PROBE.side, data: new Uint8Array(PROBE.side ** 2).map((_, at) => at * at) };
  const times = [];
  while (times.length < 3 || times.reduce((sum, ms) => sum + ms) < PROBING_MS) {
    const beganMs = performance.now();
    await ue.computeHere("sobel", pixels);
    times.push(Math.max(1, performance.now() - beganMs)); // some browsers count whole milliseconds
  }
  return Math.min(...times);
}

// Return {send, why}. `quote` is the client's, with `inputBytes`. `mbits` is the link's speed as the browser tells it.
export function adviseByTime({ runtime, fuelLimit, expectedFuel, inputBytes }, slowness, mbits) {
  if (runtime && !expectedFuel) return { send: true, why: "The first run takes longer: a server has to get the model." };
  const isInstalled = runtime?.startsWith("native/");
  const nativeMs = runtime ? expectedFuel / FUEL_PER_NATIVE_MS[isInstalled ? "installed" : "sandbox"] : (PROBE.ms * fuelLimit) / PROBE.fuel / SANDBOX.factor;
  const { factor, fixedMs } = isInstalled ? INSTALLED : SANDBOX;
  const linkMs = (SEALED_BITS_PER_BYTE * inputBytes) / (1000 * (mbits > 0 && mbits < MAX_TOLD_MBITS ? mbits : USUAL_MBITS));
  const [serverMs, hereMs] = [factor * nativeMs + fixedMs + linkMs, slowness * SANDBOX.factor * nativeMs];
  const [server, here] = [serverMs, hereMs].map((ms) => formatDuration(Number(ms.toPrecision(2))));
  if (serverMs < hereMs) return { send: true, why: `A server: it answers in about ${server}, and this browser would need ${here}.` };
  if (runtime) return { send: true, why: `A server answers in about ${server}. This browser would need ${here}, but it does not have the model.` };
  return { send: false, why: `This device: it needs about ${here}, and a server ${server}.` };
}
