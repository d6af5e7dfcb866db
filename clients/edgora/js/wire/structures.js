// The wire structures that a UE needs. They mirror edgora.wire.ledger.blocks, market, genesis, metadata and inputs,
// which document the fields. A structure's fields are encoded in the order in which they stand here.

import { list, octets, optional, structure, text, typedStructure, uint, bigUint, anything } from "./shapes.js";

/** @import { Packed } from "./msgpack.js" */
/** @template S @typedef {import("./shapes.js").ValueOf<S>} ValueOf */

const address = octets(20);
const digest = octets(32);
const signature = octets(65);
/** @type {import("./shapes.js").Shape<number>} a limit of 64 bits, which need not be exact beyond 2^53 */
const bigNumber = { read: (value) => Number(bigUint(64).read(value)), write: (value) => value };

// The kinds of transaction.
export const KIND = { TASK: 2, RESULT_HASH: 4, SETTLEMENT: 5, CANCEL: 11, DISPUTE: 12, REFUTE: 21 };
export const COMMIT_PHASE = 2; // the vote phase of a commit certificate
export const EXECUTED_PHASE = 3; // that of an attestation, whose signatures are over Executed
// How a run ended, by code.
export const RESULT_CODES = [
  "OK", "TRAP", "OUT_OF_FUEL", "MEMORY", "OUTPUT", "WALL", "BAD_INPUT", "BAD_MODULE", "UNAVAILABLE", "NO_KEY", "SLOW", "CANCELLED",
];

// ---- the ledger

export const Tx = typedStructure("Tx", {
  kind: uint(16), sender: address, lane: uint(32), seq: bigUint(64), validUntil: bigUint(64), payload: octets(),
});
export const SignedTx = structure("SignedTx", { tx: Tx, signature });

/** @typedef {ValueOf<typeof Header>} HeaderFields */
export const Header = typedStructure("Header", {
  epoch: bigUint(64), height: bigUint(64), parent: digest, txRoot: digest, txCount: uint(32), execHeight: bigUint(64), stateRoot: digest,
  receiptRoot: digest, receiptCount: uint(32), nextEpoch: digest, timeMs: bigUint(64), proposer: address,
});
export const Vote = typedStructure("Vote", { phase: uint(8), epoch: bigUint(64), view: bigUint(64), height: bigUint(64), blockHash: digest });
export const Executed = typedStructure("Executed", { headerHash: digest });
export const Receipt = typedStructure("Receipt", { txHash: digest, height: bigUint(64), index: uint(32), code: uint(16), output: octets() });

/** @typedef {ValueOf<typeof Certificate>} CertificateFields */
export const Certificate = structure("Certificate", { vote: Vote, bitmap: bigUint(64), signatures: list(signature) });

const Member = structure("Member", { address, server: uint(16), linkKey: octets(), endpoint: text });
export const Members = list(Member);
export const Epoch = typedStructure("Epoch", { epoch: bigUint(64), firstHeight: bigUint(64), validatorsHash: digest, paramsHash: digest });

/** @typedef {ValueOf<typeof Handover>} HandoverFields an epoch's certified last header, and the next validators */
export const Handover = structure("Handover", { header: Header, certificate: Certificate, members: Members });

/** @typedef {ValueOf<typeof TxProof>} TxProofFields */
export const TxProof = structure("TxProof", {
  tx: SignedTx, index: uint(32), path: list(digest), headers: list(Header), certificate: Certificate,
});

/** @typedef {ValueOf<typeof ReceiptProof>} ReceiptProofFields */
export const ReceiptProof = structure("ReceiptProof", {
  receipt: Receipt, leaf: uint(32), path: list(digest), headers: list(Header), certificate: Certificate,
});

// ---- the market

const offer = {
  ue: address, nonce: bigUint(64), moduleDigest: digest, inputDigest: digest, inputOctets: uint(32), outputOctets: uint(32),
  memoryPages: uint(16), fuelLimit: uint(48), price: uint(32), desiredMs: uint(32), deadlineMs: uint(48), resultKey: digest,
  keyCommit: digest, source: uint(16), flags: uint(8),
};
const FileRef = typedStructure("File", { id: digest, size: uint(64) });
const longPart = { finePrice: uint(32), runMs: uint(32), runs: uint(8), moduleBytes: uint(32), runtime: text, files: list(FileRef) };
const ShortOffer = typedStructure("Offer", offer);
const LongOffer = typedStructure("LongOffer", { ...offer, ...longPart }, FileRef.type);

/** @typedef {ValueOf<typeof LongPart>} LongFields what a long offer adds */
const LongPart = structure("LongOffer", longPart);
/** @typedef {ValueOf<typeof ShortOffer> & {long?: LongFields}} OfferFields */
/** An offer of either form. The long one has its further fields in `long`, as in the REST API. */
export const Offer = {
  /** @param {Packed} value @returns {OfferFields} */
  read(value) {
    const count = Object.keys(offer).length;
    if (!Array.isArray(value) || value.length <= count) return ShortOffer.read(value);
    return { ...ShortOffer.read(value.slice(0, count)), long: LongPart.read(value.slice(count)) };
  },
  /** @param {OfferFields} value */
  write: (value) => (value.long ? LongOffer.write({ ...value, ...value.long }) : ShortOffer.write(value)),
  /** @param {OfferFields} value @param {Uint8Array} domain */
  digest: (value, domain) => (value.long ? LongOffer.digest({ ...value, ...value.long }, domain) : ShortOffer.digest(value, domain)),
};
// The flags of an offer.
export const AUDITABLE = 1; // auditors may recompute the task
export const VERIFY = 4; // they always do, and the UE pays them
export const CHANNEL = 32; // the task is a pack of a channel
export const MEMBERS = 128; // only validators and admitted servers may be its source or executor

