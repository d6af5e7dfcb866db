// Uploads a file to a node, each chunk at most once (protocol.md 3).
//
// A file is read twice: first to find its manifest, then to send the chunks that the node lacks. A browser tells nothing
// reliable about a file but its content, so the storage keeps a file's key under the hash of that:
//
//   file/ADDRESS/HASH   a KnownFile
//   members-file/ADDRESS/HASH   the same for tasks that only members may read: strangers may know the other key

import { sha256 } from "../keys/wallet.js";
import { monotonicMs, pause } from "../network/waits.js";
import { formatBytes } from "../wire/amounts.js";
import { concat, hex0x } from "../wire/bytes.js";
import { EdgoraError, isTransient, refused, unavailable } from "../wire/errors.js";
import { CHUNK_BYTES, CHUNK_TIMEOUT_MS, chunkIndices, fileCipher, forEachChunk, MEDIA_TYPE, packManifest, release } from "./chunks.js";
import { meter } from "./meter.js";

/** @import { Report, Session } from "../account/session.js" */
/** @import { Storage } from "../types/index.d.ts" */
/** @import { Octets } from "../wire/bytes.js" */

/** @typedef {{blob: Blob, label: string, isPublic: boolean, manifest?: Octets}} LocalFile a public file with a `manifest` need not be read first */
/** @typedef {{id: Octets, key: Octets, manifest: Octets, server?: number}} KnownFile `server` got it last; a public file's key is empty */

const CHUNKS_AT_ONCE = 4; // a browser has six connections to a host, and events and polls need some
const CONFIRMED_MS = 60_000; // how long a node's word that it has a file is relied on; it promises twice that
const FAST_RATE = 500; // bytes a millisecond; one chunk fills a slower link, and an outage then loses only that
const RETRY_MS = 500;

/** @type {WeakMap<Blob, {name: string, isPublic: boolean, storage: Storage}>} saves reading a file again after its quote */
const readBefore = new WeakMap();

export class Upload {
  /** The bytes that had to be sent. */
  sent = 0;
  #confirmed = { url: "", ms: 0 };

  /** @param {Session} session @param {LocalFile} file @param {KnownFile} known @param {() => Promise<void>} save stores `known` */
  constructor(session, file, known, save) {
    this.session = session;
    this.file = file;
    this.known = known;
    this.save = save;
  }

  /**
   * Find a file's key and manifest. Nothing is sent.
   * @param {Session} session @param {Storage} storage @param {LocalFile} file @param {Report} report @param {AbortSignal} [signal]
   */
  static async of(session, storage, file, report, signal, isForMembers = false) {
    const prefix = `${isForMembers && !file.isPublic ? "members-file" : "file"}/${session.address}/`;
    const recall = async (/** @type {string} */ name) => /** @type {KnownFile | undefined} */ (await storage.get(name));
    const before = readBefore.get(file.blob);
    let name = before?.storage === storage && before.isPublic === file.isPublic && before.name.startsWith(prefix) ? before.name : "";
    let known = name ? await recall(name) : undefined;
    if (!known) {
      const { content, fresh } = await scan(file, report, signal);
      name = prefix + hex0x(content);
      known = (await recall(name)) ?? fresh;
      readBefore.set(file.blob, { name, isPublic: file.isPublic, storage });
    }
    const upload = new Upload(session, file, known, async () => {
      try {
        await storage.set(name, known);
      } catch {
        // the storage is full, so the next task uploads the file again
      }
    });
    await upload.save();
    return upload;
  }

