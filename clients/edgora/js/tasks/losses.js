// The rule for a task that ends without a result. It is tested against edgora.client.tasks.losses.
//
// Such a task costs nothing, so its work is sent again, unless another task would end alike or its owner has ruled that out.

import { isUnnamedStranger } from "../account/readers.js";
import { validatorsAgree } from "./agreement.js";
import { hasEndedEmpty } from "./watch.js";

export const REPEATS = 3;
const LASTING_REASONS = ["CANCELLED", "BAD_INPUT", "BAD_MODULE", "NOT_REPEATABLE", null];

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
export const confirmLoss = (session, task) => validatorsAgree(session, task, hasEndedEmpty);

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

/**
 * The ledger's code for a task's end, unless a stranger has blamed the work. Any number of them could agree on that.
 * @param {import("../account/session.js").Session} session @param {any} state @returns {Promise<string | null>}
 */
export async function reasonToBelieve(session, { reason, executor }) {
  if (!["BAD_INPUT", "BAD_MODULE"].includes(reason?.code)) return reason?.code ?? null;
  const server = (await session.getListing(Infinity)).servers.find(({ id }) => id === executor);
  return server && isUnnamedStranger(session, server) ? "UNAVAILABLE" : reason.code;
}
