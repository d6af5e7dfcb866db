// Downloads a result that is too large for its envelope, and so travels as a sealed file (protocol.md 3).

import { badSeal } from "../keys/sealing.js";
import { sha256 } from "../keys/wallet.js";
import { bytesEqual, fromBigEndian, hex0x } from "../wire/bytes.js";
import { unavailable } from "../wire/errors.js";
import { CHUNK_BYTES, CHUNK_TIMEOUT_MS, chunkIndices, fileCipher, forEachChunk, isListed, packManifest } from "./chunks.js";
import { meter } from "./meter.js";

/** @import { Report, Session } from "../account/session.js" */
/** @import { Octets } from "../wire/bytes.js" */

const CHUNKS_AT_ONCE = 2;
const MANIFEST_TIMEOUT_MS = 15_000;

/**
 * Return the output that a certified reference names. A part that one node lacks or falsifies comes from the next.
 * Throws `bad_seal` if the file is not a result for `key` of at most `limit` bytes, which only the executor can have caused.
 * @param {Session} session
 * @param {{sealed: Octets}} envelope from `decodeEnvelope`: the file's id and size, and a tag
 * @param {Octets} key
 * @param {number} limit
 * @param {string[]} urls
 * @param {Report} report
 */
export async function downloadResult(session, { sealed }, key, limit, urls, report) {
  const [id, size] = [sealed.slice(0, 32), Number(fromBigEndian(sealed.slice(32, 40)))];
  if (sealed.length !== 32 + 8 + 16 || size > limit) throw badSeal(`the envelope names no file of at most ${limit} bytes`);
  let order = [...new Set(urls)];
  /** @param {string} part @param {number} timeoutMs @param {(bytes: Octets) => Promise<boolean>} isRight */
  const fetchPart = async (part, timeoutMs, isRight) => {
    for (const url of order) {
      const [[, reply]] = await session.exchange([url], { method: "GET", path: `/v1/files/${hex0x(id)}/${part}`, timeoutMs });
      if (!reply || !("bytes" in reply) || !reply.bytes || !(await isRight(reply.bytes))) continue;
      order = [...new Set([url, ...order])];
      return reply.bytes;
    }
    throw unavailable(`no node gives ${part} of the result`, { field: "result", fix: "ask again later" });
  };
  const manifest = await fetchPart("manifest", MANIFEST_TIMEOUT_MS, async (bytes) => bytesEqual(await sha256(bytes), id));
  const [head, indices] = [packManifest(true, size, []), chunkIndices(size)];
  if (!bytesEqual(manifest.subarray(0, head.length), head) || manifest.length !== head.length + 32 * indices.length) {
    throw badSeal("the result's file is not the one that its envelope describes");
  }
  const [cipher, output, advance] = [await fileCipher(key), new Uint8Array(size), meter(report, "downloading", "the result", size)];
  await forEachChunk(indices, CHUNKS_AT_ONCE, async (index) => {
    const chunk = await fetchPart(`chunks/${index}`, CHUNK_TIMEOUT_MS, (bytes) => isListed(manifest, index, bytes));
    const plaintext = await cipher.open(index, chunk).catch(() => null);
    if (plaintext?.length !== Math.min(CHUNK_BYTES, size - index * CHUNK_BYTES)) throw badSeal(`chunk ${index} does not open with the result's key`);
    output.set(plaintext, index * CHUNK_BYTES);
    advance(plaintext.length);
  });
  return output;
}
