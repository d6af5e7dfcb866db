// The rule that chooses a node: the nodes that the user gave are tried in the order of their recent round trips.
//
// The user's order breaks near ties. The first place, whose server becomes the source, changes only by a survey
// (surveys.js). There is no clock and no I/O here. It is tested against edgora.client.network.nearness.

export const TIE_MS = 30; // round trips that differ by less are a near tie
const STALL_MS = 250; // a near node on a busy host may be silent for so long

/** Whether a round trip saves TIE_MS, and a third of the other. @param {number} ms @param {number} otherMs */
export const isClearlyNearer = (ms, otherMs) => ms + TIE_MS <= otherMs && 3 * ms <= 2 * otherMs;

/**
 * Sort nodes that are in the user's order. Each place goes to the first than which no other is clearly nearer. Nodes
 * without a round trip come last.
 * @param {string[]} urls @param {Map<string, number>} roundTrips
 */
export function ranked(urls, roundTrips) {
  const msOf = (/** @type {string} */ url) => roundTrips.get(url) ?? Infinity;
  const [left, order] = [urls.filter((url) => roundTrips.has(url)), /** @type {string[]} */ ([])];
  while (left.length) {
    const leastMs = Math.min(...left.map(msOf));
    order.push(...left.splice(left.findIndex((url) => !isClearlyNearer(leastMs, msOf(url))), 1));
  }
  return [...order, ...urls.filter((url) => !roundTrips.has(url))];
}

/**
 * Whether a node should replace the first. Half a tie separates moving away from moving back.
 * @param {number} ms @param {number} firstMs @param {boolean} isListedEarlier
 */
export const takesFirstPlace = (ms, firstMs, isListedEarlier) => (isListedEarlier ? ms <= firstMs + TIE_MS / 2 : isClearlyNearer(ms, firstMs));

/** A new client's measurements so far. They name the nearest node before the far ones have answered. */
export class FirstSurvey {
  /** @type {Map<string, number>} the shortest of each node */ roundTrips = new Map();
  /** @type {Map<string, number>} when each unanswered probe was sent */ askedMs = new Map();
  /** @type {Set<string>} the nodes that get no further probe */ ended = new Set();

  /** @param {string[]} urls @param {number} beganMs */
  constructor(urls, beganMs) {
    this.urls = urls;
    this.beganMs = beganMs;
  }

  /** The first node by the answers so far. */
  get best() {
    return ranked(this.urls, this.roundTrips)[0];
  }

  /**
   * Return `best`, or null while a node that the user lists before it may yet prove about as near. One slow answer
   * proves nothing, since it may have waited for a connection or a processor.
   * @param {number} nowMs
   */
  nearest(nowMs) {
    const { best, urls, ended, roundTrips } = this;
    const bestMs = roundTrips.get(best);
    if (bestMs === undefined) return urls.every((url) => ended.has(url)) ? best : null;
    if (nowMs - this.beganMs >= bestMs + STALL_MS) return best;
    const isFarther = (/** @type {string} */ url) => ended.has(url) || (roundTrips.has(url) && isClearlyNearer(bestMs, nowMs - (this.askedMs.get(url) ?? Infinity)));
    return urls.slice(0, urls.indexOf(best)).every(isFarther) ? best : null;
  }
}
