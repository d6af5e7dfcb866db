// Names of the bundled kernels by module digest. The ledger knows only the digests.

import { shortHex } from "./dom.js";

const names = new Map();

// `kernels` is the [{digest, name, title}] list from /board.json.
export function registerKernels(kernels) {
  for (const { digest, name } of kernels ?? []) names.set(digest, name);
}

export function kernelName(digest) {
  return names.get(digest) ?? shortHex(digest);
}
