// The validators of an epoch, the period between two changes of the validator set (ledger.md 13).
//
// Blocks and certificates name a validator by its position in the set of their epoch. The page names it by its server's
// number. The two are the same only in the first epoch.

import { decodeMsgpack } from "../msgpack.js";
import { isRequestFailure } from "../platform.js";

// Return {firstHeight, quorum, addresses, servers}, or null if no node can tell. Both lists are ordered by position.
export async function fetchValidators(platform, epoch, signal) {
  try {
    const { first_height, quorum, validators, handover } = await platform.get(`/v1/epochs/${epoch}`, { signal });
    return { firstHeight: first_height, quorum, addresses: validators, servers: handover ? serverNumbers(handover) : [...validators.keys()] };
  } catch (error) {
    if (!isRequestFailure(error)) throw error;
    return null;
  }
}

// `handover` is the wire.members.Handover that began an epoch. The first epoch has none.
function serverNumbers(handover) {
  const [, , members] = decodeMsgpack(handover);
  return members.map(([, server]) => server);
}

// Return the server numbers of the validators whose votes are in a block's certificate.
export const votersOf = ({ signers }, { servers }) => servers.filter((_, position) => signers.includes(position));
