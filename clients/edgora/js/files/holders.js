// Decides whether a task goes to the server that holds its files already, or the files go to the nearest server.
//
// A holder that is about as near always wins. A farther one wins while the upload would take longer than its extra round
// trips. Nobody knows how often files will be used, so the client expects a few more uses than it has seen.
// Mirrors edgora.client.tasks.holders.

import { nearestFirst } from "../account/orders.js";
import { isUnnamedStranger, preferably } from "../account/readers.js";
import { isClearlyNearer } from "../network/nearness.js";
import { measure } from "../network/surveys.js";
import { hex0x } from "../wire/bytes.js";
import { CHUNK_BYTES } from "./chunks.js";

const [TASK_TRIPS, PACK_TRIPS] = [3, 100]; // the round trips of a task, and of the calls in one pack of a channel
const EXPECTED_USES = 10;
const ASSUMED_RATE = 2_500; // the bytes a millisecond of a link that has not been measured
const MAX_COUNTED = 4_096;

/** The sellers that may get files. @param {import("../account/session.js").Session} session @param {import("../account/sellers.js").Seller[]} sellers */
export const fileSources = (session, sellers) => preferably(sellers, ({ server }) => !isUnnamedStranger(session, server)).filter(({ server }) => !server.last);

/**
 * Return the seller that should be the source because it has these files, if one should.
 * @param {import("../account/session.js").Session} session
 * @param {import("./upload.js").Upload[]} uploads
 * @param {import("../account/sellers.js").Seller[]} sellers
 */
export async function winningHolder(session, uploads, sellers, isChannel = false) {
  const { link, farUses } = session;
  const urlOf = (/** @type {import("../account/sellers.js").Seller} */ { server }) => session.serverUrl(server) ?? "";
  const usable = sellers.filter((seller) => urlOf(seller) && !session.isDemoted(urlOf(seller)) && (!session.onlyGivenNodes || session.nodes.includes(urlOf(seller))));
  const large = uploads.filter(({ file }) => file.blob.size > CHUNK_BYTES).sort((a, b) => b.file.blob.size - a.file.blob.size);
  const [holder] = large.flatMap(({ known }) => usable.filter(({ id }) => id === known.server));
  if (!holder) return undefined;
  const [nearest = holder] = await nearestFirst(session, usable);
  if (nearest === holder) return holder.id;
  const heldBy = (/** @type {number} */ server) => large.reduce((sum, { known, file }) => sum + (known.server === server ? file.blob.size : 0), 0);
  const name = hex0x(large[0].known.id);
  const uses = farUses.get(name) ?? 0;
  const wins = () => {
    const [nearMs, ms] = [link.roundTrips.get(urlOf(nearest)) ?? 0, link.roundTrips.get(urlOf(holder)) ?? Infinity];
    const extraMs = isClearlyNearer(nearMs, ms) ? (EXPECTED_USES + uses) * (isChannel ? PACK_TRIPS : TASK_TRIPS) * (ms - nearMs) : 0;
    return extraMs < (heldBy(holder.id) - heldBy(nearest.id)) / (link.upRate || ASSUMED_RATE);
  };
  if (!wins()) await measure(session, urlOf(holder)); // it may have no sample, or only one with a handshake
  if (!wins()) return undefined;
  if (farUses.size >= MAX_COUNTED) farUses.clear();
  farUses.set(name, uses + 1);
  return holder.id;
}
