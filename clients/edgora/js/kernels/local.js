// Runs a shipped kernel on this device. It is the same WASM as on a server, so the output is byte-identical.

import { concat } from "../wire/bytes.js";
import { refused, unavailable } from "../wire/errors.js";
import { decode } from "../wire/shapes.js";
import { TaskInput } from "../wire/structures.js";

/** @import { Octets } from "../wire/bytes.js" */
/** @import { Order } from "../account/orders.js" */

/** @typedef {{memory: WebAssembly.Memory, alloc: (length: number) => number, run: (at: number, length: number) => bigint}} KernelExports */

/** @param {Order} order @returns {Promise<Octets>} */
export async function runLocally({ label, module, plaintext }) {
  if (!label) throw refused("only shipped kernels run here", { field: "kernel", fix: "send your module to a server" });
  const { args, data } = decode(TaskInput, plaintext);
  const input = concat(args, data);
  const { instance } = await WebAssembly.instantiate(module).catch((error) => {
    throw refused(`WebAssembly does not run here: ${error.message}`, {
      field: "page", fix: "allow 'wasm-unsafe-eval' in the page's Content-Security-Policy",
    });
  });
  const { memory, alloc, run } = /** @type {KernelExports} */ (/** @type {unknown} */ (instance.exports));
  const pointer = alloc(input.length) >>> 0; // as unsigned; 0 if the memory cannot grow
  if (!pointer) throw unavailable("this device has too little memory for it", { field: "FILE", fix: "send it to a server" });
  new Uint8Array(memory.buffer).set(input, pointer);
  // `run` returns the output's address in the upper 32 bits, and its length in the lower.
  const result = BigInt.asUintN(64, run(pointer, input.length));
  const outputStart = Number(result >> 32n);
  const outputLength = Number(result & 0xffffffffn);
  return new Uint8Array(memory.buffer).slice(outputStart, outputStart + outputLength);
}
