// The rule for a task that ends without a result. It is tested against edgora.client.tasks.losses.
//
// Such a task costs nothing, so its work is sent again, unless another task would end alike or its owner has ruled that out.

import { CACHE_TTL_MS } from "../account/session.js";
import { pause } from "../network/transport.js";
import { hex0x } from "../wire/bytes.js";
import { EdgoraError } from "../wire/errors.js";
import { hasEndedEmpty } from "./watch.js";

const REPEATS = 3;
const LASTING_REASONS = ["CANCELLED", "BAD_INPUT", "BAD_MODULE", "NOT_REPEATABLE", null];
const CONFIRM_PAUSES_MS = [0, 500, 2_000]; // validators may be a block behind the node that has reported the end
const CONFIRM_TIMEOUT_MS = 5_000;

/**
 * Whether the work is sent again. A repeat would come after its owner's deadline.
 * @param {string | null} reason the ledger's code for the end
 * @param {number} losses how many of its tasks have ended so, with this one
 * @param {{deadlineMs?: number}} wishes
 */
export const isRepeated = (reason, losses, { deadlineMs }) => !deadlineMs && losses <= REPEATS && !LASTING_REASONS.includes(reason);

/**
 * Whether f + 1 validators say that a task has ended without a result. This is for a client that knows fewer nodes. On
 * their word alone it could pay for the task and for its repeat.
 * @param {import("../account/session.js").Session} session @param {string} task
 */
export async function confirmLoss(session, task) {
  const [signers, agreeing] = [session.trust.validators.map((address) => hex0x(address)), new Set()];
  for (const pauseMs of CONFIRM_PAUSES_MS) {
    await pause(pauseMs);
    try {
      const { servers } = await session.getListing(CACHE_TTL_MS);
      const urls = servers.filter(({ signer }) => signers.includes(signer)).flatMap((server) => session.serverUrl(server) ?? []);
      const among = urls.filter((url) => !agreeing.has(url));
      if (!among.length) break;
      const options = { among, enough: among.length, singlePass: true, timeoutMs: CONFIRM_TIMEOUT_MS };
      const answers = await session.askSeveral("GET", `/v1/tasks/${task}`, (text) => hasEndedEmpty(JSON.parse(text)), options);
      for (const [url, agrees] of answers) if (agrees) agreeing.add(url);
    } catch (error) {
      if (!(error instanceof EdgoraError)) throw error;
    }
    if (agreeing.size >= session.weakQuorumSize) return true;
  }
  return false;
}

/**
 * Ask the source of a lost task last for a while, if it may be gone or have kept the task from the other servers.
 * @param {import("../account/session.js").Session} session @param {number} source @param {any} state
 */
export async function avoidSource(session, source, { reason, executor, reopened }) {
  if (!["EXPIRED", "UNAVAILABLE"].includes(reason?.code) && !(reopened && executor !== source)) return;
  const server = (await session.getListing(Infinity)).servers.find(({ id }) => id === source);
  const url = server && session.serverUrl(server);
  if (url) session.demoteNode(url);
  session.clearCache();
}
