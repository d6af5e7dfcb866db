// Converts files and options to the arguments and data of the shipped kernels, and their outputs to values
// (edgora.client.kernels).

import { concat, hex0x, unhex, utf8 } from "../wire/bytes.js";
import { badEncoding, EdgoraError, refused } from "../wire/errors.js";
import { keccak } from "../wire/hashing.js";
import { packArguments, getManifest, TYPE_OCTETS } from "./manifest.js";
import { shake256 } from "../vendor/noble-hashes/sha3.js";

/** @import { Octets } from "../wire/bytes.js" */
/** @import { Values } from "./manifest.js" */

/** @typedef {Record<string, bigint>} Options what the user gave by name */
/** @typedef {{values: Values, data: Octets}} Call a kernel's arguments, and the data that follows them */

const MAX_MATRIX_SIDE = 2048;

/** Convert every option to a bigint. @param {Record<string, unknown>} options @returns {Options} */
export const toBigInts = (options) =>
  Object.fromEntries(Object.entries(options).map(([name, value]) => {
    try {
      if (value === "" || typeof value === "boolean") throw new SyntaxError();
      return [name, BigInt(/** @type {any} */ (value))];
    } catch {
      throw refused(`${name} is '${value}'; a whole number is needed`, { field: name, fix: "write only its digits" });
    }
  }));

/** @param {Octets} file @returns {any} */
function parseJson(file) {
  try {
    return JSON.parse(new TextDecoder().decode(file));
  } catch (error) {
    throw refused(`the file is not the JSON that is needed: ${/** @type {Error} */ (error).message}`, { field: "FILE" });
  }
}

/** Throw if any option is given. @param {Options} options @param {string} message */
function refuseOptions(options, message) {
  const [name] = Object.keys(options).sort();
  if (name) throw refused(message, { field: name });
}

/** @param {number[]} values */
const packDoubles = (values) => new Uint8Array(Float64Array.from(values).buffer);

/** @param {unknown} matrix @param {string} name @returns {number[][]} */
function checkedMatrix(matrix, name) {
  const rows = /** @type {number[][]} */ (matrix);
  const columns = Array.isArray(rows) && Array.isArray(rows[0]) ? rows[0].length : 0;
  const sizeAllowed = columns > 0 && columns <= MAX_MATRIX_SIDE && rows.length <= MAX_MATRIX_SIDE;
  if (!sizeAllowed || rows.some((row) => !Array.isArray(row) || row.length !== columns)) {
    throw refused(`${name} must be a list of equally long rows, 1 to ${MAX_MATRIX_SIDE} each way`, { field: name });
  }
  if (!rows.flat().every(Number.isFinite)) throw refused(`${name} holds a number that is not finite`, { field: name });
  return rows;
}

/**
 * Multiply a (m x k) by b (k x n). Without a file, both are generated from `seed`, with entries in [-1, 1).
 * @param {Octets} file @param {Options} options @returns {Call}
 */
function matmulCall(file, options) {
  if (!file.length) {
    const { seed = 0n, ...given } = options;
    const values = { m: 64n, k: 64n, n: 64n, ...given };
    packArguments(getManifest("matmul"), values); // throws on invalid sizes before the matrices are generated
    const randomOctets = shake256(utf8(`matmul ${seed}`), { dkLen: Number(4n * values.k * (values.m + values.n)) });
    return { values, data: packDoubles(Array.from(new Int32Array(Uint8Array.from(randomOctets).buffer), (x) => x / 2 ** 31)) };
  }
  refuseOptions(options, "the sizes follow from the file");
  const given = parseJson(file);
  const [a, b] = [checkedMatrix(given?.a, "a"), checkedMatrix(given?.b, "b")];
  if (b.length !== a[0].length) throw refused(`a has ${a[0].length} columns, b has ${b.length} rows; they must be as many`, { field: "b" });
  return { values: { m: BigInt(a.length), k: BigInt(b.length), n: BigInt(b[0].length) }, data: packDoubles([...a, ...b].flat()) };
}

/** @param {Octets} file @param {Options} options @returns {Call} */
function hashpuzzleCall(file, options) {
  // Allow eight times the expected tries. One puzzle in 3,000 (e^-8) then stays unsolved. The cap is 2^40 tries.
  const bits = options.bits ?? 12n; // the manifest's default; a puzzle takes 2^bits tries on average
  const tries = bits < 0n || bits > 37n ? 1n << 40n : 8n << bits;
  return { values: { max_tries: tries, ...options }, data: file };
}

