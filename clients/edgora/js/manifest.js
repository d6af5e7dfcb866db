// How a shipped kernel is called, and what a call costs at most (edgora.wire.kernels).

import { concat, fromBase64 } from "./bytes.js";
import { EdgoraError, refused } from "./errors.js";
import { SHIPPED } from "./shipped.js";

/** @import { Octets } from "./bytes.js" */

/**
 * @typedef {{base: number, per_octet: number, terms: {factor: number, of: string[]}[]}} Bound a limit of base +
 *   per_octet * input bytes + the sum of the terms
 */
/** @typedef {{name: string, type: string, meaning: string, least?: number, most?: number, default?: number}} Argument */
/** @typedef {Record<string, bigint | Uint8Array>} Values arguments by name */

/**
 * @typedef {object} Manifest
 * @property {string} name
 * @property {string} title
 * @property {string} summary
 * @property {string} digest
 * @property {Argument[]} arguments
 * @property {string} data what follows the arguments
 * @property {string} result
 * @property {boolean} [splittable]
 * @property {Bound} fuel
 * @property {Bound} output in bytes
 * @property {Bound} memory in bytes
 */

const WIDTHS = /** @type {Record<string, number>} */ ({ u32: 4, u64: 8, bytes20: 20, bytes32: 32 });
const PAGE = 65_536;

/** Look up a shipped kernel by name. Throws if there is none. @param {string} name */
export function shipped(name) {
  if (Object.hasOwn(SHIPPED, name)) return SHIPPED[name];
  throw new EdgoraError("not_found", `no kernel '${name}'; there are ${Object.keys(SHIPPED).join(", ")}`, { field: "kernel" });
}

/** @param {Argument} argument @param {bigint | Uint8Array} value */
function octetsOf({ name, type, least = 0, most }, value) {
  const width = WIDTHS[type];
  if (value instanceof Uint8Array) {
    if (value.length !== width) throw refused(`${name} must be ${width} octets`, { field: name });
    return value;
  }
  const end = most === undefined ? (1n << BigInt(8 * width)) - 1n : BigInt(most);
  if (value < BigInt(least) || value > end) throw refused(`${name} is ${value}; ${least} to ${end} are allowed`, { field: name });
  const octets = new Uint8Array(width);
  for (let at = 0, left = value; at < width; at += 1, left >>= 8n) octets[at] = Number(left & 0xffn);
  return octets;
}

/**
 * Fill in the defaults. Throws on an unknown or missing argument.
 * @param {Manifest} manifest
 * @param {Values} given
 * @returns {Values}
 */
function complete(manifest, given) {
  const known = manifest.arguments.map(({ name }) => name).sort();
  const strange = Object.keys(given).find((name) => !known.includes(name));
  if (strange) throw refused(`${manifest.name} has no argument ${strange}; it has ${known.join(", ")}`, { field: strange });
  return Object.fromEntries(manifest.arguments.map((argument) => {
    const value = given[argument.name] ?? (argument.default === undefined ? undefined : BigInt(argument.default));
    if (value === undefined) throw refused(`${manifest.name} needs ${argument.name}: ${argument.meaning}`, { field: argument.name });
    return [argument.name, value];
  }));
}

/**
 * Pack the arguments in the kernel's binary layout.
 * @param {Manifest} manifest
 * @param {Values} given
 * @returns {Octets}
 */
export function packed(manifest, given) {
  const values = complete(manifest, given);
  return concat(...manifest.arguments.map((argument) => octetsOf(argument, values[argument.name])));
}

/** @param {Bound} bound @param {number} octets @param {Values} values */
function at({ base, per_octet, terms }, octets, values) {
  const sums = terms.map(({ factor, of }) => of.reduce((product, name) => product * /** @type {bigint} */ (values[name]), BigInt(factor)));
  return Number(sums.reduce((sum, term) => sum + term, BigInt(base) + BigInt(per_octet) * BigInt(octets)));
}

/**
 * Return fuel, output and memory limits that are large enough for this call.
 * @param {Manifest} manifest
 * @param {Values} given
 * @param {number} dataOctets
 */
export function limitsOf(manifest, given, dataOctets) {
  const values = complete(manifest, given);
  const octets = dataOctets + manifest.arguments.reduce((sum, { type }) => sum + WIDTHS[type], 0);
  return {
    fuelLimit: at(manifest.fuel, octets, values),
    outputOctets: at(manifest.output, octets, values),
    memoryPages: Math.ceil(at(manifest.memory, octets, values) / PAGE),
  };
}

/** Return the WASM binary of a shipped kernel. @param {string} name */
export const binaryOf = (name) => fromBase64(shipped(name).wasm);
