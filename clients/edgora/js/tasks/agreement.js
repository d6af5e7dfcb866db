// What f + 1 validators say about a task, where there is no proof and the word of one node could cost money.

import { CACHE_TTL_MS } from "../account/session.js";
import { ranked } from "../network/nearness.js";
import { pause } from "../network/waits.js";
import { hex0x } from "../wire/bytes.js";
import { EdgoraError } from "../wire/errors.js";

const PAUSES_MS = [0, 500, 2_000]; // validators may be a block behind the node that has reported the state
const TIMEOUT_MS = 5_000;

/** @param {import("../account/session.js").Session} session @param {string} task @param {(state: any) => boolean} holds */
export async function validatorsAgree(session, task, holds) {
  const [signers, agreeing] = [session.trust.validators.map((address) => hex0x(address)), new Set()];
  const isLate = (/** @type {string} */ url) => session.isDemoted(url) || session.overtaken.has(url);
  for (const pauseMs of PAUSES_MS) {
    await pause(pauseMs);
    try {
      const { servers } = await session.getListing(CACHE_TTL_MS);
      const urls = servers.filter(({ signer }) => signers.includes(signer)).flatMap((server) => session.serverUrl(server) ?? []);
      let among = ranked(urls.filter((url) => !agreeing.has(url)), session.link.roundTrips).sort((a, b) => Number(isLate(a)) - Number(isLate(b)));
      if (!among.length) break;
      while (among.length && agreeing.size < session.weakQuorumSize) { // the nearest usually suffice
        const options = { among, enough: session.weakQuorumSize - agreeing.size, singlePass: true, timeoutMs: TIMEOUT_MS };
        const answers = new Map(await session.askSeveral("GET", `/v1/tasks/${task}`, (text) => holds(JSON.parse(text)), options));
        for (const [url, agrees] of answers) if (agrees) agreeing.add(url);
        among = among.filter((url) => !answers.has(url));
      }
    } catch (error) {
      if (!(error instanceof EdgoraError)) throw error;
    }
    if (agreeing.size >= session.weakQuorumSize) return true;
  }
  return false;
}
