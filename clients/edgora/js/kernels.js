// Converts files and options to the arguments and data of the shipped kernels, and their outputs to values
// (edgora.client.kernels).

import { concat, hex0x, unhex, utf8 } from "./bytes.js";
import { badEncoding, EdgoraError, refused } from "./errors.js";
import { packed, shipped } from "./manifest.js";
import { shake256 } from "./vendor/noble-hashes/sha3.js";

/** @import { Octets } from "./bytes.js" */
/** @import { Values } from "./manifest.js" */

/** @typedef {Record<string, bigint>} Options */
/** @typedef {{values: Values, data: Octets}} Call */

const SIDE = 2048;

/** Convert every option to a bigint. @param {Record<string, unknown>} options @returns {Options} */
export const numbers = (options) =>
  Object.fromEntries(Object.entries(options).map(([name, value]) => {
    try {
      if (value === "" || typeof value === "boolean") throw new SyntaxError();
      return [name, BigInt(/** @type {any} */ (value))];
    } catch {
      throw refused(`${name} is '${value}'; a whole number is needed`, { field: name });
    }
  }));

/** @param {Octets} file @returns {any} */
function document(file) {
  try {
    return JSON.parse(new TextDecoder().decode(file));
  } catch (error) {
    throw refused(`the file is not the JSON that is needed: ${/** @type {Error} */ (error).message}`, { field: "FILE" });
  }
}

/** @param {Options} options @param {string} words */
function none(options, words) {
  const [name] = Object.keys(options).sort();
  if (name) throw refused(words, { field: name });
}

/** @param {number[]} values */
const doubles = (values) => new Uint8Array(Float64Array.from(values).buffer);

/** @param {unknown} matrix @param {string} name @returns {number[][]} */
function matrix(matrix, name) {
  const rows = /** @type {number[][]} */ (matrix);
  const columns = Array.isArray(rows) && Array.isArray(rows[0]) ? rows[0].length : 0;
  if (!columns || columns > SIDE || rows.length > SIDE || rows.some((row) => !Array.isArray(row) || row.length !== columns)) {
    throw refused(`${name} must be a list of equally long rows, 1 to ${SIDE} each way`, { field: name });
  }
  if (!rows.flat().every(Number.isFinite)) throw refused(`${name} holds a number that is not finite`, { field: name });
  return rows;
}

/** @param {Octets} file @param {Options} options @returns {Call} */
function product(file, options) {
  if (!file.length) {
    const { seed = 0n, ...given } = options;
    const values = { m: 64n, k: 64n, n: 64n, ...given };
    packed(shipped("matmul"), values); // throws on invalid sizes before the matrices are generated
    const drawn = shake256(utf8(`matmul ${seed}`), { dkLen: Number(4n * values.k * (values.m + values.n)) });
    return { values, data: doubles(Array.from(new Int32Array(Uint8Array.from(drawn).buffer), (x) => x / 2 ** 31)) };
  }
  none(options, "the sizes follow from the file");
  const given = document(file);
  const [a, b] = [matrix(given?.a, "a"), matrix(given?.b, "b")];
  if (b.length !== a[0].length) throw refused(`a has ${a[0].length} columns, b has ${b.length} rows; they must be as many`, { field: "b" });
  return { values: { m: BigInt(a.length), k: BigInt(b.length), n: BigInt(b[0].length) }, data: doubles([...a, ...b].flat()) };
}

/** @param {Octets} file @param {Options} options @returns {Call} */
function puzzle(file, options) {
  // Allow eight times the expected tries. One puzzle in 3,000 (e^-8) then stays unsolved.
  const bits = options.bits ?? 12n;
  const tries = bits < 0n || bits > 37n ? 1n << 40n : 8n << bits;
  return { values: { max_tries: tries, ...options }, data: file };
}

/** @param {string} name @param {unknown} text @param {number} octets */
function hex(name, text, octets) {
  try {
    const value = unhex(String(text));
    if (value.length === octets) return value;
  } catch {
    // reported below
  }
  throw refused(`${name} must be ${octets} octets in hex`, { field: name });
}

/** @param {Octets} file @param {Options} options @returns {Call} */
function token(file, options) {
  none(options, "nftcheck takes no options: the whole proof is in the file");
  const given = document(file) ?? {};
  if (!Array.isArray(given.path) || typeof given.metadata !== "string") {
    throw refused("the file is not the JSON that is needed: path and metadata are missing", { field: "FILE" });
  }
  const path = given.path.map((/** @type {unknown} */ text, /** @type {number} */ at) => hex(`path[${at}]`, text, 32));
  const values = {
    root: hex("root", given.root, 32), token: hex("token", given.token, 32), owner: hex("owner", given.owner, 20),
    ...numbers({ index: given.index, count: given.count }), levels: BigInt(path.length),
  };
  return { values, data: concat(...path, utf8(given.metadata)) };
}

/** @type {Record<string, (file: Octets, options: Options) => Call>} */
const READERS = {
  matmul: product, hashpuzzle: puzzle, nftcheck: token,
  spin: (_, options) => ({ values: options, data: new Uint8Array() }),
  cachemiss: (_, options) => ({ values: options, data: new Uint8Array() }),
};

/**
 * Build the arguments and data for a kernel that takes no picture.
 * @param {string} kernel
 * @param {Octets} file
 * @param {Options} options
 */
export const callOf = (kernel, file, options) => READERS[kernel](file, options);

/**
 * Decode the output of a kernel that takes no picture, into the same fields that the command line prints.
 * @param {string} kernel
 * @param {Octets} output
 * @returns {Record<string, unknown>}
 */
export function valueOf(kernel, output) {
  const view = new DataView(output.buffer, output.byteOffset, output.length);
  const part = (/** @type {number} */ from, /** @type {number} */ to) => hex0x(output.subarray(from, to)).slice(2);
  try {
    if (kernel === "matmul") {
      const [m, n] = [view.getUint32(0, true), view.getUint32(4, true)];
      if (output.length !== 8 + 8 * m * n) throw new RangeError();
      const row = (/** @type {number} */ i) => Array.from({ length: n }, (_, j) => view.getFloat64(8 + 8 * (i * n + j), true));
      return { m, n, c: Array.from({ length: m }, (_, i) => row(i)) };
    }
    if (kernel === "hashpuzzle") {
      const [tries, nonce] = [view.getBigUint64(4, true), view.getBigUint64(12, true)];
      return { found: view.getUint32(0, true) === 1, tries, nonce, digest: part(20, 52) };
    }
    if (kernel === "nftcheck") return { valid: view.getUint8(0) === 1, metadata_hash: part(1, 33), leaf: part(33, 65), root: part(65, 97) };
    return { value: view.getBigUint64(0, true) };
  } catch (error) {
    if (error instanceof EdgoraError) throw error;
    throw badEncoding(`${output.length} octets are not a result of ${kernel}`);
  }
}
