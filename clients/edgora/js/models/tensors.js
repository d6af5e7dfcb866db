// The tensors that a model takes and returns, packed as in edgora.wire.tasks.models.

import { badEncoding } from "../wire/errors.js";
import { pack, unpack } from "../wire/msgpack.js";

/** @import { Octets } from "../wire/bytes.js" */

/** @typedef {{shape: number[], data: Float32Array | Uint8Array | BigInt64Array}} Tensor row-major */
/** @typedef {Record<string, Tensor>} Tensors by name */

// By their numbers in ONNX. Ready models use no others. Typed arrays are little-endian on every engine that there is.
const TYPES = new Map(/** @type {[number, any][]} */ ([[1, Float32Array], [2, Uint8Array], [7, BigInt64Array]]));

/** @param {Tensors} tensors */
export const packTensors = (tensors) => pack(Object.entries(tensors).map(([name, { shape, data }]) => {
  const [type] = /** @type {[number, any]} */ ([...TYPES].find(([, array]) => data instanceof array));
  return [name, type, shape, new Uint8Array(data.buffer, data.byteOffset, data.byteLength)];
}));

/** @param {Octets} packed @returns {Tensors} */
export const unpackTensors = (packed) =>
  Object.fromEntries(/** @type {[string, number, number[], Octets][]} */ (unpack(packed)).map(([name, type, lengths, bytes]) => {
    const [array, shape] = [TYPES.get(Number(type)), lengths.map(Number)];
    if (bytes.length !== shape.reduce((count, length) => count * length, array?.BYTES_PER_ELEMENT)) {
      throw badEncoding(`the model's output '${name}' is not of a type and size that a ready model has`, { field: "model" });
    }
    return [name, { shape, data: new array(bytes.slice().buffer) }]; // the copy is aligned
  }));
