// Turns an order into an offer and uploads its input to a server, the task's source. No offer or voucher is signed here.

import { formatBytes } from "../wire/amounts.js";
import { fromBigEndian, hex0x, unhex } from "../wire/bytes.js";
import { deposit } from "../account/funding.js";
import { EdgoraError, unavailable } from "../wire/errors.js";
import { moduleDigest } from "../wire/hashing.js";
import { cacheInput, uploadInput, UPLOAD_TIMEOUT_MS } from "./inputs.js";
import { quoteOrders } from "../account/orders.js";
import { mayRead } from "../account/readers.js";
import { DEAR_GAS, maxSettlementFee } from "../wire/prices.js";
import { sealContext, seal } from "../keys/sealing.js";
import { CACHE_TTL_MS } from "../account/session.js";
import { requireWorkingRules } from "../account/working-rules.js";
import { decode, encode } from "../wire/shapes.js";
import { AUDITABLE, CHANNEL, MEMBERS, Offer, VERIFY } from "../wire/structures.js";

/** @import { Order, OrderQuote, Preferences } from "../account/orders.js" */
/** @import { Session, Report } from "../account/session.js" */
/** @import { OfferFields } from "../wire/structures.js" */

// How long an upload to the first source may stand still. Twice the usual latency is added.
const FIRST_UPLOAD_TIMEOUT_MS = 500;
const TOP_UP_TASKS = 10n; // an automatic deposit covers at least this many tasks like the current one
const MAX_TOP_UP_WEI = 10n ** 18n; // what a faucet gives at once
const LARGE_MODULE_BYTES = 2 ** 18; // above this, asking whether a server has a module costs less than sending it
const MODULE_CHECK_MS = 5_000; // for a node to check a program's module

/**
 * Quote the order, and upload its module and sealed input to a source. The offer is not signed yet.
 * @param {Session} session
 * @param {Order} order
 * @param {Preferences} preferences
 * @param {Report} report
 * @param {number} maxWaitMs
 * @param {boolean} useCache whether to use the session's cached data
 * @param {boolean} sourceFailed whether another source has failed already
 * @param {{source: string}} uploading holds the source's URL during an upload, so that the caller knows which server failed
 */
export async function prepareOffer(session, order, preferences, report, maxWaitMs, useCache, sourceFailed, uploading) {
  if (!useCache) { // an accepted task has shown the rules and a quorum
    await session.retryUnavailable(requireWorkingRules, maxWaitMs, report);
    session.storedModules.clear();
    await session.retryUnavailable((turn) => turn.requireQuorum(), maxWaitMs, report);
  }
  const [quote] = useCache
    ? await quoteOrders(session, [order], preferences, CACHE_TTL_MS)
    : await session.retryUnavailable((turn) => quoteOrders(turn, [order], preferences), maxWaitMs, report);
  // The first source gets a short timeout and no retry (`singlePass`), because another source can be tried.
  const uploadOptions = {
    timeoutMs: sourceFailed ? UPLOAD_TIMEOUT_MS : FIRST_UPLOAD_TIMEOUT_MS + 2 * session.latencyMs,
    singlePass: !sourceFailed,
  };
  uploading.source = quote.sourceUrl;
  // Upload the module before any deposit is made, because the source refuses invalid modules.
  await uploadModule(session, order, quote.sourceUrl, uploadOptions);
  uploading.source = "";
  // With `useCache`, the caller checks the funds later, with the account from the source's answer.
  const fundedAccount = useCache ? null : await ensureFunds(session, quote.maximum, await session.account(), maxWaitMs, report);
  const { offer, envelope, contentKey, secrets } = await sealOffer(session, order, quote, preferences);
  uploading.source = quote.sourceUrl;
  await order.bringFiles?.(quote.source, quote.sourceUrl);
  const [[, { reply, sourceSignature }]] = await uploadInput(session, offer, envelope, (text) => {
    const answer = JSON.parse(text);
    const signature = unhex(answer.stored);
    session.trust.checkStored(offer, signature);
    if (!answer.account) throw new TypeError("it lacks the account");
    return { reply: answer, sourceSignature: signature };
  }, { node: quote.sourceUrl, ...uploadOptions });
  uploading.source = "";
  cacheInput(session, { offer, envelope, contentKey, bringFiles: order.bringFiles, preferences });
  report("stored", `server ${offer.source} keeps the sealed input, ${formatBytes(offer.inputOctets)}`);
  const account = fundedAccount?.height > reply.account.height ? fundedAccount : reply.account;
  session.distantServers.set(offer.source, reply.distant_servers);
  session.freeWei = /^\d+$/.test(account.free) ? BigInt(account.free) : null;
  return { quote, offer, secrets, sourceSignature, account };
}

