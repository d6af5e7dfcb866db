// How a kernel that ships with this client is called, and what a call costs at most (Python: edgora.kernels).

import { PAGE_BYTES } from "../wire/amounts.js";
import { concat, fromBase64 } from "../wire/bytes.js";
import { EdgoraError, refused } from "../wire/errors.js";
import { SHIPPED } from "./shipped.js";

/** @import { Octets } from "../wire/bytes.js" */

/**
 * @typedef {{base: number, per_octet: number, terms: {factor: number, of: string[]}[]}} Bound a limit of base +
 *   per_octet * input bytes + the sum of the terms; a term is its factor times the arguments named in `of`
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
 * @property {string[]} [earlier_digests]
 * @property {"picture" | "octets" | "json" | "optional" | "nothing"} [file] the kind of input
 * @property {{name: string, type: string, flag?: boolean}[]} [fields] the output's layout, if that is fixed
 * @property {[string, number][]} [example] the arguments of simulated tasks
 * @property {Bound} fuel
 * @property {Bound} output in bytes
 * @property {Bound} memory in bytes
 */

export const TYPE_OCTETS = /** @type {Record<string, number>} */ ({ u8: 1, u32: 4, u64: 8, bytes20: 20, bytes32: 32 });

/** Look up a shipped kernel by name. Throws if there is none. @param {string} name */
export function getManifest(name) {
  if (Object.hasOwn(SHIPPED, name)) return SHIPPED[name];
  throw new EdgoraError("not_found", `no kernel '${name}'; there are ${Object.keys(SHIPPED).join(", ")}`, { field: "kernel" });
}

/** Whether this is the name of a shipped kernel that takes a picture. @param {string} name */
export const takesPicture = (name) => Object.hasOwn(SHIPPED, name) && SHIPPED[name].file === "picture";

/** @param {Argument} argument @param {bigint | Uint8Array} value */
function packArgument({ name, type, least = 0, most }, value) {
  const width = TYPE_OCTETS[type];
  if (value instanceof Uint8Array) {
    if (value.length !== width) throw refused(`${name} must be ${width} bytes`, { field: name });
    return value;
  }
  const max = most === undefined ? (1n << BigInt(8 * width)) - 1n : BigInt(most);
  if (value < BigInt(least) || value > max) throw refused(`${name} is ${value}; ${least} to ${max} are allowed`, { field: name });
  const octets = new Uint8Array(width);
  for (let index = 0, remaining = value; index < width; index += 1, remaining >>= 8n) octets[index] = Number(remaining & 0xffn);
  return octets;
}

/**
 * Fill in the defaults. Throws on an unknown or missing argument.
 * @param {Manifest} manifest
 * @param {Values} args
 * @returns {Values}
 */
function withDefaults(manifest, args) {
  const names = manifest.arguments.map(({ name }) => name).sort();
  const unknownName = Object.keys(args).find((name) => !names.includes(name));
  if (unknownName) throw refused(`${manifest.name} has no argument ${unknownName}; it has ${names.join(", ")}`, { field: unknownName });
  return Object.fromEntries(manifest.arguments.map((argument) => {
    const value = args[argument.name] ?? (argument.default === undefined ? undefined : BigInt(argument.default));
    if (value === undefined) throw refused(`${manifest.name} needs ${argument.name}: ${argument.meaning}`, { field: argument.name });
    return [argument.name, value];
  }));
}

/**
 * Pack the arguments in the kernel's binary layout: in the manifest's order, with integers little-endian.
 * @param {Manifest} manifest
 * @param {Values} args
 * @returns {Octets}
 */
export function packArguments(manifest, args) {
  const values = withDefaults(manifest, args);
  return concat(...manifest.arguments.map((argument) => packArgument(argument, values[argument.name])));
}

/** @param {Bound} bound @param {number} inputOctets @param {Values} values */
function evaluateBound({ base, per_octet, terms }, inputOctets, values) {
  const termValues = terms.map(({ factor, of }) => of.reduce((product, name) => product * /** @type {bigint} */ (values[name]), BigInt(factor)));
  return Number(termValues.reduce((sum, term) => sum + term, BigInt(base) + BigInt(per_octet) * BigInt(inputOctets)));
}

/**
 * Return fuel, output and memory limits that are large enough for this call.
 * @param {Manifest} manifest
 * @param {Values} args
 * @param {number} dataOctets
 */
export function callLimits(manifest, args, dataOctets) {
  const values = withDefaults(manifest, args);
  const inputOctets = dataOctets + manifest.arguments.reduce((sum, { type }) => sum + TYPE_OCTETS[type], 0);
  return {
    fuelLimit: evaluateBound(manifest.fuel, inputOctets, values),
    outputOctets: evaluateBound(manifest.output, inputOctets, values),
    memoryPages: Math.ceil(evaluateBound(manifest.memory, inputOctets, values) / PAGE_BYTES),
  };
}

/** Return the WASM binary of a shipped kernel. @param {string} name */
export const kernelWasm = (name) => fromBase64(getManifest(name).wasm);
