// Builds the proof document that `edgora verify` reads (edgora.client.proofs). It contains no input, output or key.

import { hex0x } from "../wire/bytes.js";
import { newestEpoch, offerBody } from "../keys/trust.js";

/** @import { CertifiedResult, StatedProof, Trust } from "../keys/trust.js" */
/** @import { OfferFields } from "../wire/structures.js" */

/** @param {StatedProof} item */
const proofItem = ({ name, kind, tx_hash, proof }) => ({ name, kind, tx_hash, proof });

/**
 * Return the document for one task, with the handovers that lead from the genesis validators to those of its proofs.
 * @param {Trust} trust
 * @param {{task: string, offer: OfferFields, certified: CertifiedResult, proofs: StatedProof[], confirmations?: StatedProof[]}} delivery
 * @param {string} salt lets any holder of the proof check a result file, and also test guesses of a short result
 * @param {{rows: number, above: string, below: string} | null} strip set if the task is one strip of a large picture
 * @param {{exitStatus: number | null, files: Map<string, unknown>} | null} [written] set if it is a program with an output
 */
export function proofDocument(trust, { task, offer, certified, proofs, confirmations = [] }, salt, strip, written) {
  const items = proofs.filter(({ name }) => ["TASK", "RESULT_HASH", "SETTLEMENT"].includes(name));
  const handovers = trust.handovers.slice(0, Number(newestEpoch([...items, ...confirmations])));
  return {
    version: 1,
    genesis: trust.document,
    task,
    offer: offerBody(offer),
    cipher_digest: hex0x(certified.cipherDigest),
    salt,
    proofs: items.map(proofItem),
    ...(strip ? { strip } : {}),
    ...(handovers.length ? { handovers } : {}),
    ...(confirmations.length ? { confirmations: confirmations.map(proofItem) } : {}),
    ...(written ? { written: { exit_status: written.exitStatus, files: [...written.files.keys()] } } : {}),
  };
}
