// Checks of certificates and proofs (ledger.md 8 and 15). They trust a list of validators and nothing else.
// `domain` is the ledger's EIP-712 domain separator; `epoch` is the period in which those validators vote.
//
// Each `...Error` function returns null if the check passes, or else one sentence that says what is wrong.

import { bigEndian, concat, hex0x, bytesEqual } from "../wire/bytes.js";
import { keccak, merkleVerify, NODE_PREFIX } from "../wire/hashing.js";
import { isSignedBy } from "./wallet.js";
import { encode } from "../wire/shapes.js";
import { COMMIT_PHASE, EXECUTED_PHASE, Epoch, Executed, Header, Members, Receipt, Tx, Vote } from "../wire/structures.js";

/** @import { CertificateFields as Certificate, HandoverFields, HeaderFields, ReceiptProofFields, StateProofsFields, TxProofFields } from "../wire/structures.js" */

/** @typedef {{headers: HeaderFields[], certificate: Certificate}} HeaderChain */

/** The most Byzantine validators that a set of n tolerates. @param {number} n */
export const maxFaulty = (n) => Math.floor((n - 1) / 3);

/** The number of votes that a certificate needs among n validators. @param {number} n */
export const quorum = (n) => Math.floor((n + maxFaulty(n)) / 2) + 1;

/**
 * Check that a quorum of the validators signed the certificate's vote.
 * @param {Certificate} certificate
 * @param {Uint8Array[]} validators
 * @param {Uint8Array} domain
 * @param {Uint8Array} digest what they have signed
 */
function certificateError({ vote, bitmap, signatures }, validators, domain, digest = Vote.digest(vote, domain)) {
  const signers = bitmap.toString(2).split("").reverse().flatMap((bit, index) => (bit === "1" ? [index] : []));
  const needed = quorum(validators.length);
  if (signers.some((index) => index >= validators.length)) {
    return `the certificate names signer ${signers.at(-1)}, the epoch has ${validators.length} validators`;
  }
  if (signers.length !== signatures.length) return `${signatures.length} signatures for ${signers.length} signers`;
  if (signers.length < needed) return `${signers.length} of ${needed} needed signatures`;
  const badSigner = signers.find((index, position) => !isSignedBy(digest, signatures[position], validators[index]));
  return badSigner === undefined ? null : `signature of validator ${badSigner} is not by ${hex0x(validators[badSigner]).slice(2)}`;
}

/**
 * Check that a quorum certified the last header, and that each header is the child of the previous one.
 * @param {HeaderChain} proof
 * @param {Uint8Array[]} validators
 * @param {Uint8Array} domain
 * @param {bigint} epoch
 */
function chainError({ headers, certificate }, validators, domain, epoch) {
  if (!headers.length) return "the proof holds no header";
  const hashes = headers.map(Header.hash);
  for (let index = 1; index < headers.length; index += 1) {
    const follows = bytesEqual(headers[index].parent, hashes[index - 1]) && headers[index].height === headers[index - 1].height + 1n;
    if (!follows) return "the proof's headers do not form a chain";
  }
  const last = headers[headers.length - 1];
  const { vote } = certificate;
  if (vote.phase !== COMMIT_PHASE || vote.epoch !== epoch || last.epoch !== epoch) {
    return `the certificate is phase ${vote.phase} of epoch ${vote.epoch}; a commit of epoch ${epoch} is needed`;
  }
  if (vote.height !== last.height || !bytesEqual(vote.blockHash, hashes[hashes.length - 1])) {
    return "the certificate signs a different block than the proof's last header";
  }
  return certificateError(certificate, validators, domain);
}

/**
 * Check that a quorum of `epoch` has executed a block with the results that the one header has.
 * @param {HeaderChain} proof
 * @param {Uint8Array[]} validators
 * @param {Uint8Array} domain
 * @param {bigint} epoch
 */
function attestationError({ headers, certificate }, validators, domain, epoch) {
  const [[header], { vote }] = [headers, certificate];
  if (headers.length !== 1 || header.epoch !== epoch || header.execHeight !== header.height) {
    return `an attestation needs one executed header of epoch ${epoch}`;
  }
  if (vote.epoch !== epoch || vote.view !== 0n || vote.height !== header.height || !bytesEqual(vote.blockHash, Header.hash(header))) {
    return "the certificate signs a different block than the proof's last header";
  }
  return certificateError(certificate, validators, domain, Executed.digest({ headerHash: vote.blockHash }, domain));
}

