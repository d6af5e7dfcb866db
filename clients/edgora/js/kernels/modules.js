// Reads the memory size that a task's offer needs from a WebAssembly module. The receiving server validates the rest.

import { formatBytes, PAGE_BYTES } from "../wire/amounts.js";
import { concat } from "../wire/bytes.js";
import { EdgoraError, refused } from "../wire/errors.js";

const MAGIC = [0x00, 0x61, 0x73, 0x6d, 1, 0, 0, 0]; // "\0asm", then version 1
const CUSTOM_SECTION = 0;
const MEMORY_SECTION = 5;
const MAX_MODULE_OCTETS = 4 * 1024 * 1024;
const MAX_PAGES = 1024; // of 64 KiB each
const EXTRA_PAGES = 256; // offered by default on top of the module's initial memory

/** @param {string} detail */
const badModule = (detail) => new EdgoraError("bad_module", detail, { field: "module" });

/**
 * Read an unsigned LEB128 number at offset `at`. Return the number and the offset after it.
 * @param {Uint8Array} octets
 * @param {number} at
 * @returns {[number, number]}
 */
function readLeb128(octets, at) {
  let value = 0;
  for (let factor = 1; at < octets.length && factor <= 2 ** 28; factor *= 128) {
    const octet = octets[at++];
    value += (octet & 0x7f) * factor;
    if (octet < 0x80) return [value, at];
  }
  throw badModule("the module ends in the middle of a section");
}

/**
 * Yield each section's kind and the offsets of its header (`at`), its content (`start`) and its end.
 * @param {Uint8Array} wasm
 */
function* sections(wasm) {
  for (let at = MAGIC.length; at < wasm.length; ) {
    const [size, start] = readLeb128(wasm, at + 1);
    if (start + size > wasm.length) throw badModule("the module ends in the middle of a section");
    yield { kind: wasm[at], at, start, end: start + size };
    at = start + size;
  }
}

/**
 * Return a copy of the module to upload, and the pages of memory that it starts with. A module over 4 MiB loses its
 * custom (debug) sections.
 * @param {Uint8Array} wasm
 */
export function readModule(wasm) {
  if (!MAGIC.slice(0, 4).every((octet, index) => wasm[index] === octet)) {
    throw refused("the module is not a WebAssembly binary", { field: "module", fix: "assemble text to .wasm first" });
  }
  let initialPages = 0;
  const keptSections = [wasm.subarray(0, MAGIC.length)];
  for (const { kind, at, start, end } of sections(wasm)) {
    if (kind !== CUSTOM_SECTION) keptSections.push(wasm.subarray(at, end));
    // The section holds the number of memories, then the first one's flags and initial pages.
    if (kind === MEMORY_SECTION && wasm[start]) [initialPages] = readLeb128(wasm, start + 2);
  }
  return { module: wasm.length > MAX_MODULE_OCTETS ? concat(...keptSections) : concat(wasm), initialPages };
}

/**
 * Return the module to upload and the memory pages to offer, for the classic runtime.
 * @param {Uint8Array} wasm
 * @param {number} [memoryPages] the default is the module's initial memory plus 16 MiB, at most 64 MiB in all
 */
export function prepareModule(wasm, memoryPages) {
  const { module, initialPages } = readModule(wasm);
  if (memoryPages !== undefined && memoryPages < initialPages) {
    throw refused(`the module starts with ${formatBytes(PAGE_BYTES * initialPages)} of memory; ${formatBytes(PAGE_BYTES * memoryPages)} are offered`, {
      field: "memory-pages", fix: `give memoryPages: ${initialPages} or more, or leave it out`,
    });
  }
  return { module, memoryPages: memoryPages ?? Math.min(initialPages + EXTRA_PAGES, MAX_PAGES) };
}
