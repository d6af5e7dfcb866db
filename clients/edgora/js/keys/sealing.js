// Sealed inputs and results, as JWE General JSON (edgora.crypto.seal has the format).
//
// Content is encrypted with a fresh AES-256-GCM key, which is wrapped with RSA-OAEP for its recipient. The additional
// authenticated data (AAD) binds the envelope to one task, so that it cannot be reused for another.

import { base64url, bigEndian, concat, fromBase64url, hex0x, bytesEqual, unhex, utf8 } from "../wire/bytes.js";
import { badEncoding, EdgoraError, tooLarge } from "../wire/errors.js";
import { keccak } from "../wire/hashing.js";
import { OAEP, sha256, subtleCrypto } from "./wallet.js";

/** @import { Octets } from "../wire/bytes.js" */
/** @import { Wallet } from "./wallet.js" */
/** @import { Trust } from "./trust.js" */

/** @typedef {{header: {alg: string, kid: string}, encrypted_key: string}} Recipient */
/** @typedef {{protected: string, aad: string, iv: string, ciphertext: string, tag: string, recipients: Recipient[]}} Jwe */

const MAX_PLAINTEXT_OCTETS = 16 * 1024 * 1024;
export const LARGE_INPUT_OCTETS = 16 * 1024; // under lean transfers, a larger input is hashed with SHA-256 and sent raw
const TAG_OCTETS = 16;
const REFERENCE_IV = utf8("edgora file\0");
const PREHASHED = 0x8000; // marks the code in a digest over the hash of an output
const PROTECTED_HEADER = base64url(utf8('{"enc":"A256GCM"}'));

/** @param {string} detail */
export const badSeal = (detail) => new EdgoraError("bad_seal", detail);

/**
 * Build the AAD that binds an envelope to its chain, consortium, UE, offer nonce and module, as abi.encode does.
 * @param {Trust} trust
 * @param {{ue: Uint8Array, nonce: bigint, moduleDigest: Uint8Array}} offer
 */
export const sealContext = (trust, { ue, nonce, moduleDigest }) =>
  concat(bigEndian(trust.genesis.chainId, 32), trust.digest, new Uint8Array(12), ue, bigEndian(nonce, 32), moduleDigest);

/** @param {Uint8Array} aad */
const jweAad = (aad) => utf8(`${PROTECTED_HEADER}.${base64url(aad)}`);

/** @param {Octets} key @param {Octets} message */
export async function hmac(key, message) {
  const hmacKey = await subtleCrypto().importKey("raw", key, { name: "HMAC", hash: "SHA-256" }, false, ["sign"]);
  return new Uint8Array(await subtleCrypto().sign("HMAC", hmacKey, message));
}

/**
 * Wrap a content key for one server.
 * @param {Octets} key
 * @param {Octets} recipient the server's RSA public key, as SPKI
 * @returns {Promise<Recipient[]>}
 */
async function wrapKey(key, recipient) {
  const rsa = await subtleCrypto().importKey("spki", recipient, OAEP, false, ["encrypt"]);
  const encryptedKey = new Uint8Array(await subtleCrypto().encrypt(OAEP, rsa, key));
  return [{ header: { alg: "RSA-OAEP-256", kid: hex0x(keccak(recipient)) }, encrypted_key: base64url(encryptedKey) }];
}

/**
 * Wrap the content key for another server. The ciphertext stays the same.
 * @param {Jwe} jwe
 * @param {Octets} key
 * @param {Octets} recipient
 * @returns {Promise<Jwe>}
 */
export const reseal = async (jwe, key, recipient) => ({ ...jwe, recipients: await wrapKey(key, recipient) });

/**
 * Encrypt for one server.
 * @param {Octets} plaintext
 * @param {Octets} recipient the server's RSA public key, as SPKI
 * @param {Octets} aad from `sealContext`
 * @param {(octets: Octets) => Octets} [random] fills a buffer with random bytes
 * @param {boolean} [isLean] whether the rules have lean transfers
 */
export async function seal(plaintext, recipient, aad, random = (octets) => crypto.getRandomValues(octets), isLean = false) {
  if (plaintext.length > MAX_PLAINTEXT_OCTETS) throw tooLarge(`${plaintext.length} bytes to seal; at most ${MAX_PLAINTEXT_OCTETS} are allowed`);
  const key = random(new Uint8Array(32));
  const iv = random(new Uint8Array(12));
  const aesKey = await subtleCrypto().importKey("raw", key, "AES-GCM", false, ["encrypt"]);
  const parameters = { name: "AES-GCM", iv, additionalData: jweAad(aad) };
  const sealed = new Uint8Array(await subtleCrypto().encrypt(parameters, aesKey, plaintext));
  const ciphertext = sealed.subarray(0, -TAG_OCTETS);
  /** @type {Jwe} */
  const envelope = {
    protected: PROTECTED_HEADER,
    aad: base64url(aad),
    iv: base64url(iv),
    ciphertext: base64url(ciphertext),
    tag: base64url(sealed.subarray(-TAG_OCTETS)),
    recipients: await wrapKey(key, recipient),
  };
  return {
    envelope,
    key,
    octets: ciphertext.length,
    /** The digest of iv, ciphertext and tag. It does not depend on the recipients. */
    digest: isLean && ciphertext.length > LARGE_INPUT_OCTETS ? await sha256(concat(iv, sealed)) : keccak(iv, sealed),
    /** The commitment to the content key, which goes into the offer. */
    commit: await hmac(key, utf8("edgora key")),
    /** The salt of the result's digest. */
    salt: await hmac(key, utf8("edgora result")),
    /** The secret from which the result's key is derived. */
    secret: await hmac(key, utf8("edgora result key")),
  };
}

