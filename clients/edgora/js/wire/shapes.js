// Shapes of wire structures, and their EIP-712 form (ledger.md 2).
//
// A structure is encoded as a MessagePack array of its fields. A `typedStructure` also has an EIP-712 hash, whose type
// string is derived from the same fields. Numbers of more than 48 bits are bigint.

import { bigEndian, concat, utf8 } from "./bytes.js";
import { badEncoding } from "./errors.js";
import { keccak } from "./hashing.js";
import { pack, unpack } from "./msgpack.js";

/** @import { Octets } from "./bytes.js" */
/** @import { Packed } from "./msgpack.js" */

/**
 * @template T
 * @typedef {object} Shape
 * @property {(value: Packed) => T} read throws if the value does not have this shape
 * @property {(value: T) => Packed} write
 * @property {string} [solidity] name of the type in an EIP-712 type string
 * @property {(value: T) => Uint8Array} [word] the value's 32-byte EIP-712 encoding
 */

/** @template S @typedef {S extends Shape<infer T> ? T : never} ValueOf */
/** @typedef {Record<string, Shape<any>>} Fields */
/** @template {Fields} F @typedef {{[K in keyof F]: ValueOf<F[K]>}} Structure */

/** @param {number} bits @returns {Shape<number>} */
export const uint = (bits) => ({
  read: (value) => {
    if (typeof value !== "number" || value >= 2 ** bits) throw badEncoding(`a number of ${bits} bits is needed`);
    return value;
  },
  write: (value) => value,
  solidity: `uint${bits}`,
  word: (value) => bigEndian(value, 32),
});

/** @param {number} bits @returns {Shape<bigint>} */
export const bigUint = (bits) => ({
  read: (value) => {
    if (typeof value !== "number" && typeof value !== "bigint") throw badEncoding(`a number of ${bits} bits is needed`);
    return BigInt(value);
  },
  write: (value) => value,
  solidity: `uint${bits}`,
  word: (value) => bigEndian(value, 32),
});

/** @param {number} [length] @returns {Shape<Octets>} A byte string, of exactly `length` bytes if given. */
export const octets = (length) => ({
  read: (value) => {
    if (!(value instanceof Uint8Array)) throw badEncoding("bytes are needed");
    if (length !== undefined && value.length !== length) throw badEncoding(`${value.length} bytes, expected ${length}`);
    return /** @type {Octets} */ (value);
  },
  write: (value) => value,
  solidity: length === undefined ? "bytes" : length === 20 ? "address" : `bytes${length}`,
  word: (value) => (length === undefined ? keccak(value) : length === 20 ? concat(new Uint8Array(12), value) : value),
});

/** @type {Shape<string>} */
export const text = {
  read: (value) => {
    if (typeof value !== "string") throw badEncoding("a text is needed");
    return value;
  },
  write: (value) => value,
  solidity: "string",
  word: (value) => keccak(utf8(value)),
};

/** @type {Shape<Packed>} Any value. Used for fields that this client does not validate. */
export const anything = { read: (value) => value, write: (value) => value };

/** @template T @param {Shape<T>} shape @returns {Shape<T | null>} */
export const optional = (shape) => ({
  read: (value) => (value === null ? null : shape.read(value)),
  write: (value) => (value === null ? null : shape.write(value)),
});

/** @template T @param {Shape<T>} shape @returns {Shape<T[]>} */
export const list = (shape) => ({
  read: (value) => {
    if (!Array.isArray(value)) throw badEncoding("an array is needed");
    return value.map(shape.read);
  },
  write: (value) => value.map(shape.write),
  solidity: `${shape.solidity}[]`,
  word: (value) => keccak(...value.map(/** @type {Required<Shape<T>>} */ (shape).word)),
});

/**
 * @template {Fields} F
 * @param {string} name
 * @param {F} fields
 * @param {boolean} [allowExtra] whether to allow and ignore extra fields at the end
 * @returns {Shape<Structure<F>>}
 */
export function structure(name, fields, allowExtra = false) {
  const shapes = Object.entries(fields);
  return {
    read: (value) => {
      const fits = Array.isArray(value) && (allowExtra ? value.length >= shapes.length : value.length === shapes.length);
      if (!fits) throw badEncoding(`${name}: ${shapes.length} fields are needed`);
      return /** @type {Structure<F>} */ (Object.fromEntries(shapes.map(([key, shape], index) => [key, shape.read(value[index])])));
    },
    write: (value) => shapes.map(([key, shape]) => shape.write(value[key])),
  };
}

/**
 * A structure with an EIP-712 type.
 * @template {Fields} F
 * @param {string} name
 * @param {F} fields
 * @param {string} [innerType] the `type` of a structure that one of the fields holds
 */
export function typedStructure(name, fields, innerType = "") {
  const shapes = Object.entries(fields);
  const type = `${name}(${shapes.map(([key, shape]) => `${shape.solidity} ${key}`).join(",")})${innerType}`;
  const typeHash = keccak(utf8(type));
  /** @param {Structure<F>} value @returns {Octets} */
  const hash = (value) => keccak(typeHash, ...shapes.map(([key, shape]) => /** @type {Required<Shape<any>>} */ (shape).word(value[key])));
  return {
    ...structure(name, fields),
    type,
    solidity: name,
    word: hash,
    hash,
    /**
     * Return the EIP-712 digest to sign for this value in `domain`.
     * @param {Structure<F>} value
     * @param {Uint8Array} domain
     * @returns {Octets}
     */
    digest: (value, domain) => keccak(Uint8Array.of(0x19, 0x01), domain, hash(value)),
  };
}

/**
 * Return the EIP-712 domain separator, which binds a signature to one deployment.
 * @param {string} name
 * @param {bigint} chainId
 * @param {Uint8Array} salt
 * @param {Uint8Array} [contract]
 */
export function domainSeparator(name, chainId, salt, contract) {
  const typeString = `EIP712Domain(string name,string version,uint256 chainId,${contract ? "address verifyingContract," : ""}bytes32 salt)`;
  const contractWord = contract ? [new Uint8Array(12), contract] : [];
  return keccak(keccak(utf8(typeString)), keccak(utf8(name)), keccak(utf8("1")), bigEndian(chainId, 32), ...contractWord, salt);
}

/** @template T @param {Shape<T>} shape @param {T} value */
export const encode = (shape, value) => pack(shape.write(value));

/** @template T @param {Shape<T>} shape @param {Uint8Array} data @returns {T} */
export const decode = (shape, data) => shape.read(unpack(data));
