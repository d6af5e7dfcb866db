// Refuses new tasks while a consortium follows rules below WORKING_VERSION (edgora.client.account.working_rules).
//
// A node's word on the version counts for nothing. The genesis document names the first version, and the certified state
// has all upgrades. Versions only rise, so one proof of the working rules settles the matter for a session.

import { pause } from "../network/waits.js";
import { hex0x, utf8 } from "../wire/bytes.js";
import { OldRules } from "../wire/errors.js";
import { unpack } from "../wire/msgpack.js";
import { CACHE_TTL_MS } from "./session.js";

/** @import { Session } from "./session.js" */

const WORKING_VERSION = 10;
const UPGRADES_KEY = hex0x(utf8("\x00ledger/upgrades"));
const [LOOKS, PAUSE_MS] = [10, 300]; // a decided upgrade is awaited briefly, because the certified state lags behind the nodes' own

/** Throw OldRules unless the consortium is proven to take new tasks. @param {Session} session */
export async function requireWorkingRules(session) {
  for (let looks = 1; !session.hasWorkingRules && session.trust.genesis.version < WORKING_VERSION; looks += 1) {
    let { version, decided } = await provenVersions(session);
    if (version < WORKING_VERSION) { // too few nodes may be given to include an honest one, and a proof may be stale
      const other = await session.getListing(CACHE_TTL_MS).then(() => (session.standby.length ? provenVersions(session, session.standby) : null)).catch(() => null);
      if (other) [version, decided] = [Math.max(version, other.version), Math.max(decided, other.decided)];
    }
    if (version >= WORKING_VERSION) session.hasWorkingRules = true;
    else if (decided < WORKING_VERSION || looks === LOOKS) throw new OldRules(version, WORKING_VERSION);
    else await pause(PAUSE_MS);
  }
}

/** The version of the block after the newest proven state, and the newest version that is decided. @param {Session} session @param {string[]} [among] */
async function provenVersions(session, among) {
  const { value, height } = await session.fetchStateProof(UPGRADES_KEY, among);
  const upgrades = /** @type {[tag: string, version: number, height: number][]} */ (value ? unpack(value) : []);
  const newest = (/** @type {typeof upgrades} */ some) => Math.max(session.trust.genesis.version, ...some.map(([, version]) => version));
  return { version: newest(upgrades.filter(([, , from]) => from <= height + 1n)), decided: newest(upgrades) };
}
