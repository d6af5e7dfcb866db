// Conversions between bytes and hex, base64, UTF-8 and integers.

import { badEncoding } from "./errors.js";

/** @typedef {Uint8Array<ArrayBuffer>} Octets */

const HEX = Array.from({ length: 256 }, (_, octet) => octet.toString(16).padStart(2, "0"));

/** @param {Uint8Array} octets */
export function hex0x(octets) {
  let text = "0x";
  for (const octet of octets) text += HEX[octet];
  return text;
}

/**
 * Decode a hex string, with or without 0x.
 * @param {string} text
 * @returns {Octets}
 */
export function unhex(text) {
  const digits = text.startsWith("0x") ? text.slice(2) : text;
  if (digits.length % 2 || !/^[0-9a-fA-F]*$/.test(digits)) throw badEncoding(`'${text.slice(0, 20)}' is not 0x-hex`);
  const octets = new Uint8Array(digits.length / 2);
  for (let index = 0; index < octets.length; index += 1) octets[index] = Number.parseInt(digits.slice(2 * index, 2 * index + 2), 16);
  return octets;
}

/** @param {Uint8Array[]} parts @returns {Octets} */
export function concat(...parts) {
  const joined = new Uint8Array(parts.reduce((sum, part) => sum + part.length, 0));
  let offset = 0;
  for (const part of parts) {
    joined.set(part, offset);
    offset += part.length;
  }
  return joined;
}

/** @param {Uint8Array} a @param {Uint8Array} b */
export const bytesEqual = (a, b) => a.length === b.length && a.every((octet, index) => octet === b[index]);

/** @param {string} text @returns {Octets} */
export const utf8 = (text) => new TextEncoder().encode(text);

/**
 * Encode a non-negative integer as `length` big-endian bytes.
 * @param {number | bigint} value
 * @param {number} length
 * @returns {Octets}
 */
export function bigEndian(value, length) {
  const octets = new Uint8Array(length);
  let remaining = BigInt(value);
  for (let index = length - 1; index >= 0; index -= 1) {
    octets[index] = Number(remaining & 0xffn);
    remaining >>= 8n;
  }
  if (remaining) throw new RangeError(`${value} does not fit ${length} bytes`);
  return octets;
}

/** @param {Uint8Array} octets */
export const fromBigEndian = (octets) => BigInt(octets.length ? hex0x(octets) : 0);

const BASE64_CHUNK = 0x8000 * 3; // a call takes only so many arguments; a multiple of three joins without padding

/** @param {Uint8Array} octets */
export function base64(octets) {
  if (typeof octets.toBase64 === "function") return octets.toBase64(); // newer engines
  const chunks = [];
  for (let offset = 0; offset < octets.length; offset += BASE64_CHUNK) {
    chunks.push(btoa(String.fromCharCode.apply(null, /** @type {any} */ (octets.subarray(offset, offset + BASE64_CHUNK)))));
  }
  return chunks.join("");
}

/** @param {string} text @returns {Octets} */
export function fromBase64(text) {
  if (typeof Uint8Array.fromBase64 === "function") return Uint8Array.fromBase64(text);
  const binary = atob(text);
  const octets = new Uint8Array(binary.length);
  for (let index = 0; index < octets.length; index += 1) octets[index] = binary.charCodeAt(index);
  return octets;
}

/** Encode as base64url without padding, as JWE requires. @param {Uint8Array} octets */
export function base64url(octets) {
  if (typeof octets.toBase64 === "function") return octets.toBase64({ alphabet: "base64url", omitPadding: true });
  return base64(octets).slice(0, Math.ceil((octets.length * 4) / 3)).replaceAll("+", "-").replaceAll("/", "_");
}

/** @param {string} text @param {string} name the field's name, for the error message @returns {Octets} */
export function fromBase64url(text, name) {
  if (!/^[A-Za-z0-9_-]*$/.test(text)) throw badEncoding(`${name} is not base64url without padding`, { field: name });
  try {
    return fromBase64(text.replaceAll("-", "+").replaceAll("_", "/"));
  } catch {
    throw badEncoding(`${name} is not base64url without padding`, { field: name });
  }
}
