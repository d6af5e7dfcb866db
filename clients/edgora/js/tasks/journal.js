// The client's write-ahead journal: state is stored before the client acts on it.
//
// After a reload or a crash the client reads the journal and resends the same signed bytes, which the ledger executes
// only once. It can then still verify and decrypt the result. An input is kept until there is a result.
//
//   key, key/ADDRESS   the current key file, and all ever used (client.js writes them): a lost key is a lost deposit
//   ticket/ID          a TicketEntry; ticket/ID/N holds the ticket's Nth task as it was signed
//   input/ID           the request with its file, or a program's plan
//   file/…, needs/…    see files/upload.js and programs/plans.js

/** @import { TaskRecord } from "./flow.js" */
/** @import { Preferences } from "../account/orders.js" */
/** @import { Strips } from "../kernels/images.js" */
/** @import { Plan } from "../programs/plans.js" */
/** @import { Storage } from "../types/index.d.ts" */
/** @import { Request } from "../kernels/request.js" */

/**
 * @typedef {object} TicketEntry what is stored about a ticket, which is one submission of one or more tasks
 * @property {string} id
 * @property {string} ue the user's address
 * @property {string} genesisId
 * @property {string} kernel
 * @property {string} remark the caller's own note
 * @property {number} beganMs
 * @property {number} count the number of tasks
 * @property {Strips | null} strips the split of a picture that takes several tasks
 * @property {number} [mostFuel] the fuel limit of one strip
 * @property {boolean} [isProgram] whether the tasks are attempts, each after the one before
 * @property {{url: string, top?: number, threshold?: number}} [model] where to learn what the output means
 * @property {boolean} [cancelled]
 * @property {Preferences} wishes the user's price and deadline
 * @property {string} stage "open", or how the ticket ended
 * @property {string} why the reason, if it was refused
 */

export class Journal {
  /** @type {Promise<unknown>} */
  #queueTail = Promise.resolve();
  /** @type {Map<string, Promise<unknown>>} input writes in progress, by ticket id */
  #inputWrites = new Map();

  /** @param {Storage} storage @param {Storage} [tickets] for tickets and their inputs */
  constructor(storage, tickets = storage) {
    this.storage = storage;
    this.tickets = tickets;
  }

  /** Return a journal with the same lock, whose tickets are never stored. */
  forgetful() {
    return Object.assign(new Journal(this.storage, new Map()), { exclusively: this.exclusively.bind(this) });
  }

  /**
   * Run `work` under a lock, so that nothing else signs with this key meanwhile, in this page or in another.
   * @template T
   * @param {() => Promise<T>} work
   * @returns {Promise<T>}
   */
  exclusively(work) {
    const next = this.#queueTail.then(() => (this.storage.exclusively ? this.storage.exclusively(work) : work()));
    this.#queueTail = next.catch(() => {});
    return next;
  }

  /** @param {TicketEntry} entry */
  async saveEntry(entry) {
    await this.tickets.set(`ticket/${entry.id}`, entry);
  }

  /** @param {string} id @param {number} number @param {TaskRecord} record */
  async saveRecord(id, number, record) {
    await this.tickets.set(`ticket/${id}/${number}`, record);
  }

  /**
   * Return a ticket's task records in order, with undefined for each task that is not signed yet.
   * @param {TicketEntry} entry
   * @returns {Promise<(TaskRecord | undefined)[]>}
   */
  async records({ id, count }) {
    return Promise.all(Array.from({ length: count }, (_, number) => this.record(id, number)));
  }

  /** @param {string} id @param {number} number @returns {Promise<TaskRecord | undefined>} */
  async record(id, number) {
    return /** @type {Promise<TaskRecord | undefined>} */ (this.tickets.get(`ticket/${id}/${number}`));
  }

  /**
   * Store the request in the background. If that fails (storage is full), a reload loses the tasks not yet signed.
   * @param {string} id
   * @param {Request | Plan} request
   */
  saveInput(id, request) {
    const write = Promise.resolve(this.tickets.set(`input/${id}`, request)).catch(() => {});
    this.#inputWrites.set(id, write);
  }

  /** @param {string} id @returns {Promise<Request | Plan | undefined>} */
  async input(id) {
    return /** @type {Promise<Request | Plan | undefined>} */ (this.tickets.get(`input/${id}`));
  }

  /** @param {string} id */
  async dropInput(id) {
    await this.#inputWrites.get(id);
    this.#inputWrites.delete(id);
    await this.tickets.delete(`input/${id}`);
  }

  /** Return all tickets of the address `ue`, newest first. @param {string} ue @returns {Promise<TicketEntry[]>} */
  async entries(ue) {
    const keys = [...(await this.tickets.keys())].filter((key) => /^ticket\/[^/]+$/.test(key));
    const entries = /** @type {TicketEntry[]} */ (await Promise.all(keys.map((key) => this.tickets.get(key))));
    return entries.filter((entry) => entry?.ue === ue).sort((a, b) => b.beganMs - a.beganMs);
  }
}
