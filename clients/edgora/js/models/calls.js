// A call of a model as a program of one attempt: natively if enough servers have installed it, or else in the sandbox.

import { liveSellers } from "../account/sellers.js";
import { CACHE_TTL_MS } from "../account/session.js";
import { requireWorkingRules } from "../account/working-rules.js";
import { maxFaulty } from "../keys/certificates.js";
import { pause } from "../network/waits.js";
import { PAGE_BYTES } from "../wire/amounts.js";
import { refused } from "../wire/errors.js";
import { pack } from "../wire/msgpack.js";
import { packTensors } from "./tensors.js";

/** @import { Session } from "../account/session.js" */
/** @import { Program } from "../programs/program.js" */
/** @import { Options } from "../types/index.d.ts" */
/** @import { Model } from "./model.js" */
/** @import { Tensors } from "./tensors.js" */

const INSTALL_POLL_MS = 1_000;
const INSTALL_POLLS = 1_200; // ten times what two slow cores need
const ONNX = "onnx";
const PATH = "model.onnx";
const SPARE_FUEL = 1.25; // in the sandbox, fuel depends a little on the values
const SANDBOX_OUTPUT_BYTES = 2 ** 22; // enough for the vectors of a batch of the shortest texts

/** Throw unless the options suit a model. @param {Options} options */
export function checkOptions({ top = 1, threshold = 0, truncate = false, runtime }) {
  if (typeof truncate !== "boolean") throw refused(`truncate is ${truncate}`, { field: "truncate", fix: "give true or false" });
  if (!(Number.isInteger(top) && top >= 1)) throw refused(`top is ${top}`, { field: "top", fix: "give a whole number from 1" });
  if (!(threshold >= 0 && threshold <= 1)) throw refused(`threshold is ${threshold}`, { field: "threshold", fix: "give a number from 0 to 1" });
  if (![undefined, "native", "sandbox"].includes(runtime)) throw refused(`runtime is ${runtime}`, { field: "runtime", fix: 'give "native" or "sandbox", or leave it out' });
}

/**
 * Have a local platform install the sandbox's runtime, and return whether it counts then.
 * @param {Session} session @param {(stage: string, sentence: string) => void} report
 */
async function installRuntime(session, report) {
  for (let polls = 0, told = ""; polls < INSTALL_POLLS; polls += 1) {
    const { step, failure, fix } = await session.ask("POST", `/v1/dev/runtimes/${ONNX}`).then(JSON.parse).catch(() => ({}));
    if (!step) break;
    if (failure) throw refused(`the runtime ${ONNX} cannot be installed: ${failure}`, { field: "runtime", fix });
    if (step !== told) report("waiting", `the platform installs the runtime ${ONNX}, once, in a minute or two: ${step}`);
    told = step;
    await pause(INSTALL_POLL_MS);
    const { info, servers } = await session.getListing(0);
    const counts = /** @type {any[]} */ (info.runtimes).some(({ name, engine }) => name === ONNX && engine);
    if (counts && liveSellers(servers).some((seller) => seller.has(ONNX))) return true;
  }
  return false;
}

/** @param {Session} session @param {Model} model @param {Tensors} tensors @param {Options} options @param {(stage: string, sentence: string) => void} report @returns {Promise<Program>} */
export async function modelProgram(session, model, tensors, options, report) {
  await requireWorkingRules(session);
  const { info, servers } = await session.getListing(session.isCacheFresh ? CACHE_TTL_MS : 0);
  const sellers = liveSellers(servers);
  const count = (/** @type {string} */ runtime) => sellers.filter((seller) => seller.has(runtime)).length;
  // `info` is one node's word. But a class's name holds the model's digest, and the servers' terms are certified.
  const [native] = /** @type {any[]} */ (options.runtime === "sandbox" ? [] : info.runtimes)
    .filter(({ name, model: tariff }) => tariff && name.startsWith(`native/${model.digest.slice(2)}/`) && count(name) > maxFaulty(session.trust.validators.length))
    .sort((a, b) => count(b.name) - count(a.name));
  if (!native && (options.runtime === "native" || !(count(ONNX) || await installRuntime(session, report)))) {
    throw refused(`too few servers have installed ${model.card.title}${options.runtime === "native" ? "" : `, and none has the runtime ${ONNX}`}`, {
      field: "runtime", fix: `start them with --scenario vision, or have their operators run \`edgora model install ${model.card.task}\``,
    });
  }
  const shapes = Object.keys(tensors).sort().map((name) => tensors[name].shape);
  const sum = (/** @type {{factor: number, axes: number[][], divisor?: number}[]} */ terms) =>
    terms.reduce((total, { factor, axes, divisor = 1 }) =>
      total + Math.ceil(axes.reduce((product, [input, axis]) => product * shapes[input][axis], factor) / divisor), 0);
  const expectedFuel = native ? sum(native.model.fuel) : model.sandboxFuel.get(String(shapes));
  const [fuel, memory, output] = native
    ? [expectedFuel, sum(native.model.memory_bytes), 2 * sum(native.model.output_bytes)]
    : [expectedFuel ? Math.ceil(SPARE_FUEL * expectedFuel) : model.firstOffer.fuel, model.firstOffer.memory_bytes, SANDBOX_OUTPUT_BYTES];
  const stdin = packTensors(tensors);
  const uploads = native ? [] : [model.file];
  return {
    runtime: native?.name ?? ONNX, module: new Uint8Array(), initialPages: 0, uploads, inputBytes: stdin.length + (native ? 0 : model.file.blob.size),
    limits: { fuel, memoryPages: Math.ceil(memory / PAGE_BYTES), outputBytes: output, runMs: undefined },
    expectedFuel, remember: (used) => native || model.sandboxFuel.set(String(shapes), used),
    plaintext: (keys) => pack([[ONNX, PATH], [], stdin, uploads.map(({ blob }) => [PATH, [0, 0, blob.size]]), keys]),
  };
}
