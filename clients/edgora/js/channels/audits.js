// Re-runs a channel's calls on other servers, and gets a server fined that has signed other answers.

import { bytesEqual, unhex } from "../wire/bytes.js";
import { unavailable, untrusted } from "../wire/errors.js";
import { pack as packed } from "../wire/msgpack.js";
import { decode } from "../wire/shapes.js";
import { Offer } from "../wire/structures.js";
import { dispute, refute } from "../tasks/transactions.js";
import { ChannelOutput } from "./pack.js";

/** @import { Pack } from "./pack.js" */
/** @import { Packs } from "./packs.js" */
/** @typedef {{pack: Pack, received: number, answers: Uint8Array}} Repeat a pack, with what was certified for it */

const TRIES = 3;

/** Whether a repeat's answers are those that were signed in a pack. @param {Repeat} again @param {Pack} pack */
export const confirms = (again, { answerDigests, signatures: { length } }) => bytesEqual(again.pack.answerDigests[length] ?? [], answerDigests[length]);

/** Whether a repeat has another answer to a call that both have answered. @param {Repeat} again @param {Pack} pack */
function contradicts(again, { answerDigests, signatures }) {
  const count = Math.min(signatures.length, again.pack.answered);
  return count > 0 && !bytesEqual(again.pack.answerDigests[count], answerDigests[count]);
}

/** @param {Pack} pack @param {string} consequence */
export const wrongAnswers = ({ server, record, answered }, consequence) =>
  untrusted(`server ${server} has given wrong answers in task ${record.task}; ${consequence}`, { field: "result", fix: `do not rely on the ${answered} answers of that pack` });

/**
 * Send the calls whose answers were signed to another server, and return what is certified.
 * @param {Packs} packs @param {Pack} pack @param {boolean} verify
 * @param {Pack[]} [suspects] earlier repeats that may be wrong. One whose answers contradict its filing is added
 * @returns {Promise<Repeat>}
 */
export async function repeat(packs, pack, verify, suspects = [], without = [pack.server], count = pack.signatures.length) {
  const tried = [...without];
  for (let tries = 0; tries < TRIES; tries += 1) {
    const again = await packs.open(pack.terms, verify, tried);
    if (!again.isRetired && bytesEqual(again.callDigests[0], pack.callDigests[0])) pack.calls.slice(0, count).forEach((call) => again.call(call));
    again.retire();
    const delivery = await packs.result(again);
    tried.push(again.server, again.offer.source); // a source can stall its executor
    if ("why" in delivery) continue;
    const output = await again.takeFiled(delivery);
    if (output) {
      const filed = { pack: again, ...output };
      if (again.answered === count || again.isFull || contradicts(filed, pack)) return filed;
      break; // another try would pay for some calls a third time
    }
    // Its answers are not those that it filed. If that ended the audit, a liar's friend could save both by lying too.
    packs.avoid(again.server);
    if (!verify) {
      await dispute(packs.session, again.record.task).catch(() => {}); // it may be too late
      return audit(packs, pack, [again]);
    }
    suspects.push(again);
    await refuteByFiling(packs, pack, suspects, delivery.output);
  }
  throw unavailable(`no other server has repeated the calls of server ${pack.server}`, { field: "result", fix: "their answers rest on its word" });
}

/**
 * Have f + 1 servers repeat a pack, and refute what differs in it or its earlier repeats. Throws if it was wrong.
 * @param {Packs} packs @param {Pack} pack @param {Pack[]} suspects
 */
export async function audit(packs, pack, suspects) {
  let right = await repeat(packs, pack, true, suspects);
  // A refutation needs a pack that ends with all its answers received. Its executor can file it as it was before.
  for (const tried = [pack.server]; right.received < right.pack.answered && !confirms(right, pack) && tried.length < TRIES; ) {
    tried.push(right.pack.server);
    right = await repeat(packs, pack, true, suspects, tried, right.pack.answered);
  }
  for (const suspect of suspects) if (contradicts(right, suspect)) await fine(packs, suspect, right);
  if (!confirms(right, pack)) throw wrongAnswers(pack, await fine(packs, pack, right));
  return right;
}

/**
 * Use the verified filing of the last suspect, whose server has signed other answers. Throws if `pack` was wrong.
 * @param {Packs} packs @param {Pack} pack @param {Pack[]} suspects @param {Uint8Array} filed
 */
async function refuteByFiling(packs, pack, suspects, filed) {
  let output;
  try {
    output = decode(ChannelOutput, filed);
  } catch {
    return;
  }
  const { calls, received, answers, rest } = output;
  if (rest.length || !received || received > pack.signatures.length || !bytesEqual(calls, pack.callDigests[received])) return;
  const right = { pack: suspects[suspects.length - 1], received, answers };
  for (const suspect of suspects) if (!bytesEqual(suspect.answerDigests[received] ?? [], answers)) await fine(packs, suspect, right);
  if (!bytesEqual(pack.answerDigests[received], answers)) throw wrongAnswers(pack, await fine(packs, pack, right));
}

/** Refute a pack's answers, and say what has happened to its server. @param {Packs} packs @param {Pack} pack @param {Repeat} right */
async function fine(packs, { server, offer, record, callDigests, answerDigests, signatures }, { received: count, answers, pack: { offerId, record: { salt } } }) {
  packs.avoid(server);
  if (!count || count > signatures.length) return "the repeat does not prove that to the ledger";
  const proof = packed([Offer.write(offer), callDigests[count], answerDigests[count], signatures[count - 1], offerId, unhex(salt), count, answers]);
  return refute(packs.session, record.task, proof).then(() => "it is fined", ({ detail }) => `the ledger has not taken the proof: ${detail}`);
}
