// Verifies what nodes claim about the ledger.
//
// The root of trust is the genesis id. The user pins it, or the client takes it from the first node that answers. The
// genesis document hashes to that id and names the first validators. The validators of each epoch certify those of the
// next. The client believes a statement about the ledger only if a quorum of its epoch signed it. This includes each
// server's terms, such as its price and the hash of its key document (its URLs and public keys).

import { bigEndian, concat, hex0x, bytesEqual, unhex, utf8 } from "../wire/bytes.js";
import { handoverError, receiptError, stateError, transactionError } from "./certificates.js";
import { EdgoraError, refused, untrusted } from "../wire/errors.js";
import { keccak } from "../wire/hashing.js";
import { FINE_PER_WHOLE } from "../wire/prices.js";
import { contractAddresses } from "./region.js";
import { isSignedBy, recoverSigner, ZERO_ADDRESS } from "./wallet.js";
import { decode, domainSeparator, encode } from "../wire/shapes.js";
import {
  Computed, Genesis, Handover, KIND, Offer, ReceiptProof, RESULT_CODES, ResultHash, ServerMetadata, ServerTerms, StateProof, StateProofs, Stored,
  Terms, Tx, TxProof,
} from "../wire/structures.js";

/** @import { Octets } from "../wire/bytes.js" */
/** @import { Shape } from "../wire/shapes.js" */
/** @import { CertificateFields, HandoverFields, OfferFields, ServerTermsFields, TermsFields } from "../wire/structures.js" */

/** @typedef {{key: string, height: bigint, value: Octets | null}} ProvenValue a value of the ledger's state; its key in 0x-hex */
/**
 * @typedef {{name: string, kind: string, tx_hash: string, proof: string}} StatedProof a proof as it appears in the REST
 *   API and in saved proof documents
 */

/**
 * @typedef {object} CertifiedResult a result that a quorum of the consortium certified
 * @property {number} code
 * @property {string} codeName
 * @property {boolean} executorCounts whether the executor is shown to be a validator or an admitted server
 * @property {Octets} resultDigest
 * @property {Octets} cipherDigest
 * @property {number} fuelUsed
 * @property {number} executor server id
 * @property {number} height the height of the block that contains the result
 * @property {number} spent what the executor says that the run's processor time was worth, in fuel
 * @property {() => Uint8Array} runAddress of the key that proves the run. Only a server that ran the task has that key
 */

/** @template T @param {StatedProof} item @param {Shape<T>} shape */
function decodeProof(item, shape) {
  try {
    return decode(shape, unhex(item.proof));
  } catch (error) {
    if (!(error instanceof EdgoraError)) throw error;
    throw untrusted(`proof of ${item.name}: ${error.detail}`, { field: "proof" });
  }
}

/** A proof is from an epoch whose validators are not known yet. Fetch the handovers up to `epoch` and retry. */
export class LaterEpoch extends EdgoraError {
  /** @param {bigint} epoch */
  constructor(epoch) {
    super("untrusted", `nobody proves who the validators of epoch ${epoch} are`, { field: "proof" });
    this.epoch = epoch;
  }
}

/** Return the newest epoch among the certificates of these proofs. @param {StatedProof[]} proofs */
export const newestEpoch = (proofs) =>
  proofs.map((item) => (item.kind === "receipt" ? decodeProof(item, ReceiptProof) : decodeProof(item, TxProof)).certificate.vote.epoch)
    .reduce((a, b) => (a > b ? a : b), 0n);

/** The key of a server's terms in the ledger's state, in 0x-hex. @param {number} server */
const serverStateKey = (server) => hex0x(concat(utf8("m/s/"), bigEndian(server, 2)));

/** The key of the terms that a long advert adds. @param {number} server */
const longTermsKey = (server) => hex0x(concat(utf8("m/o/"), bigEndian(server, 2)));

