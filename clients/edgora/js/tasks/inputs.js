// Uploading sealed inputs. An input goes to the source, the server that forwards it to the task's executor. If the
// source fails to, the client uploads it to the executor itself.

import { concat, fromBase64url, hex0x, unhex } from "../wire/bytes.js";
import { EdgoraError } from "../wire/errors.js";
import { LARGE_INPUT_OCTETS, reseal } from "../keys/sealing.js";
import { isUnnamedStranger, mayRead } from "../account/readers.js";
import { CACHE_TTL_MS } from "../account/session.js";
import { offerBody } from "../keys/trust.js";
import { pack } from "../wire/msgpack.js";
import { encode } from "../wire/shapes.js";
import { Offer } from "../wire/structures.js";

/** @import { Jwe } from "../keys/sealing.js" */
/** @import { SealedInput, Session, Report } from "../account/session.js" */
/** @import { OfferFields } from "../wire/structures.js" */

export const UPLOAD_TIMEOUT_MS = 60_000;
const STRANGER_TIMEOUT_MS = 2_000;
const MAX_CACHED_OCTETS = 64 * 1024 * 1024; // the most bytes of sealed inputs to keep in memory

/**
 * Upload a sealed input to a server.
 * @template T
 * @param {Session} session
 * @param {OfferFields} offer
 * @param {Jwe} envelope
 * @param {(text: string) => T} accept parses the answer; throws if it is invalid
 * @param {{node: string, timeoutMs: number, singlePass?: boolean}} options
 */
export async function uploadInput(session, offer, envelope, accept, options) {
  const id = Offer.digest(offer, session.trust.market);
  const query = `offer=${hex0x(id)}&${await session.uploadQuery(id)}`;
  const sent = session.hasLeanTransfers && offer.inputOctets > LARGE_INPUT_OCTETS
    ? { body: rawBody(offer, envelope, session.wallet.rsaSpki), contentType: "application/msgpack" }
    : { body: JSON.stringify({ offer: offerBody(offer), envelope, result_key: hex0x(session.wallet.rsaSpki) }) };
  return session.askSeveral("PUT", `/v1/inputs/${hex0x(offer.inputDigest)}?${query}`, accept, { ...sent, ...options });
}

/** The format is in edgora.wire.rest.lean. @param {OfferFields} offer @param {Jwe} jwe @param {Uint8Array} resultKey */
function rawBody(offer, jwe, resultKey) {
  const [aad, iv, ciphertext, tag] = [jwe.aad, jwe.iv, jwe.ciphertext, jwe.tag].map((text) => fromBase64url(text, "envelope"));
  const recipients = jwe.recipients.map(({ header, encrypted_key: key }) => [unhex(header.kid), fromBase64url(key, "envelope")]);
  const ofThree = Uint8Array.of(0x93); // begins an array of three items
  return pack([concat(ofThree, encode(Offer, offer), pack([aad, iv, new Uint8Array(), tag, recipients]), pack(resultKey)), ciphertext]);
}

/**
 * Keep a sealed input in memory for `uploadToExecutor`, until its result arrives. Beyond MAX_CACHED_OCTETS, the oldest
 * inputs are evicted.
 * @param {Session} session
 * @param {SealedInput} input
 */
export function cacheInput({ sealedInputs, trust }, input) {
  sealedInputs.set(hex0x(Offer.digest(input.offer, trust.market)), input);
  let octets = 0;
  for (const [task, { offer }] of [...sealedInputs].reverse()) {
    octets += offer.inputOctets;
    if (octets > MAX_CACHED_OCTETS) sealedInputs.delete(task);
  }
}

/**
 * Upload the input directly to the executor if the source failed to forward it to the previous executor. A failed
 * upload is ignored; the task may then end without a result.
 * @param {Session} session
 * @param {any} state the task, as the REST API reports it
 * @param {Report} report
 */
export async function uploadToExecutor(session, state, report) {
  const input = session.sealedInputs.get(state.id);
  const uploadKey = `${state.id} ${state.executor}`;
  if (!input || state.state !== "ASSIGNED" || state.reason?.code !== "UNAVAILABLE" || session.directUploads.has(uploadKey)) return;
  try {
    const { servers } = await session.getListing(CACHE_TTL_MS);
    const executor = servers.find(({ id }) => id === state.executor);
    const node = executor && session.serverUrl(executor);
    if (!node || !mayRead(session, executor, input.preferences ?? {})) return; // that it is the executor is one node's word
    const isStranger = isUnnamedStranger(session, executor); // the result may come from a member meanwhile
    if (isStranger && session.isDemoted(node)) return;
    const timeoutMs = isStranger ? STRANGER_TIMEOUT_MS : UPLOAD_TIMEOUT_MS;
    const envelope = await reseal(input.envelope, input.contentKey, session.trust.serverKey(executor));
    await uploadInput(session, input.offer, envelope, (text) => text, { node, timeoutMs, singlePass: true });
    await input.bringFiles?.(executor.id, node); // an executor waits for files that are arriving, but not for its input
    session.directUploads.add(uploadKey);
    report("brought", `server ${input.offer.source} forwarded no input; server ${executor.id} has it from here`, { task: state.id });
  } catch (error) {
    if (!(error instanceof EdgoraError)) throw error;
  }
}