/** @param {string} name @param {unknown} text @param {number} octets */
function parseHex(name, text, octets) {
  try {
    const value = unhex(String(text));
    if (value.length === octets) return value;
  } catch {
    // reported below
  }
  throw refused(`${name} must be ${octets} bytes in hex`, { field: name });
}

/** Parse an address. Mixed case must match the EIP-55 checksum. @param {string} name @param {unknown} text */
function parseAddress(name, text) {
  const [address, digits] = [parseHex(name, text, 20), String(text).slice(-40)];
  const lower = digits.toLowerCase();
  const hash = hex0x(keccak(utf8(lower))).slice(2);
  const checksummed = [...lower].map((digit, at) => (hash[at] >= "8" ? digit.toUpperCase() : digit)).join("");
  if ([lower, lower.toUpperCase(), checksummed].includes(digits)) return address;
  throw refused(`${text} has a wrong checksum (EIP-55)`, { field: name, fix: "copy the address again" });
}

/** @param {Octets} file @param {Options} options @returns {Call} */
function nftcheckCall(file, options) {
  refuseOptions(options, "nftcheck takes no options: the whole proof is in the file");
  const proof = parseJson(file) ?? {};
  if (!Array.isArray(proof.path) || typeof proof.metadata !== "string") {
    throw refused("the file is not the JSON that is needed: path and metadata are missing", { field: "FILE" });
  }
  const path = proof.path.map((/** @type {unknown} */ text, /** @type {number} */ index) => parseHex(`path[${index}]`, text, 32));
  const values = {
    root: parseHex("root", proof.root, 32), token: parseHex("token", proof.token, 32), owner: parseAddress("owner", proof.owner),
    ...toBigInts({ index: proof.index, count: proof.count }), levels: BigInt(path.length),
  };
  return { values, data: concat(...path, utf8(proof.metadata)) };
}

/** The kernels whose folder has its own `read_input`. Any other follows its manifest. */
const CALL_BUILDERS = new Map(Object.entries({ matmul: matmulCall, hashpuzzle: hashpuzzleCall, nftcheck: nftcheckCall }));

/**
 * Build the arguments and data for a kernel that takes no picture.
 * @param {string} kernel
 * @param {Octets} file
 * @param {Options} options
 */
export const buildCall = (kernel, file, options) =>
  CALL_BUILDERS.get(kernel)?.(file, options) ?? { values: options, data: getManifest(kernel).file === "nothing" ? new Uint8Array() : file };

/**
 * Decode an output that is no picture into the same fields that the command line prints.
 * Each kernel's manifest gives the layout, under `fields`. Without those, only the raw output has the result.
 * @param {string} kernel
 * @param {Octets} output
 * @returns {Record<string, unknown>}
 */
export function decodeValue(kernel, output) {
  const view = new DataView(output.buffer, output.byteOffset, output.length);
  try {
    if (kernel === "matmul") {
      const [m, n] = [view.getUint32(0, true), view.getUint32(4, true)];
      if (output.length !== 8 + 8 * m * n) throw new RangeError();
      const row = (/** @type {number} */ i) => Array.from({ length: n }, (_, j) => view.getFloat64(8 + 8 * (i * n + j), true));
      return { m, n, c: Array.from({ length: m }, (_, i) => row(i)) };
    }
    let end = 0;
    return Object.fromEntries((getManifest(kernel).fields ?? []).map(({ name, type, flag }) => {
      const part = output.subarray(end, end + TYPE_OCTETS[type]);
      end += TYPE_OCTETS[type];
      if (end > output.length) throw new RangeError();
      if (type.startsWith("bytes")) return [name, hex0x(part).slice(2)];
      const number = part.reduceRight((sum, octet) => (sum << 8n) | BigInt(octet), 0n);
      return [name, flag ? number !== 0n : type === "u64" ? number : Number(number)];
    }));
  } catch (error) {
    if (error instanceof EdgoraError) throw error;
    throw badEncoding(`${output.length} bytes are not a result of ${kernel}`);
  }
}
