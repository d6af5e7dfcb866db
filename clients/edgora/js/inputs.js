// Uploading sealed inputs: first to the source, and to the executor if the source does not forward them.

import { hex0x } from "./bytes.js";
import { EdgoraError } from "./errors.js";
import { reseal } from "./sealing.js";
import { FRESH_MS } from "./session.js";
import { offerBody } from "./trust.js";
import { Offer, Upload } from "./wire.js";

/** @import { Octets } from "./bytes.js" */
/** @import { Jwe } from "./sealing.js" */
/** @import { Session, Report } from "./session.js" */
/** @import { OfferFields } from "./trust.js" */

export const UPLOAD_MS = 60_000;
const MAX_KEPT_OCTETS = 64 * 1024 * 1024; // the most bytes of sealed inputs to keep in memory

/**
 * Return the query parameter with the uploader's signature. `content` is a module's digest or an offer's id. Nodes
 * store more for accounts that they know.
 * @param {Session} session
 * @param {Octets} content
 */
export async function uploadQuery(session, content) {
  return `signature=${hex0x(await session.wallet.sign(Upload.digest({ content }, session.trust.domain)))}`;
}

/**
 * Upload a sealed input to a server.
 * @template T
 * @param {Session} session
 * @param {OfferFields} offer
 * @param {Jwe} envelope
 * @param {(text: string) => T} accept
 * @param {{node: string, timeoutMs: number, once?: boolean}} options
 */
export async function upload(session, offer, envelope, accept, options) {
  const id = Offer.digest(offer, session.trust.market);
  const query = `offer=${hex0x(id)}&${await uploadQuery(session, id)}`;
  const body = JSON.stringify({ offer: offerBody(offer), envelope, result_key: hex0x(session.wallet.spki) });
  return session.askSeveral("PUT", `/v1/inputs/${hex0x(offer.inputDigest)}?${query}`, accept, { body, ...options });
}

/**
 * Keep a sealed input in memory until its result arrives. Beyond MAX_KEPT_OCTETS, the oldest inputs are evicted.
 * @param {Session} session
 * @param {{offer: OfferFields, envelope: Jwe, key: Octets}} input
 */
export function cacheInput({ inputs, trust }, input) {
  inputs.set(hex0x(Offer.digest(input.offer, trust.market)), input);
  let octets = 0;
  for (const [task, { offer }] of [...inputs].reverse()) {
    octets += offer.inputOctets;
    if (octets > MAX_KEPT_OCTETS) inputs.delete(task);
  }
}

/**
 * Upload the input directly to the executor if the source failed to forward it to the previous executor. A failed
 * upload is ignored; the task may then end without a result.
 * @param {Session} session
 * @param {any} state
 * @param {Report} report
 */
export async function uploadToExecutor(session, state, report) {
  const input = session.inputs.get(state.id);
  const uploadKey = `${state.id} ${state.executor}`;
  if (!input || state.state !== "ASSIGNED" || state.reason?.code !== "UNAVAILABLE" || session.uploadedToExecutor.has(uploadKey)) return;
  try {
    const { servers } = await session.listing(FRESH_MS);
    const executor = servers.find(({ id }) => id === state.executor);
    const node = executor && session.serverUrl(executor);
    if (!node) return;
    const envelope = await reseal(input.envelope, input.key, session.trust.serverKey(executor));
    await upload(session, input.offer, envelope, (text) => text, { node, timeoutMs: UPLOAD_MS, once: true });
    session.uploadedToExecutor.add(uploadKey);
    report("brought", `server ${input.offer.source} forwarded no input; server ${executor.id} has it from here`, { task: state.id });
  } catch (error) {
    if (!(error instanceof EdgoraError)) throw error;
  }
}