/**
 * @param {Session} session
 * @param {Order} order
 * @param {string} node
 * @param {{timeoutMs: number, singlePass: boolean}} options
 */
async function uploadModule(session, { module, runtime }, node, { timeoutMs, singlePass }) {
  const digest = moduleDigest(module);
  const path = `/v1/modules/${hex0x(digest)}`;
  if (!module.length || session.storedModules.has(node + path)) return; // a model has no module
  const isThere = module.length > LARGE_MODULE_BYTES && await session.ask("HEAD", `${path}?account=${session.address}`, { node, timeoutMs, singlePass }).then(() => true, (error) => {
    if (error instanceof EdgoraError && error.code === "not_found") return false;
    throw error;
  });
  if (!isThere) {
    await session.ask("PUT", `${path}?${runtime ? `runtime=${runtime}&` : ""}${await session.uploadQuery(digest)}`, {
      body: module, contentType: "application/wasm", node, timeoutMs: timeoutMs + (runtime ? MODULE_CHECK_MS : 0), singlePass,
    });
  }
  session.storedModules.add(node + path);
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
  const plenty = TOP_UP_TASKS * maximum < MAX_TOP_UP_WEI ? TOP_UP_TASKS * maximum : MAX_TOP_UP_WEI;
  return deposit(session, missing > plenty ? missing : plenty, ({ free }) => BigInt(free) >= maximum, undefined, maxWaitMs, report);
}

const LEAN_VERSION = 12;

/** @param {Session} session @param {Order} order @param {OrderQuote} quote @param {Preferences} preferences */
async function sealOffer(session, order, quote, preferences) {
  const { trust, wallet } = session;
  const { servers, info } = await session.getListing(CACHE_TTL_MS);
  session.hasLeanTransfers = info.rules.version >= LEAN_VERSION;
  const source = servers.find(({ id }) => id === quote.source) ?? { id: quote.source };
  if (!mayRead(session, source, preferences)) throw unavailable(`server ${source.id} is no longer a member`, { field: "source", fix: "ask again" });
  const recipient = trust.serverKey(source);
  const nonce = fromBigEndian(crypto.getRandomValues(new Uint8Array(8))) >> 11n; // 53 bits, so exact in JSON
  const binding = { ue: wallet.address, nonce, moduleDigest: moduleDigest(order.module) };
  const { envelope, key, octets, digest, commit, salt, secret } = await seal(
    order.plaintext, recipient, sealContext(trust, binding), undefined, session.hasLeanTransfers,
  );
  /** @type {OfferFields} */
  const offer = {
    ...binding, inputDigest: digest, inputOctets: octets, outputOctets: order.outputOctets, memoryPages: order.memoryPages,
    fuelLimit: order.fuelLimit, ...quote.terms, desiredMs: quote.desiredMs, deadlineMs: (await session.nodeTimeMs()) + quote.timeToDeadlineMs,
    resultKey: wallet.rsaKeyId, keyCommit: commit, source: quote.source,
    flags: AUDITABLE | (preferences.verify ? VERIFY : 0) | (order.isChannel ? CHANNEL : 0)
      | (quote.settling > maxSettlementFee(trust) ? DEAR_GAS : 0) | (quote.membersOnly ? MEMBERS : 0),
  };
  // Encoding and decoding checks the offer's fields against their wire types.
  return { offer: decode(Offer, encode(Offer, offer)), envelope, contentKey: key, secrets: { salt: hex0x(salt), secret: hex0x(secret) } };
}
