// Prices and sizes of offers and servers, short or long. A long offer has `long`, and a long advert `terms`. The tasks
// and servers of a round's instance then have their fields too.

const FINE_PER_WHOLE = 1000n; // a fine price is in wei per fuel, a thousandth of a gwei per Mfuel

// Return the fine price of an offer, or of a task in a round's instance.
export const finePrice = (offer) => BigInt(offer.long?.fine_price ?? offer.fine_price ?? FINE_PER_WHOLE * BigInt(offer.price));

// Return the fine ask of an advert, or of a server in a round's instance.
export const fineAsk = (advert) => BigInt(advert.terms?.fine_ask ?? advert.fine_ask ?? FINE_PER_WHOLE * BigInt(advert.ask));

// Return the fuel that a run of `fuel` is paid for: a long offer pays whole thousands.
export const paidFuel = (offer, fuel) => (offer.long ? Math.ceil(fuel / 1000) * 1000 : fuel);

// Describe a server's share of cores, which is in thousandths. One without any is paced: each slot keeps its speed.
export const coresText = (cores) => (cores ? String(cores / 1000) : "paced");

// A class of native runs is named by its model's digest and a mark, of which the beginnings are enough to read.
export const runtimeName = (runtime) => (runtime ? runtime.replace(/([0-9a-f]{6})[0-9a-f]{10,}/g, "$1") : "classic");

const AT_SOURCE = 16;

// Whether the offer names its server, as under a binding plan.
export const isBound = (offer) => Boolean(offer.flags & AT_SOURCE);
