// Names of the bundled kernels by module digest. The ledger knows only the digests.

import { shortHex } from "./dom.js";
import { runtimeName } from "./market/terms.js";

const NO_MODULE = "0xc5d2460186f7233c927e7db2dcc703c0e500b653ca82273b7bfad8045d85a470"; // the hash of no bytes
const names = new Map();

// `kernels` is the [{digest, earlier_digests, name, title}] list from /board.json.
export function registerKernels(kernels) {
  for (const { digest, earlier_digests: earlier = [], name } of kernels ?? []) {
    for (const each of [digest, ...earlier]) names.set(each, name);
  }
}

// Return what tells a task's program from others: its module's digest, or its runtime if that is all that it names.
export const programOf = ({ module_digest: digest, long }) => (digest === NO_MODULE && long?.runtime ? long.runtime : digest);

export function kernelName(program) {
  if (program.startsWith("0x")) return names.get(program) ?? shortHex(program);
  const [kind, name] = program.split("/");
  return kind === "python" ? "Python" : kind === "env" ? `Python in ${runtimeName(name ?? "")}` : runtimeName(program);
}