/** Decode the parts of an envelope and compute its digest. @param {Jwe} jwe */
export function decodeEnvelope(jwe) {
  if (jwe.protected !== PROTECTED_HEADER) {
    throw badEncoding('the protected header must be {"enc":"A256GCM"} and nothing else', { field: "protected" });
  }
  if (jwe.ciphertext.length > Math.ceil((MAX_PLAINTEXT_OCTETS * 4) / 3)) {
    throw tooLarge(`sealed content is over ${MAX_PLAINTEXT_OCTETS} bytes`, { field: "ciphertext" });
  }
  const [aad, iv, ciphertext, tag] = [
    fromBase64url(jwe.aad, "aad"), fromBase64url(jwe.iv, "iv"), fromBase64url(jwe.ciphertext, "ciphertext"), fromBase64url(jwe.tag, "tag"),
  ];
  return { aad, iv, sealed: concat(ciphertext, tag), digest: keccak(iv, ciphertext, tag) };
}

/** Whether an envelope only names a file. @param {{iv: Octets}} envelope from `decodeEnvelope` */
export const isReference = ({ iv }) => bytesEqual(iv, REFERENCE_IV);

/** Derive a result's key of 32 bytes, and then its iv of 12. @param {string} secret @param {string} task @param {Uint8Array} digest */
export async function resultKeyAndIv(secret, task, digest) {
  const info = concat(utf8("edgora sealed result"), digest);
  const hkdfKey = await subtleCrypto().importKey("raw", unhex(secret), "HKDF", false, ["deriveBits"]);
  return new Uint8Array(await subtleCrypto().deriveBits({ name: "HKDF", hash: "SHA-256", salt: unhex(task), info }, hkdfKey, 8 * 44));
}

/** The digest that servers file for a result. @param {Octets} salt @param {number} code @param {Octets} output */
export const saltedDigest = async (salt, code, output) =>
  output.length > MAX_PLAINTEXT_OCTETS ? keccak(salt, bigEndian(code | PREHASHED, 2), await sha256(output)) : keccak(salt, bigEndian(code, 2), output);

/**
 * Decrypt a sealed result. Its key and iv are derived from the input's key (edgora.crypto.results has the format), so
 * the client needs no key from a server. Servers of the first release use a random key instead, and wrap it for us as in
 * any other envelope.
 * @param {Jwe} jwe
 * @param {Wallet} wallet
 * @param {Octets} context the expected AAD, from `sealContext`
 * @param {Uint8Array} digest the certified digest of the output
 * @param {string} task the task's id, in hex
 * @param {string} [secret] from `seal`; missing if an older client submitted the task
 */
export async function openResult(jwe, wallet, context, digest, task, secret) {
  if (!secret) return openSealed(jwe, wallet, context);
  const derived = await resultKeyAndIv(secret, task, digest);
  const parts = decodeEnvelope(jwe);
  if (!bytesEqual(parts.iv, derived.subarray(32))) return openSealed(jwe, wallet, context); // the server used a random key
  // Only iv, ciphertext and tag are certified. The node may have changed the other fields, so use our own AAD.
  return openWithKey({ ...parts, aad: context }, derived.slice(0, 32), context);
}

/**
 * Decrypt a log that did not come from its executor. Only the derived key counts: anybody can seal to our RSA key.
 * @param {Jwe} jwe @param {string} secret from `seal` @param {Octets} context
 */
export async function openRelayedLog(jwe, secret, context) {
  const hmacKey = await subtleCrypto().importKey("raw", unhex(secret), { name: "HMAC", hash: "SHA-256" }, false, ["sign"]);
  return openWithKey(decodeEnvelope(jwe), await subtleCrypto().sign("HMAC", hmacKey, utf8("edgora log key")), context);
}

/**
 * Decrypt an envelope whose key is wrapped for our wallet.
 * @param {Jwe} jwe
 * @param {Wallet} wallet
 * @param {Octets} context the expected AAD, from `sealContext`
 */
export async function openSealed(jwe, wallet, context) {
  const parts = decodeEnvelope(jwe);
  const keyId = hex0x(wallet.rsaKeyId);
  const recipient = jwe.recipients.find(({ header }) => header.kid === keyId);
  if (!recipient) throw badSeal(`the envelope is not sealed to ${keyId}`);
  let key;
  try {
    key = await subtleCrypto().decrypt(OAEP, wallet.privateRsaKey, fromBase64url(recipient.encrypted_key, "encrypted_key"));
  } catch {
    throw badSeal(`the content key for ${keyId} does not unwrap`);
  }
  return openWithKey(parts, key, context);
}

/**
 * @param {ReturnType<typeof decodeEnvelope>} parts
 * @param {BufferSource} rawKey the content key
 * @param {Octets} context
 */
async function openWithKey({ aad, iv, sealed }, rawKey, context) {
  if (!bytesEqual(aad, context)) throw badSeal("the envelope was sealed for another task, device, module, chain or consortium");
  try {
    const key = await subtleCrypto().importKey("raw", rawKey, "AES-GCM", false, ["decrypt"]);
    return new Uint8Array(await subtleCrypto().decrypt({ name: "AES-GCM", iv, additionalData: jweAad(aad) }, key, sealed));
  } catch {
    throw badSeal("the sealed content was changed: its tag does not match");
  }
}
