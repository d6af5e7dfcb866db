// Turns an order into an offer and uploads its input to a source. No offer or voucher is signed here.

import { fromBigEndian, hex0x, unhex } from "./bytes.js";
import { deposit } from "./funding.js";
import { keccak } from "./hashing.js";
import { cacheInput, upload, UPLOAD_MS, uploadQuery } from "./inputs.js";
import { quote } from "./orders.js";
import { contextOf, seal } from "./sealing.js";
import { FRESH_MS } from "./session.js";
import { decode, encode } from "./shapes.js";
import { AUDITABLE, Offer } from "./wire.js";

/** @import { Octets } from "./bytes.js" */
/** @import { Order, Terms, Preferences } from "./orders.js" */
/** @import { Session, Report } from "./session.js" */
/** @import { OfferFields } from "./trust.js" */

// Upload timeout for the first source. Twice the usual latency and one second per megabyte are added.
const FIRST_UPLOAD_MS = 500;

/**
 * Quote the order, and upload its module and sealed input to a source. The offer is not signed yet.
 * @param {Session} session
 * @param {Order} order
 * @param {Preferences} wishes
 * @param {Report} report
 * @param {number} maxWaitMs
 * @param {boolean} useCache whether to use the session's cached data
 * @param {boolean} sourceFailed whether another source has failed already
 * @param {{source: string}} uploading its `source` is set to the source's URL while an upload is in progress
 */
export async function placeOrder(session, order, wishes, report, maxWaitMs, useCache, sourceFailed, uploading) {
  if (!useCache) {
    session.modules.clear();
    await session.retryUnavailable(() => session.requireQuorum(), maxWaitMs, report);
  }
  const [terms] = useCache
    ? await quote(session, [order], wishes, FRESH_MS)
    : await session.retryUnavailable(() => quote(session, [order], wishes), maxWaitMs, report);
  // The first source gets a short timeout, because another source can be tried.
  const uploadOptions = (/** @type {number} */ octets) => ({
    timeoutMs: sourceFailed ? UPLOAD_MS : FIRST_UPLOAD_MS + 2 * session.latencyMs + Math.ceil(octets / 1_000),
    once: !sourceFailed,
  });
  uploading.source = terms.sourceUrl;
  // Upload the module before any deposit is made, because the source refuses invalid modules.
  await uploadModule(session, order.module, terms.sourceUrl, uploadOptions(order.module.length));
  uploading.source = "";
  const fundedAccount = useCache ? null : await ensureFunds(session, terms.maximum, await session.account(), maxWaitMs, report);
  const { offer, envelope, key, secrets } = await sealOffer(session, order, terms);
  uploading.source = terms.sourceUrl;
  const [[, { reply, stored }]] = await upload(session, offer, envelope, (text) => {
    const answer = JSON.parse(text);
    const signature = unhex(answer.stored);
    session.trust.checkStored(offer, signature);
    return { reply: answer, stored: signature };
  }, { node: terms.sourceUrl, ...uploadOptions(offer.inputOctets) });
  uploading.source = "";
  cacheInput(session, { offer, envelope, key });
  report("stored", `server ${offer.source} keeps the sealed input, ${offer.inputOctets} octets`);
  const account = reply.account && reply.account.height >= (fundedAccount?.height ?? 0) ? reply.account : fundedAccount;
  return { terms, offer, secrets, stored, account };
}

/**
 * @param {Session} session
 * @param {Octets} module
 * @param {string} node
 * @param {{timeoutMs: number, once: boolean}} options
 */
async function uploadModule(session, module, node, options) {
  const digest = keccak(module);
  const path = `/v1/modules/${hex0x(digest)}`;
  if (session.modules.has(node + path)) return;
  await session.ask("PUT", `${path}?${await uploadQuery(session, digest)}`, { body: module, type: "application/wasm", node, ...options });
  session.modules.add(node + path);
}

/**
 * Return the account. If less than `maximum` is free, first deposit from the development faucet.
 * @param {Session} session
 * @param {bigint} maximum the most that the task may cost
 * @param {any} account
 * @param {number} maxWaitMs
 * @param {Report} report
 */
export async function ensureFunds(session, maximum, account, maxWaitMs, report) {
  const missing = maximum - BigInt(account.free);
  if (missing <= 0n) return account;
  const wei = missing > 10n * maximum ? missing : 10n * maximum;
  return deposit(session, wei, ({ free }) => BigInt(free) >= maximum, undefined, maxWaitMs, report);
}

/** @param {Session} session @param {Order} order @param {Terms} terms */
async function sealOffer(session, order, terms) {
  const { trust, wallet } = session;
  const { servers } = await session.listing(FRESH_MS);
  const recipient = trust.serverKey(servers.find(({ id }) => id === terms.source) ?? { id: terms.source });
  const nonce = fromBigEndian(crypto.getRandomValues(new Uint8Array(8))) >> 11n; // 53 bits, so exact in JSON
  const binding = { ue: wallet.address, nonce, moduleDigest: keccak(order.module) };
  const { envelope, key, octets, digest, commit, salt, secret } = await seal(order.plaintext, recipient, contextOf(trust, binding));
  /** @type {OfferFields} */
  const offer = {
    ...binding, inputDigest: digest, inputOctets: octets, outputOctets: order.outputOctets, memoryPages: order.memoryPages,
    fuelLimit: order.fuelLimit, price: terms.price, desiredMs: terms.desiredMs, deadlineMs: (await session.timeMs()) + terms.timeToDeadlineMs,
    resultKey: wallet.rsaKeyId, keyCommit: commit, source: terms.source, flags: AUDITABLE,
  };
  return { offer: decode(Offer, encode(Offer, offer)), envelope, key, secrets: { salt: hex0x(salt), secret: hex0x(secret) } };
}
