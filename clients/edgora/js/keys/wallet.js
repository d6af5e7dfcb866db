// The keys of a UE: secp256k1 for signing and RSA-3072, the sealing key, for decrypting. The key file has the same
// format as the command line's ~/.edgora/ue.key.

import { base64, concat, fromBase64, fromBigEndian, hex0x, bytesEqual, unhex } from "../wire/bytes.js";
import { EdgoraError, refused } from "../wire/errors.js";
import { keccak } from "../wire/hashing.js";
import * as secp from "../vendor/noble-secp256k1/index.js";

/** @import { Octets } from "../wire/bytes.js" */

export const OAEP = { name: "RSA-OAEP", hash: "SHA-256" };
const HALF_ORDER = 0x7fffffffffffffffffffffffffffffff5d576e7357a4501ddfe92f46681b20a0n; // of secp256k1; a greater s is refused (EIP-2)
const V_OFFSET = 27; // a signature's last byte, v, is this plus the recovery id (0 or 1)
export const ZERO_ADDRESS = new Uint8Array(20);
const PEM = /^\s*-----BEGIN PRIVATE KEY-----([A-Za-z0-9+/=\s]+)-----END PRIVATE KEY-----\s*$/;

/** Return WebCrypto. Throws on an insecure page, where browsers do not provide it. */
export function subtleCrypto() {
  const webCrypto = globalThis.crypto?.subtle;
  if (webCrypto) return webCrypto;
  throw new EdgoraError("insecure_page", "this page was not loaded over a secure connection, so the browser offers no cryptography", {
    field: "page", fix: "open it with https, or on the machine itself as http://127.0.0.1",
  });
}

/** @param {BufferSource} bytes @returns {Promise<Octets>} */
export const sha256 = async (bytes) => new Uint8Array(await subtleCrypto().digest("SHA-256", bytes));

/** Address of an uncompressed public key. @param {Uint8Array} point */
const addressOf = (point) => keccak(point.slice(1)).slice(12);

/**
 * Return the address that signed the digest, or the zero address if the signature is malformed.
 * @param {Uint8Array} digest
 * @param {Uint8Array} signature
 */
export function recoverSigner(digest, signature) {
  const recovery = signature[64] - V_OFFSET;
  if (signature.length !== 65 || (recovery !== 0 && recovery !== 1) || fromBigEndian(signature.slice(32, 64)) > HALF_ORDER) return ZERO_ADDRESS;
  try {
    const recovered = concat(Uint8Array.of(recovery), signature.slice(0, 64));
    return addressOf(secp.recoverPublicKey(recovered, digest, { prehash: false, isCompressed: false }));
  } catch {
    return ZERO_ADDRESS;
  }
}

/**
 * Whether this address signed the digest.
 * @param {Uint8Array} digest
 * @param {Uint8Array} signature
 * @param {Uint8Array} address
 */
export const isSignedBy = (digest, signature, address) => {
  const signer = recoverSigner(digest, signature);
  return !bytesEqual(signer, ZERO_ADDRESS) && bytesEqual(signer, address);
};

/** The parser's own error would quote the text, which may be secret. @param {string} text */
function parseKeyFile(text) {
  try {
    const file = JSON.parse(text);
    if (file.sealing_key_pem && file.signing_key) return file;
  } catch { /* told below */ }
  throw new TypeError(text.trim() ? "it is another kind of file, or cut off" : "it is empty");
}

export class Wallet {
  /**
   * @param {Octets} signingKey
   * @param {CryptoKey} privateRsaKey
   * @param {Octets} rsaSpki the public RSA key
   * @param {string} keyFile
   */
  constructor(signingKey, privateRsaKey, rsaSpki, keyFile) {
    this.signingKey = signingKey;
    this.privateRsaKey = privateRsaKey;
    this.rsaSpki = rsaSpki;
    /** The id of the RSA key in offers and envelopes. */
    this.rsaKeyId = keccak(rsaSpki);
    this.address = addressOf(secp.getPublicKey(signingKey, false));
    /** The key file's text. */
    this.keyFile = keyFile;
  }

  /** Generate new keys. The RSA key can take a few seconds on a phone. */
  static async generate() {
    const algorithm = { ...OAEP, modulusLength: 3072, publicExponent: Uint8Array.of(1, 0, 1) }; // 65,537
    const pair = await subtleCrypto().generateKey(algorithm, true, ["encrypt", "decrypt"]);
    const pkcs8 = new Uint8Array(await subtleCrypto().exportKey("pkcs8", pair.privateKey));
    const signingKey = secp.utils.randomSecretKey();
    const lines = base64(pkcs8).match(/.{1,64}/g) ?? [];
    const file = {
      version: 1,
      address: hex0x(addressOf(secp.getPublicKey(signingKey, false))),
      signing_key: hex0x(signingKey).slice(2),
      sealing_key_pem: `-----BEGIN PRIVATE KEY-----\n${lines.join("\n")}\n-----END PRIVATE KEY-----\n`,
    };
    return Wallet.load(JSON.stringify(file, null, 1));
  }

  /** Load the keys from the text of a key file. @param {string} text */
  static async load(text) {
    try {
      const file = parseKeyFile(text);
      const pem = PEM.exec(file.sealing_key_pem);
      if (!pem) throw new TypeError("its sealing key is not a PKCS #8 PEM");
      const privateRsaKey = await subtleCrypto().importKey("pkcs8", fromBase64(pem[1].replace(/\s/g, "")), OAEP, true, ["decrypt"]);
      const { n, e } = await subtleCrypto().exportKey("jwk", privateRsaKey);
      const publicKey = await subtleCrypto().importKey("jwk", { kty: "RSA", n, e }, OAEP, true, ["encrypt"]);
      const rsaSpki = new Uint8Array(await subtleCrypto().exportKey("spki", publicKey));
      const wallet = new Wallet(unhex(file.signing_key), privateRsaKey, rsaSpki, text);
      if (file.address !== hex0x(wallet.address)) throw new TypeError(`it names ${file.address}, its key is ${hex0x(wallet.address)}`);
      return wallet;
    } catch (error) {
      if (error instanceof EdgoraError && error.code === "insecure_page") throw error;
      throw refused(`the key file does not hold Edgora keys: ${error instanceof TypeError ? error.message : "it is damaged"}`, {
        field: "key", fix: "give the text of a file that edgora made, as ~/.edgora/ue.key",
      });
    }
  }

  /** Sign a digest. The signature is r || s || v. @param {Uint8Array} digest @returns {Promise<Octets>} */
  async sign(digest) {
    return signDigest(digest, this.signingKey);
  }
}

/**
 * Sign a digest. The signature is r || s || v.
 * @param {Uint8Array} digest
 * @param {Uint8Array} secret
 * @param {Uint8Array} [mark] enters the nonce (RFC 6979, 3.6), so that the signer can tell this signature from others
 */
export async function signDigest(digest, secret, mark) {
  const [recovery, ...rs] = await secp.signAsync(digest, secret, { prehash: false, format: "recovered", extraEntropy: mark });
  return Uint8Array.from([...rs, V_OFFSET + recovery]);
}

/** A key that signs the calls of one pack. */
export function newSigner() {
  const secret = crypto.getRandomValues(new Uint8Array(32));
  return { secret, address: addressOf(secp.getPublicKey(secret, false)) };
}
