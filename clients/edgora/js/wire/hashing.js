// keccak-256 and Merkle paths (ledger.md 2): leaf = H(0x00 || data), node = H(0x01 || left || right), an odd last node moves up.

import { bytesEqual } from "./bytes.js";
import { keccak_256 } from "../vendor/noble-hashes/sha3.js";

/** @import { Octets } from "./bytes.js" */

/** Hash the concatenation of the parts. @param {Uint8Array[]} parts @returns {Octets} */
export function keccak(...parts) {
  const hash = keccak_256.create();
  for (const part of parts) hash.update(part);
  return new Uint8Array(hash.digest());
}

/** @type {WeakMap<Uint8Array, Octets>} */
const moduleDigests = new WeakMap();

/** Hash a module that nobody changes. A large one takes seconds, so it is done once. @param {Uint8Array} module */
export function moduleDigest(module) {
  const digest = moduleDigests.get(module) ?? keccak(module);
  moduleDigests.set(module, digest);
  return digest;
}

const LEAF_PREFIX = Uint8Array.of(0);
export const NODE_PREFIX = Uint8Array.of(1);

/**
 * Whether data is leaf `index` of `count` under this root.
 * @param {Uint8Array} data
 * @param {number} index
 * @param {number} count
 * @param {Uint8Array[]} path
 * @param {Uint8Array} root
 */
export function merkleVerify(data, index, count, path, root) {
  if (index < 0 || index >= count) return false;
  const siblings = [...path];
  let node = keccak(LEAF_PREFIX, data);
  for (; count > 1; index = Math.floor(index / 2), count = Math.ceil(count / 2)) {
    if (index % 2 === 0 && index + 1 === count) continue; // it has no sibling
    const sibling = siblings.shift();
    if (!sibling) return false;
    node = index % 2 ? keccak(NODE_PREFIX, sibling, node) : keccak(NODE_PREFIX, node, sibling);
  }
  return siblings.length === 0 && bytesEqual(node, root);
}