/** What the client has verified about one consortium: its genesis document, validators and servers. */
export class Trust {
  /** @type {Map<number, {height: bigint, terms: ServerTermsFields}>} the newest proven terms of each server */
  #terms = new Map();
  /** @type {Map<number, {height: bigint, terms: TermsFields | null}>} the same for the terms of long adverts */
  #longTerms = new Map();
  /** @type {HandoverFields[]} the verified handovers; entry i ended epoch i */
  #decodedHandovers = [];
  /** @type {string[]} the same handovers in 0x-hex */
  handovers = [];

  /**
   * Start from a genesis document in 0x-hex. Throws if its id is not the pinned one.
   * @param {string} document
   * @param {string | null} pinned genesis id; null accepts any
   */
  constructor(document, pinned) {
    const octets = unhex(document);
    const genesis = decode(Genesis, octets);
    this.genesis = genesis;
    this.document = document;
    this.digest = keccak(octets);
    this.id = hex0x(this.digest);
    if (pinned !== null && this.id !== pinned) {
      throw untrusted(`the node's genesis id is ${this.id}, pinned is ${pinned}`, {
        field: "genesis_id", fix: "use a node of the pinned consortium, or forget the pin if the deployment was made anew",
      });
    }
    this.validators = genesis.validators.map(({ address }) => address); // of the newest epoch that is known
    const { contract, sharedContract } = contractAddresses(octets, this.digest);
    this.contract = contract;
    this.sharedContract = sharedContract; // the contract shared with other consortia; null if this one has its own
    // The EIP-712 domain separators: `domain` for what the ledger checks, `market` for what the contract checks.
    this.domain = domainSeparator("EdgeLedger", genesis.consortiumId, this.digest);
    this.market = domainSeparator("EdgoraMarket", genesis.chainId, this.digest, this.contract);
    const [keepMs, , marginMs, exitDelayS, gasPrice = 0] = genesis.market.slice(15); // the last fields of edgora.wire.market.gas.PricedParams
    this.keepMs = Number(keepMs); // how long servers keep a result after its task has ended
    this.marginMs = Number(marginMs); // safety margin for the difference between ledger time and chain time
    this.exitDelayS = Number(exitDelayS); // how long a user waits to withdraw a deposit
    this.gasPrice = Number(gasPrice); // gwei per million gas; 0 means that settling is free
  }

  /** The newest epoch whose validators are known. */
  get epoch() {
    return BigInt(this.#decodedHandovers.length);
  }

  /** Verify a handover in 0x-hex, and advance to the next epoch's validators. @param {string} proof */
  addHandover(proof) {
    const handover = decode(Handover, unhex(proof));
    const failure = handoverError(handover, this.validators, this.domain, this.epoch);
    if (failure) throw untrusted(`handover to epoch ${this.epoch + 1n}: ${failure}`, { field: "handover" });
    this.#decodedHandovers.push(handover);
    this.handovers.push(proof);
    this.validators = handover.members.map(({ address }) => address);
  }

  /**
   * Return the validators, domain and epoch against which to verify this certificate.
   * @param {CertificateFields} certificate
   * @returns {[Uint8Array[], Uint8Array, bigint]}
   */
  #verifyingContext({ vote: { epoch, height } }) {
    if (epoch > this.epoch) throw new LaterEpoch(epoch);
    if (epoch < this.epoch && height > this.#decodedHandovers[Number(epoch)].header.height) {
      throw untrusted(`epoch ${epoch} ended before height ${height}`, { field: "proof" });
    }
    const validators = epoch ? this.#decodedHandovers[Number(epoch) - 1].members : this.genesis.validators;
    return [validators.map(({ address }) => address), this.domain, epoch];
  }

  /**
   * Return the id of the server that signs with this address.
   * @param {Uint8Array} address
   * @returns {number | undefined}
   */
  #serverOf(address) {
    const members = this.#decodedHandovers.flatMap((handover) => handover.members);
    return this.genesis.servers.find(({ signer }) => bytesEqual(signer, address))?.id
      ?? members.find((member) => bytesEqual(member.address, address))?.server
      ?? [...this.#terms].find(([, { terms }]) => bytesEqual(terms.signer, address))?.[0];
  }