/**
 * Check that a quorum of `epoch` certified the epoch's last header, and that this header commits to the next
 * validators.
 * @param {HandoverFields} handover
 * @param {Uint8Array[]} validators
 * @param {Uint8Array} domain
 * @param {bigint} epoch
 */
export function handoverError({ header, certificate, members }, validators, domain, epoch) {
  const failure = chainError({ headers: [header], certificate }, validators, domain, epoch);
  if (failure) return failure;
  const validatorsHash = keccak(...members.map(({ address }) => address));
  const paramsHash = keccak(encode(Members, members));
  const nextEpochHash = Epoch.hash({ epoch: epoch + 1n, firstHeight: header.height + 1n, validatorsHash, paramsHash });
  return bytesEqual(nextEpochHash, header.nextEpoch) ? null : "the header names other validators for the next epoch";
}

/**
 * Check that a quorum certified the receipt.
 * @param {ReceiptProofFields} proof
 * @param {Uint8Array[]} validators
 * @param {Uint8Array} domain
 * @param {bigint} epoch
 */
export function receiptError(proof, validators, domain, epoch) {
  const check = proof.certificate.vote.phase === EXECUTED_PHASE ? attestationError : chainError;
  const failure = check(proof, validators, domain, epoch);
  if (failure) return failure;
  const [first] = proof.headers;
  const included = merkleVerify(Receipt.hash(proof.receipt), proof.leaf, first.receiptCount, proof.path, first.receiptRoot);
  return included ? null : "the receipt is not under the first header's receipt root";
}

/**
 * Check that the transaction, including its signature, is in a certified block.
 * @param {TxProofFields} proof
 * @param {Uint8Array[]} validators
 * @param {Uint8Array} domain
 * @param {bigint} epoch
 */
export function transactionError(proof, validators, domain, epoch) {
  const failure = chainError(proof, validators, domain, epoch);
  if (failure) return failure;
  const [first] = proof.headers;
  const leaf = concat(Tx.digest(proof.tx.tx, domain), proof.tx.signature);
  const included = merkleVerify(leaf, proof.index, first.txCount, proof.path, first.txRoot);
  return included ? null : "the transaction is not under the first header's transaction root";
}

const STATE_DEPTH = 12; // levels of the state's Merkle tree above its buckets
const BUCKET_PREFIX = Uint8Array.of(2); // sets a bucket's hash apart from an inner node's

/**
 * Compute the state root from a bucket (all key-value pairs in one leaf) and its Merkle path.
 * @param {StateProofsFields["values"][number]} value
 */
function stateRoot({ key, pairs, path }) {
  const lengthPrefixed = (/** @type {Uint8Array} */ octets) => [bigEndian(octets.length, 4), octets];
  const [high, low] = keccak(key);
  let index = (high * 256 + low) >> (16 - STATE_DEPTH); // the bucket: the first STATE_DEPTH bits of the key's hash
  let node = keccak(BUCKET_PREFIX, ...pairs.flat().flatMap(lengthPrefixed));
  for (const sibling of path) {
    node = index % 2 ? keccak(NODE_PREFIX, sibling, node) : keccak(NODE_PREFIX, node, sibling);
    index >>= 1;
  }
  return node;
}

/**
 * Check that a quorum certified a state that contains every bucket of the proof.
 * @param {StateProofsFields} proof
 * @param {Uint8Array[]} validators
 * @param {Uint8Array} domain
 * @param {bigint} epoch
 */
export function stateError(proof, validators, domain, epoch) {
  const failure = chainError(proof, validators, domain, epoch);
  if (failure) return failure;
  const [first] = proof.headers;
  const included = proof.values.every((value) => {
    const keys = value.pairs.map(([key]) => hex0x(key));
    const wellFormed = value.path.length === STATE_DEPTH && value.pairs.every((pair) => pair.length === 2) && new Set(keys).size === keys.length;
    return wellFormed && bytesEqual(stateRoot(value), first.stateRoot);
  });
  return included && first.execHeight === proof.height ? null : "bucket and path do not lead to the first header's state root";
}
