// The format of a file: sealed chunks, and the manifest that lists them. edgora.wire.tasks.files and edgora.crypto.files
// have the format and its reasons.

import { hmac } from "../keys/sealing.js";
import { sha256, subtleCrypto } from "../keys/wallet.js";
import { bigEndian, bytesEqual, concat, utf8 } from "../wire/bytes.js";

/** @import { Octets } from "../wire/bytes.js" */

export const CHUNK_BYTES = 2 ** 20;
export const MEDIA_TYPE = "application/octet-stream";
export const CHUNK_TIMEOUT_MS = 15_000; // how long a chunk may stand still
const NONCE_BYTES = 12;
const HEAD_BYTES = 9;

const closedPort = new MessageChannel().port1;
closedPort.close();

/** Free buffers now, by sending them nowhere. The collector would let dozens of them pile up first. @param {Octets[]} chunks */
export const release = (...chunks) => closedPort.postMessage(null, [...new Set(chunks.map(({ buffer }) => buffer))]);

/** The numbers of a file's chunks. @param {number} size */
export const chunkIndices = (size) => Array.from({ length: Math.ceil(size / CHUNK_BYTES) }, (_, index) => index);

/** The file's id is the SHA-256 of this. @param {boolean} sealed @param {number} size @param {Octets[]} hashes of the chunks */
export const packManifest = (sealed, size, hashes) => concat(Uint8Array.of(Number(sealed)), bigEndian(size, 8), ...hashes);

/** Whether the manifest lists this chunk at this place. @param {Octets} manifest @param {number} index @param {Octets} chunk */
export const isListed = async (manifest, index, chunk) =>
  bytesEqual(await sha256(chunk), manifest.subarray(HEAD_BYTES + 32 * index, HEAD_BYTES + 32 * (index + 1)));

/** Return what seals and opens the chunks of a private file. @param {Octets} key */
export async function fileCipher(key) {
  const aesKey = await subtleCrypto().importKey("raw", await hmac(key, utf8("edgora file key")), "AES-GCM", false, ["encrypt", "decrypt"]);
  const nonceKey = await hmac(key, utf8("edgora file nonce"));
  return {
    /** @param {number} index @param {Octets} plaintext @param {Octets} [digest] the SHA-256 of this very plaintext */
    async seal(index, plaintext, digest) {
      const additionalData = bigEndian(index, 4);
      const iv = (await hmac(nonceKey, concat(additionalData, digest ?? (await sha256(plaintext))))).slice(0, NONCE_BYTES);
      const ciphertext = new Uint8Array(await subtleCrypto().encrypt({ name: "AES-GCM", iv, additionalData }, aesKey, plaintext));
      const chunk = concat(iv, ciphertext);
      release(ciphertext);
      return chunk;
    },
    /** Throws if the chunk does not open. @param {number} index @param {Octets} chunk */
    async open(index, chunk) {
      const parameters = { name: "AES-GCM", iv: chunk.subarray(0, NONCE_BYTES), additionalData: bigEndian(index, 4) };
      return new Uint8Array(await subtleCrypto().decrypt(parameters, aesKey, chunk.subarray(NONCE_BYTES)));
    },
  };
}

/**
 * Call `work` for each chunk, `width` at a time, so that only a few are in memory. After an error no more are begun.
 * @param {number[]} indices
 * @param {number} width
 * @param {(index: number) => Promise<void>} work
 */
export async function forEachChunk(indices, width, work) {
  let next = 0;
  const outcomes = await Promise.allSettled(Array.from({ length: width }, async () => {
    try {
      while (next < indices.length) await work(indices[next++]);
    } finally {
      next = indices.length;
    }
  }));
  for (const outcome of outcomes) if (outcome.status === "rejected") throw outcome.reason;
}