  /**
   * Return a server's RSA key. Throws unless its key document is the certified one.
   * @param {any} server as the REST API lists it
   * @returns {Octets}
   */
  serverKey(server) {
    if (!server.keys) throw refused(`server ${server.id} has published no key document yet`, { field: "source" });
    return decodeKeyDocument(server, this.#serverRecord(server.id)?.metaHash).rsaSpki;
  }

  /**
   * Return a server's certified record: from a state proof if there is one, else from the genesis document.
   * @param {number} server
   */
  #serverRecord(server) {
    return this.#terms.get(server)?.terms ?? this.genesis.servers.find(({ id }) => id === server);
  }

  /**
   * Verify a state proof in 0x-hex and return its values. `multiKey` selects the format with several keys.
   * @param {string} proof
   * @param {{multiKey: boolean}} format
   * @returns {ProvenValue[]}
   */
  verifyStates(proof, { multiKey }) {
    const octets = unhex(proof);
    const single = multiKey ? null : decode(StateProof, octets);
    const decoded = single ? { ...single, values: [single] } : decode(StateProofs, octets);
    const failure = stateError(decoded, ...this.#verifyingContext(decoded.certificate));
    if (failure) throw untrusted(`state proof: ${failure}`, { field: "proof" });
    return decoded.values.map(({ key, pairs }) => {
      const pair = pairs.find(([pairKey]) => bytesEqual(pairKey, key)); // `pairs` is the key's whole hash bucket
      return { key: hex0x(key), height: decoded.height, value: pair ? pair[1] : null };
    });
  }

  /**
   * Return the listed servers with their terms, keys, URLs and liveness replaced by certified values. Load and
   * reputation stay as the node reported them.
   * @param {any[]} listed
   * @param {ProvenValue[]} proofs
   * @param {number} nowMs
   * @returns {any[]}
   */
  verifyServers(listed, proofs, nowMs) {
    const proven = new Map(proofs.map((proof) => [proof.key, proof]));
    for (const id of new Set([...listed, ...this.genesis.servers].map((server) => server.id))) {
      const proof = proven.get(serverStateKey(id));
      if (!proof?.value) throw untrusted(`the node does not prove what server ${id} asks`, { field: "servers" });
      const cached = this.#terms.get(id);
      if (!cached || cached.height <= proof.height) this.#terms.set(id, { height: proof.height, terms: decode(ServerTerms, proof.value) });
      const long = proven.get(longTermsKey(id));
      if (long && (this.#longTerms.get(id)?.height ?? 0n) <= long.height) {
        this.#longTerms.set(id, { height: long.height, terms: long.value && decode(Terms, long.value) });
      }
    }
    return listed.map((server) => asCertified(server, /** @type {ServerTermsFields} */ (this.#terms.get(server.id)?.terms), nowMs));
  }

  /**
   * Set `terms` of a server from `verifyServers` to its newest proven terms. They are null if it has none,
   * or if they belong to another advert.
   * @param {any} server
   */
  withTerms(server) {
    const terms = this.#longTerms.get(server.id)?.terms;
    return { ...server, terms: terms && Math.ceil(terms.fineAsk / FINE_PER_WHOLE) === server.advert?.ask ? terms : null };
  }

  /** The height of the newest proof of a server's record. @param {number} server */
  provenHeightOf(server) {
    return this.#terms.get(server)?.height ?? 0n;
  }

  /** The certified address with which a server signs; empty if none is known. @param {number} server */
  signerOf(server) {
    return new Uint8Array(this.#serverRecord(server)?.signer ?? []);
  }

  /**
   * Throw unless `stored` is the signature of the source, the server that took the upload, that it keeps the input.
   * @param {OfferFields} offer
   * @param {Uint8Array} stored
   */
  checkStored(offer, stored) {
    const source = this.#serverRecord(offer.source);
    const digest = Stored.digest({ offerId: Offer.digest(offer, this.market) }, this.domain);
    if (!source || !isSignedBy(digest, stored, source.signer)) {
      throw untrusted(`Stored is not signed by server ${offer.source}`, { field: "stored" });
    }
  }

  /**
   * Return the task's certified result whose sealed form has `cipherDigest`, or null if the proofs contain none.
   *
   * Two proofs are needed: the transaction proof shows what was filed, and the receipt proof shows that the ledger
   * accepted it. Results filed by auditors have a different digest.
   * @param {string} task
   * @param {string} cipherDigest
   * @param {StatedProof[]} proofs
   * @returns {CertifiedResult | null}
   */
  certifiedResult(task, cipherDigest, proofs) {
    for (const { filed, sender, height, counts } of this.#acceptedFilings(task, proofs)) {
      const executor = this.#serverOf(sender);
      if (!filed.cipherDigest || hex0x(filed.cipherDigest) !== cipherDigest || executor === undefined) continue;
      const { code, resultDigest, fuelUsed } = filed;
      const own = filed.held.find(({ server }) => server === executor);
      return {
        code, codeName: RESULT_CODES[code] ?? String(code), resultDigest, cipherDigest: filed.cipherDigest, fuelUsed, executor, height,
        executorCounts: counts, spent: Number(own?.seenMs ?? 0), runAddress: () => this.#runAddress(filed.offerId, own),
      };
    }
    return null;
  }

  /**
   * Return the other servers whose certified filings among `proofs` say that they computed the same result.
   * @param {string} task
   * @param {CertifiedResult} result
   * @param {StatedProof[]} proofs
   */
  confirmingServers(task, result, proofs) {
    return [...this.#confirmations(task, result, proofs).keys()].sort((a, b) => a - b);
  }

  /**
   * Say why the executor and the servers that confirm it in `proofs` do not verify a result. Null if they do.
   * @param {string} task
   * @param {CertifiedResult} result
   * @param {StatedProof[]} proofs
   * @param {number} needed
   */
  doubtOf(task, result, proofs, needed) {
    const servers = new Map([[result.executor, result.executorCounts], ...this.#confirmations(task, result, proofs)]);
    const strangers = [...servers.keys()].filter((server) => !servers.get(server));
    if (servers.size - strangers.length >= needed) return null;
    const doubt = `${servers.size - strangers.length} of ${needed} servers are shown to have computed it`;
    if (!strangers.length) return doubt;
    return `${doubt}: server ${strangers.join(" and ")} filed the same, but was neither a validator nor admitted, and ` +
      "anybody can register such servers";
  }

  /**
   * Return whether each confirming server counts towards f + 1.
   * @param {string} task
   * @param {CertifiedResult} result
   * @param {StatedProof[]} proofs
   */
  #confirmations(task, result, proofs) {
    const [auditDigest, runAddress] = [keccak(result.resultDigest, result.cipherDigest), result.runAddress()];
    /** @type {Map<string, [number, boolean]>} by sender */
    const servers = new Map();
    for (const { filed, sender, counts } of this.#acceptedFilings(task, proofs)) {
      const agrees = filed.code === result.code && filed.fuelUsed === result.fuelUsed && bytesEqual(filed.resultDigest, auditDigest);
      if (!agrees || filed.held.length !== 1) continue;
      // A server that joined later may be unknown here. The ledger has checked that the number is the sender's.
      const [part] = filed.held;
      const isOther = part.server !== result.executor && (this.#serverOf(sender) ?? part.server) === part.server;
      const hasRun = !bytesEqual(runAddress, ZERO_ADDRESS) && bytesEqual(this.#runAddress(filed.offerId, part), runAddress);
      if (isOther && hasRun) servers.set(hex0x(sender), [part.server, counts]);
    }
    return new Map(servers.values());
  }

  /** The signer of a server's proof of its run. @param {Octets} offerId @param {{server: number, signature: Octets}} [part] */
  #runAddress(offerId, part) {
    return part ? recoverSigner(Computed.digest({ offerId, server: part.server }, this.domain), part.signature) : ZERO_ADDRESS;
  }

  /** Verify and yield the task's filings that the ledger accepted. @param {string} task @param {StatedProof[]} proofs */
  *#acceptedFilings(task, proofs) {
    const filings = proofs.filter(({ name }) => name === "RESULT_HASH");
    for (const item of filings.filter(({ kind }) => kind === "receipt")) {
      const transaction = filings.find(({ kind, tx_hash }) => kind === "tx" && tx_hash === item.tx_hash);
      if (!transaction) continue;
      const receiptProof = decodeProof(item, ReceiptProof);
      const txProof = decodeProof(transaction, TxProof);
      const receiptFailure = receiptError(receiptProof, ...this.#verifyingContext(receiptProof.certificate));
      if (receiptFailure) throw untrusted(`receipt proof: ${receiptFailure}`, { field: "proof" });
      const txFailure = transactionError(txProof, ...this.#verifyingContext(txProof.certificate));
      if (txFailure) throw untrusted(`transaction proof: ${txFailure}`, { field: "proof" });
      const { tx } = txProof.tx;
      const { receipt } = receiptProof;
      // Skip a filing whose receipt is of another transaction, or that the ledger refused (a code other than 0).
      if (!bytesEqual(Tx.digest(tx, this.domain), receipt.txHash) || receipt.code || tx.kind !== KIND.RESULT_HASH) continue;
      const filed = decode(ResultHash, tx.payload);
      // The output begins with the kind. Rules before version 4 add nothing to that, and admit nobody.
      const [validators] = this.#verifyingContext(txProof.certificate);
      const counts = receipt.output.length > 2 ? receipt.output[2] === 1 : validators.some((address) => bytesEqual(address, tx.sender));
      if (hex0x(filed.offerId) === task) yield { filed, sender: tx.sender, height: Number(txProof.headers[0].height), counts };
    }
  }
}

/**
 * Decode a server's key document. Throws if its hash is not the certified one.
 * @param {any} server
 * @param {Octets | undefined} certified the certified hash
 */
function decodeKeyDocument({ id, keys }, certified) {
  const octets = unhex(keys.document);
  if (!certified || !bytesEqual(keccak(octets), certified)) {
    throw untrusted(`the key document of server ${id} is not the certified one`, { field: "source" });
  }
  return decode(ServerMetadata, octets);
}

/** Overwrite a listed server's claims with its certified terms. @param {any} server @param {ServerTermsFields} terms @param {number} nowMs */
function asCertified(server, { advert, credit, fit, leaving, metaHash, registered, signer }, nowMs) {
  const metadata = server.keys && decodeKeyDocument(server, metaHash);
  return {
    ...server,
    signer: hex0x(signer),
    live: Boolean(advert && advert.capacity > 0 && advert.untilMs > nowMs && fit && registered && !leaving && server.may_sell !== false),
    credit,
    advert: advert && { ...advert, forward: String(advert.forward), until_ms: advert.untilMs },
    keys: metadata && { ...server.keys, public_url: metadata.publicUrl, network_url: metadata.endpoint },
  };
}

/**
 * Copy a value with other names for its fields, and other values at its leaves.
 * @param {any} value @param {(name: string) => string} rename @param {(leaf: any, name: string) => unknown} convert @returns {any}
 */
function converted(value, rename, convert, name = "") {
  if (typeof value !== "object" || value instanceof Uint8Array) return convert(value, name);
  if (Array.isArray(value)) return value.map((item) => converted(item, rename, convert));
  const fields = Object.entries(value).filter(([, item]) => item !== null && item !== undefined);
  return Object.fromEntries(fields.map(([key, item]) => [rename(key), converted(item, rename, convert, key)]));
}

/** Convert an offer to its REST form: names in snake case, bytes as 0x-hex. @param {OfferFields} offer */
export const offerBody = (offer) =>
  converted(offer, (name) => name.replace(/[A-Z]/g, (letter) => `_${letter.toLowerCase()}`),
    (leaf) => (leaf instanceof Uint8Array ? hex0x(leaf) : typeof leaf === "bigint" ? Number(leaf) : leaf));

/** Parse an offer from its REST form. @param {object} body @returns {OfferFields} */
export const offerOf = (body) =>
  decode(Offer, encode(Offer, converted(body, (name) => name.replace(/_([a-z])/g, (_, letter) => letter.toUpperCase()),
    (leaf, name) => (typeof leaf === "string" && name !== "runtime" ? unhex(leaf) : leaf))));
