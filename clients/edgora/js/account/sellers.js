// Servers as a buyer sees them: what each asks, whether it would take an order, and how long it would need.
//
// Fuel is the unit of computing. A server's advert states its `speed` (fuel per second), `uplink` (bytes per second) and
// `forward` (wei per KiB forwarded). A long advert adds `terms`.

import { formatBytes, formatMs, PAGE_BYTES } from "../wire/amounts.js";
import { unavailable } from "../wire/errors.js";
import { FINE_PER_WHOLE } from "../wire/prices.js";
import { ceilDiv, promisedMs, transferMs } from "../wire/times.js";

/** @import { Order } from "./orders.js" */
/** @import { TermsFields } from "../wire/structures.js" */

const MIB = 2 ** 20;
const TOKEN_CAPACITY = 1;
const UNLIMITED = { fuel: Infinity, runMs: Infinity, memoryPages: Infinity, outputBytes: Infinity, moduleBytes: Infinity, fileBytes: Infinity };

/** @param {Pick<Order, "files">} order */
export const fileBytes = ({ files = [] }) => files.reduce((sum, { size }) => sum + size, 0);

/** What a run takes of a server's memory beside the program's (edgora.wire.tasks.runtimes). @param {number} output @param {string} [runtime] */
export const overheadBytes = (output, runtime) => 2 * output + (runtime ? 96 : 4) * MIB;

/** A server that has an advert. */
export class Seller {
  /** @param {any} server as the session lists it */
  constructor(server) {
    this.server = server;
    /** @type {number} */
    this.id = server.id;
    this.advert = server.advert;
    /** @type {TermsFields} without any, it is paced and has the classic runtime */
    this.terms = server.terms ?? { fineAsk: FINE_PER_WHOLE * server.advert.ask, cores: 0, memoryMib: 0, runtimes: [["", ""]], limits: UNLIMITED };
    /** The most fuel for one task. `credit` is the limit that the server's record earns. */
    this.room = Math.min(server.advert.capacity, server.credit, this.terms.limits.fuel);
    /** A full or sick server may stay live only to pass its users' inputs on. */
    this.takesTasks = server.advert.capacity > TOKEN_CAPACITY;
  }

  /** @param {string} runtime */
  has(runtime) {
    return this.terms.runtimes.some(([name]) => name === runtime);
  }

  /** The time to fetch the input, use all fuel and return the output (market.md 4). @param {Order} order @param {Seller} source */
  expectedMs(order, source) {
    const fetchMs = this.id === source.id ? 0 : transferMs(order.plaintext.length + fileBytes(order), source.advert.uplink);
    return fetchMs + this.runningMs(order) + transferMs(order.outputOctets, this.advert.uplink);
  }

  /** @param {Order} order */
  runningMs({ fuelLimit, runMs = 0 }) {
    return promisedMs(fuelLimit, runMs, this.advert.speed, this.terms.cores);
  }

  /** Why the server would not take the order at any price, or null. @param {Order} order */
  objection(order) {
    const { id, room, terms: { limits, memoryMib } } = this;
    const { fuelLimit, runMs = 0, memoryPages, outputOctets, module, runtime = "" } = order;
    if (!this.has(runtime)) return { field: "runtime", detail: `server ${id} does not have the runtime ${runtime}` };
    if (!this.takesTasks && fuelLimit > room) return { field: "servers", detail: `server ${id} takes no tasks now` };
    if (fuelLimit > room) return { field: "fuel_limit", detail: `server ${id} may hold ${room} fuel at once, ${fuelLimit} are needed`, fix: `ask for at most ${room} fuel` };
    /** @type {[string, string, number, number][]} */
    const bounds = [
      ["seconds", "processor time", runMs, limits.runMs], ["memory", "memory", PAGE_BYTES * memoryPages, PAGE_BYTES * limits.memoryPages],
      ["output_octets", "output", outputOctets, limits.outputBytes], ["module", "module", module.length, limits.moduleBytes],
      ["files", "files", fileBytes(order), limits.fileBytes],
    ];
    for (const [field, what, needed, most] of bounds) {
      const format = field === "seconds" ? formatMs : formatBytes;
      if (needed > most) return { field, detail: `server ${id} allows ${format(most)} of ${what}, not ${format(needed)}` };
    }
    const neededMib = ceilDiv(PAGE_BYTES * memoryPages + overheadBytes(outputOctets, runtime), MIB);
    if (!memoryMib || neededMib <= memoryMib) return null;
    return { field: "memory", detail: `server ${id} has ${formatBytes(memoryMib * MIB)} of memory for runs, this one takes ${formatBytes(neededMib * MIB)}` };
  }
}

/** The servers that have an advert, even an expired one. @param {any[]} listed */
export const advertisers = (listed) => listed.filter(({ advert }) => advert).map((server) => new Seller(server));

/** The servers that take tasks or their inputs now. Throws if none takes tasks. @param {any[]} listed */
export function liveSellers(listed) {
  const live = advertisers(listed).filter(({ server, advert }) => server.live && advert.capacity);
  if (!live.some(({ takesTasks }) => takesTasks)) throw unavailable("no server takes tasks now", { field: "servers", fix: "ask again; `edgora status` says why" });
  return live;
}

/** The lower median. @param {number[]} values */
export const median = (values) => [...values].sort((a, b) => a - b)[(values.length - 1) >> 1];
