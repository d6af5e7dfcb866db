// Canonical MessagePack (ledger.md 2): arrays, unsigned integers, strings, bytes, nil and booleans, each in its
// shortest form. The reader refuses any other encoding of a value, because hashes are computed over the encoded bytes.
//
// Lead bytes: 00-7f small integer, 90-9f short array, a0-bf short string, c0 nil, c2 false, c3 true, c4-c6 bytes,
// cc-cf integer, d9-db string, dc-dd array. In the last four ranges, each next lead byte doubles the width of the field
// that follows it.

import { bigEndian, concat, fromBigEndian, utf8 } from "./bytes.js";
import { badEncoding } from "./errors.js";

/** @typedef {null | boolean | number | bigint | string | Uint8Array | Packed[]} Packed */

/** @param {number} lead @param {number | bigint} value @param {number} width */
const withLead = (lead, value, width) => concat(Uint8Array.of(lead), bigEndian(value, width));

/** @param {number} length @param {[number, number][]} forms each form's lead byte and the width of its length field */
function lengthHeader(length, ...forms) {
  const form = forms.find(([, width]) => length < 2 ** (8 * width));
  if (!form) throw new RangeError(`${length} is too long`);
  const [lead, width] = form;
  return withLead(lead, length, width);
}

/** @param {number | bigint} value */
function packInteger(value) {
  if (value < 0) throw new RangeError(`${value} is below 0`);
  if (value < 128) return Uint8Array.of(Number(value));
  const form = [0xcc, 0xcd, 0xce, 0xcf].findIndex((_, index) => BigInt(value) < 1n << BigInt(8 << index));
  return withLead(0xcc + form, value, 1 << form);
}

/** @param {Packed} value @param {Uint8Array[]} parts */
function write(value, parts) {
  if (value === null) parts.push(Uint8Array.of(0xc0));
  else if (typeof value === "boolean") parts.push(Uint8Array.of(value ? 0xc3 : 0xc2));
  else if (typeof value === "number" || typeof value === "bigint") parts.push(packInteger(value));
  else if (typeof value === "string") {
    const text = utf8(value);
    parts.push(text.length < 32 ? Uint8Array.of(0xa0 | text.length) : lengthHeader(text.length, [0xd9, 1], [0xda, 2], [0xdb, 4]), text);
  } else if (value instanceof Uint8Array) {
    parts.push(lengthHeader(value.length, [0xc4, 1], [0xc5, 2], [0xc6, 4]), value);
  } else {
    parts.push(value.length < 16 ? Uint8Array.of(0x90 | value.length) : lengthHeader(value.length, [0xdc, 2], [0xdd, 4]));
    for (const item of value) write(item, parts);
  }
}

/** @param {Packed} value */
export function pack(value) {
  /** @type {Uint8Array[]} */
  const parts = [];
  write(value, parts);
  return concat(...parts);
}

class Reader {
  /** @param {Uint8Array} octets */
  constructor(octets) {
    this.octets = octets;
    this.offset = 0;
  }

  /** @param {number} count */
  take(count) {
    if (count > this.octets.length - this.offset) throw badEncoding("bytes are missing");
    this.offset += count;
    return this.octets.slice(this.offset - count, this.offset);
  }

  /**
   * Read an integer of `width` bytes. A value below `min` has a shorter form and is refused.
   * @param {number} width
   * @param {number} min
   */
  integer(width, min) {
    const value = fromBigEndian(this.take(width));
    if (value < min) throw badEncoding("not in canonical form");
    return value <= Number.MAX_SAFE_INTEGER ? Number(value) : value;
  }

  /** Read a length field of 2 ** `sizeClass` bytes. `min` applies to 1 byte; a wider field must need its width.
   * @param {number} sizeClass @param {number} min */
  length(sizeClass, min) {
    return Number(this.integer(1 << sizeClass, sizeClass ? 2 ** (8 << (sizeClass - 1)) : min));
  }

  /** @param {number} count @returns {Packed[]} */
  array(count) {
    if (count > this.octets.length - this.offset) throw badEncoding("an array is longer than its bytes");
    return Array.from({ length: count }, () => this.value());
  }

  /** @param {number} length */
  text(length) {
    try {
      return new TextDecoder("utf-8", { fatal: true, ignoreBOM: true }).decode(this.take(length));
    } catch {
      throw badEncoding("a text is not UTF-8");
    }
  }

  /** @returns {Packed} */
  value() {
    const lead = this.take(1)[0];
    if (lead < 0x80) return lead;
    if (lead >= 0x90 && lead < 0xa0) return this.array(lead & 0x0f);
    if (lead >= 0xa0 && lead < 0xc0) return this.text(lead & 0x1f);
    if (lead === 0xc0) return null;
    if (lead === 0xc2 || lead === 0xc3) return lead === 0xc3;
    if (lead >= 0xc4 && lead <= 0xc6) return this.take(this.length(lead - 0xc4, 0));
    if (lead >= 0xcc && lead <= 0xcf) return this.integer(1 << (lead - 0xcc), lead === 0xcc ? 128 : 2 ** (4 << (lead - 0xcc)));
    if (lead >= 0xd9 && lead <= 0xdb) return this.text(this.length(lead - 0xd9, 32));
    if (lead === 0xdc) return this.array(Number(this.integer(2, 16)));
    if (lead === 0xdd) return this.array(Number(this.integer(4, 65_536)));
    throw badEncoding(`0x${lead.toString(16)} is not a MessagePack type that the ledger writes`);
  }
}

/** Decode exactly one value. Throws if bytes are left over. @param {Uint8Array} octets */
export function unpack(octets) {
  const reader = new Reader(octets);
  const value = reader.value();
  if (reader.offset !== octets.length) throw badEncoding("bytes are left over");
  return value;
}