export const Computed = typedStructure("Computed", { offerId: digest, server: uint(16) });
export const Stored = typedStructure("Stored", { offerId: digest });
export const Upload = typedStructure("Upload", { content: digest });
export const Voucher = typedStructure("Voucher", { cap: bigUint(96), validUntil: uint(40) });
export const Exit = typedStructure("Exit", { nonce: uint(24), validUntil: uint(40) });
export const Move = typedStructure("Move", { nonce: uint(24), validUntil: uint(40), region: address });
export const VoucherPart = structure("VoucherPart", { cap: octets(12), validUntil: uint(40), signature });
export const TaskPayload = structure("TaskPayload", { offer: Offer, stored: signature, voucher: optional(VoucherPart) });
export const Cancel = structure("Cancel", { offerId: digest });
export const Dispute = structure("Dispute", { offerId: digest });
export const ResultHash = structure("ResultHash", {
  offerId: digest, code: uint(8), resultDigest: digest, fuelUsed: uint(48), cipherDigest: optional(digest),
  held: list(structure("HeldPart", { server: uint(16), seenMs: bigUint(64), signature })),
});

// ---- the ledger's state. A last argument `true` reads a record's first fields and ignores the rest.

const pairs = list(list(octets())); // every [key, value] in a key's hash bucket
const certifiedChain = { headers: list(Header), certificate: Certificate };
export const StateProof = structure("StateProof", { key: octets(), height: bigUint(64), pairs, path: list(digest), ...certifiedChain });

/** @typedef {ValueOf<typeof StateProofs>} StateProofsFields */
export const StateProofs = structure("StateProofs", {
  height: bigUint(64), values: list(structure("StateValue", { key: octets(), pairs, path: list(digest) })), ...certifiedChain,
});

const Advert = structure("Advert", {
  speed: uint(48), capacity: uint(48), slots: uint(16), ask: uint(32), uplink: uint(40), forward: bigUint(64), untilMs: uint(48),
  tip: optional(digest),
});

/** @typedef {ValueOf<typeof ServerTerms>} ServerTermsFields */
export const ServerTerms = structure("ServerTerms", {
  id: uint(16), signer: address, metaHash: digest, registered: anything, leaving: anything, tip: optional(digest),
  advert: optional(Advert), advertMs: uint(48), fit: anything, credit: uint(48),
}, true);

/** @typedef {ValueOf<typeof Terms>} TermsFields what a long advert adds */
export const Terms = structure("Terms", {
  fineAsk: uint(64), cores: uint(32), memoryMib: uint(32), runtimes: list(list(text)),
  limits: structure("TaskLimits", {
    fuel: uint(48), runMs: uint(32), memoryPages: uint(16), outputBytes: uint(32), moduleBytes: uint(32), fileBytes: bigNumber,
  }, true),
}, true);
export const ProvenAccount = structure("ProvenAccount", {
  ue: address, balance: octets(12), spent: octets(12), reserved: octets(12), unfinished: uint(32), shortfall: octets(12),
  voucher: optional(VoucherPart),
}, true);

// ---- genesis document and server metadata

/** @typedef {ValueOf<typeof Genesis>} GenesisFields */
const genesis = {
  version: uint(8), consortiumId: bigUint(64), chainId: bigUint(64),
  validators: list(structure("GenesisValidator", { address, linkKey: octets() })),
  servers: list(structure("GenesisServer", { id: uint(16), signer: address, metaHash: digest })),
  deployer: address, consensus: anything, market: list(anything), engine: text,
  timeMs: bigUint(64), minStakeGwei: uint(32), unbondDelayS: uint(32),
};
export const Genesis = structure("Genesis", genesis, true); // the parameters of work rounds may follow
export const RegionGenesis = structure("RegionGenesis", { ...genesis, work: anything, regions: address });
export const ServerMetadata = structure("ServerMetadata", { endpoint: text, publicUrl: text, rsaSpki: octets(), linkKey: octets() });

// ---- plaintexts of sealed envelopes

export const TaskInput = structure("TaskInput", { args: octets(), data: octets() });
export const ProgramOutput = structure("ProgramOutput", {
  stdout: octets(), exitStatus: optional(uint(32)), files: list(structure("OutputFile", { path: text, content: octets() })),
});
export const RunLog = structure("RunLog", { reason: text, exitStatus: optional(uint(32)), stderr: octets() }, true);
// What follows in the log of a program.
export const RunFigures = structure("RunLog", {
  reason: anything, exitStatus: anything, stderr: anything, peakMemory: uint(48), memoryWanted: bigNumber, outputWanted: bigNumber, cpuMs: uint(48),
}, true);
