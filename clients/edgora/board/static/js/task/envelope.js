// The "Envelope" section of a task: whose RSA key sealed it, who else may open it, and its sizes and hashes.
// All of it is on the ledger or in the servers' public key documents. No ciphertext or wrapped key is asked for.

import { hex0x, unhex } from "../../edgora/wire/bytes.js";
import { keccak } from "../../edgora/wire/hashing.js";
import { copyableHex, factList, formatBytes, formatInteger, h } from "../dom.js";
import { accountLink, linkList, serverLink } from "../links.js";

const SPKI_OVERHEAD_BYTES = 38; // of an RSA key's DER, beside its modulus
const fingerprint = (spki) => hex0x(keccak(unhex(spki))); // the `kid` by which an envelope names the key

// `servers` is the node's list of them, or null while it is not known.
export function drawEnvelope({ task, events, servers }) {
  const { offer, result } = task;
  const withKey = (id) => {
    const key = servers?.find((server) => server.id === id)?.keys?.rsa_spki;
    return [serverLink(id), key ? [`, whose public key today is RSA-${8 * (key.length / 2 - 1 - SPKI_OVERHEAD_BYTES)} with the fingerprint `, copyableHex(fingerprint(key), "fingerprint of the RSA key")] : null];
  };
  const dataOf = (type) => events.filter((event) => event.type === type).map(({ data }) => data);
  const others = (ids) => [...new Set(ids)].filter((id) => id !== null && id !== offer.source);
  const executors = others([...dataOf("TaskAssigned").map(({ executor }) => executor), task.executor]);
  const auditors = others(dataOf("AuditDrawn").flatMap((draw) => draw.auditors.map(({ server }) => server)));
  return [
    h("p", { class: "muted" }, "The device encrypts its input with AES-256-GCM, under a key that only a server's RSA key opens (RSA-OAEP). That server passes the key on in the same way, to those whom the ledger names. The ledger holds only hashes."),
    factList([
      ["Sealed by", accountLink(offer.ue)], ["Sealed for", withKey(offer.source)],
      ...executors.map((id) => ["Passed on, if it answered, to run it", withKey(id)]), ...auditors.map((id) => ["Passed on, if it answered, to audit it", withKey(id)]),
      ["Run at the source", task.executor === offer.source ? "yes, so the run needed no other key" : null],
      ["Sealed input", [`${formatInteger(offer.input_octets)} bytes, with the hash `, copyableHex(offer.input_digest, "digest of the sealed input")]],
      ["Its AES key", ["secret; the offer commits to it by ", copyableHex(offer.key_commit, "commitment to the input's key")]],
      ["Result's RSA key", ["the device's own, with the fingerprint ", copyableHex(offer.result_key, "hash of the result key")]],
      ["Sealed result", result?.cipher_digest ? [`at most ${formatBytes(offer.output_octets)} of output, with the hash `, copyableHex(result.cipher_digest, "digest of the sealed result")] : null],
      ["Kept, still sealed, by", result?.holders.length ? linkList(result.holders, serverLink) : null],
    ]),
  ];
}
