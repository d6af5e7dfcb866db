// The log of a run, which has its stderr. The holders of a result keep it sealed, so it usually arrives with the result.

import { isUnnamedStranger } from "../account/readers.js";
import { CACHE_TTL_MS } from "../account/session.js";
import { openRelayedLog, openSealed, sealContext } from "../keys/sealing.js";
import { unpack } from "../wire/msgpack.js";
import { RunFigures, RunLog } from "../wire/structures.js";

const MEMBER_MS = 10_000; // a log says which limit to raise, so a busy member is worth waiting for
const RELAY_MS = 5_000; // longer than a node waits for other servers
const STRANGER_MS = 2_000;

/**
 * Return the log of a result, or null if it has none. If it is lost, warn: the result is valid without it.
 * @param {import("../account/session.js").Session} session
 * @param {{task: string, secret?: string, offer: import("../wire/structures.js").OfferFields}} ticket
 * @param {{executor: number, code: number}} certified
 * @param {{log?: any, holders?: any}} result as a node has sent it
 */
export async function logOfResult(session, { task, secret = "", offer }, { executor, code }, { log, holders }) {
  const context = sealContext(session.trust, offer);
  const isExpected = Boolean(code || offer.long?.runtime); // a classic run that succeeds without stderr leaves none
  const ask = (/** @type {string} */ node, /** @type {number} */ timeoutMs, query = "") =>
    session.ask("GET", `/v1/tasks/${task}/log${query}`, { node, singlePass: true, timeoutMs });
  const relayed = async (/** @type {any} */ envelope) => readLog(await openRelayedLog(envelope, secret, context));
  const listed = async () => (await session.getListing(CACHE_TTL_MS)).servers.filter((server) => session.serverUrl(server));

  const fromOwnNode = async () => {
    const text = await ask(session.firstNode, RELAY_MS, "?relay=true");
    return text || isExpected ? relayed(JSON.parse(text)) : null;
  };
  const fromHolders = async () => Promise.any((await listed())
    .filter((server) => holders.includes(server.id) && !isUnnamedStranger(session, server))
    .map(async (server) => relayed(JSON.parse(await ask(session.serverUrl(server), RELAY_MS)))));
  const fromExecutor = async () => { // its own copy is sealed in another way
    const server = (await listed()).find(({ id }) => id === executor);
    const [node, isStranger] = [session.serverUrl(server), isUnnamedStranger(session, server)];
    if (isStranger && session.isDemoted(node)) throw new Error("it has just failed to answer");
    return readLog(await openSealed(JSON.parse(await ask(node, isStranger ? STRANGER_MS : MEMBER_MS)), session.wallet, context));
  };
  return relayed(log).catch(fromOwnNode).catch(fromHolders).catch(fromExecutor).catch((error) => {
    if (isExpected || error.code !== "not_found") console.warn(`edgora: the stderr of task ${task} is lost: no log of server ${executor} has arrived`);
    return null;
  });
}

/** @param {Uint8Array} plaintext */
function readLog(plaintext) {
  const fields = unpack(plaintext);
  const { reason, exitStatus, stderr } = RunLog.read(fields);
  const figures = Array.isArray(fields) && fields.length > 3 ? RunFigures.read(fields) : null;
  return { reason, exitStatus, stderr: new TextDecoder().decode(stderr), figures };
}