  /**
   * See to it that a server has the file. Nothing is paid, and a repeated call goes on where one stopped.
   * @param {number} server @param {string} url @param {Report} report @param {AbortSignal} [signal]
   */
  async bringTo(server, url, report, signal) {
    if (this.#confirmed.url === url && monotonicMs() - this.#confirmed.ms < CONFIRMED_MS) return;
    const { file, known } = this;
    const session = this.session.view({ signal: undefined }); // a chunk under way is finished, so that a later upload need not repeat it
    const path = `/v1/files/${hex0x(known.id)}`;
    const options = { contentType: MEDIA_TYPE, node: url };
    const answer = JSON.parse(await session.ask("PUT", `${path}?${await session.uploadQuery(known.id)}`, { body: known.manifest, ...options }));
    if (known.server !== server) {
      known.server = server;
      await this.save();
    }
    const lacking = new Set(answer.missing);
    const missing = chunkIndices(file.blob.size).filter((index) => lacking.has(index));
    const toSend = missing.reduce((sum, index) => sum + Math.min(CHUNK_BYTES, file.blob.size - index * CHUNK_BYTES), 0);
    const advance = meter(report, "uploading", file.label, file.blob.size, file.blob.size - toSend);
    const cipher = file.isPublic ? null : await fileCipher(known.key);
    const send = async (/** @type {number} */ index) => {
      signal?.throwIfAborted();
      const plaintext = await readChunk(file, index);
      const body = cipher ? await cipher.seal(index, plaintext) : plaintext;
      const { length } = plaintext;
      if (cipher) release(plaintext);
      await session.ask("PUT", `${path}/chunks/${index}`, { body, timeoutMs: CHUNK_TIMEOUT_MS, ...options });
      lacking.delete(index);
      release(body);
      this.sent += length;
      advance(length);
    };
    const sendAll = async () => {
      let done = 0;
      while (done < missing.length && session.link.upRate < FAST_RATE) await send(missing[done++]);
      await forEachChunk(missing.slice(done), CHUNKS_AT_ONCE, send);
    };
    try {
      await sendAll().catch(async (error) => {
        if (!isTransient(error)) throw error;
        await pause(RETRY_MS); // several at once may be too much for the link
        await forEachChunk(missing.filter((index) => lacking.has(index)), 1, send);
      });
    } catch (error) {
      if (!(error instanceof EdgoraError) || error.code !== "not_found") throw error;
      throw unavailable(`${url} has dropped ${file.label}`, { field: "source" });
    }
    this.#confirmed = { url, ms: monotonicMs() };
    if (toSend) report("uploaded", `server ${server} keeps ${file.label}; ${formatBytes(toSend)} sent`);
  }
}

/** @param {LocalFile} file @param {number} index */
async function readChunk({ blob, label }, index) {
  try {
    return new Uint8Array(await blob.slice(index * CHUNK_BYTES, Math.min(blob.size, (index + 1) * CHUNK_BYTES)).arrayBuffer());
  } catch (error) {
    throw refused(`${label} cannot be read: ${/** @type {Error} */ (error).message}`, { field: "files", fix: "if it has changed, choose it again" });
  }
}

/** Hash a file's content, and seal it under a new key. @param {LocalFile} file @param {Report} report @param {AbortSignal} [signal] */
async function scan(file, report, signal) {
  const key = crypto.getRandomValues(new Uint8Array(file.isPublic ? 0 : 32));
  if (file.manifest) {
    const id = await sha256(file.manifest);
    return { content: id, fresh: { id, key, manifest: file.manifest } };
  }
  const cipher = file.isPublic ? null : await fileCipher(key);
  const advance = meter(report, "reading", file.label, file.blob.size);
  /** @type {[Octets[], Octets[]]} */
  const [plainHashes, chunkHashes] = [[], []];
  await forEachChunk(chunkIndices(file.blob.size), CHUNKS_AT_ONCE, async (index) => {
    signal?.throwIfAborted();
    const plaintext = await readChunk(file, index);
    const digest = await sha256(plaintext);
    plainHashes[index] = digest;
    const chunk = cipher ? await cipher.seal(index, plaintext, digest) : plaintext;
    chunkHashes[index] = cipher ? await sha256(chunk) : digest;
    advance(plaintext.length);
    release(plaintext, chunk);
  });
  const manifest = packManifest(!file.isPublic, file.blob.size, chunkHashes);
  const content = await sha256(concat(Uint8Array.of(Number(file.isPublic)), ...plainHashes));
  return { content, fresh: { id: await sha256(manifest), key, manifest } };
}
