// `connect`, and the client that it returns. A client acts for one key.
// A ticket is one submission: one task, one per strip of a large picture, or one per attempt of a program. The journal
// stores an entry for each ticket and a record for each of its tasks.

import { hex0x } from "./wire/bytes.js";
import { deposit, totalDeposits } from "./account/funding.js";
import { Journal } from "./tasks/journal.js";
import { Wallet } from "./keys/wallet.js";
import { mostFuel, quoteOrders, tooDear } from "./account/orders.js";
import { mergeStrips } from "./kernels/images.js";
import { nodeUrls } from "./network/nodes.js";
import { bounded } from "./network/waits.js";
import { refused } from "./wire/errors.js";
import { Session } from "./account/session.js";
import { Ticket } from "./ticket.js";
import { lookForLies } from "./tasks/lies.js";
import { cancel } from "./tasks/transactions.js";
import { isImageRequest, isProgram, decodeOutput, readRequest, prepareOrders } from "./kernels/request.js";

/** @import { Octets } from "./wire/bytes.js" */
/** @import { TicketEntry } from "./tasks/journal.js" */
/** @import { Preferences } from "./account/orders.js" */
/** @import { Report } from "./account/session.js" */
/** @import { Model, Options, Runnable, Settings, InputFile, UE as Interface } from "./types/index.d.ts" */
/** @import { Work } from "./ticket.js" */

const DEFAULT_DEPOSIT_WEI = 10n ** 16n;
const CHANNEL_OPTIONS = ["args", "env", "files", "publicFiles", "seed", "seconds", "memory", "maxCost", "maxPrice", "audit", "verify", "top", "threshold", "truncate", "runtime", "servers"];
const QUOTE_WAIT_MS = 30_000; // how long a quote waits for unavailable nodes
const MAX_WAIT_MS = 120_000; // how long a deposit or an exit waits
const CLOSE_MS = 2_000;
const RETENTION_MS = 3_600_000; // how long nodes keep ended tasks; `resume` gives up on tickets older than this

/** The user's client (UE: user equipment). types/index.d.ts documents its methods. @implements {Interface} */
class UE {
  /** @type {Map<string, Ticket>} */
  #tickets = new Map();
  /** @type {Set<Ticket>} */
  #working = new Set();
  /** @type {Set<import("./channels/channel.js").Channel>} */
  #channels = new Set();
  #trusting;

  /** @param {Session} session @param {Journal} journal @param {Settings} settings */
  constructor(session, journal, settings) {
    this.session = session;
    this.journal = journal;
    this.readPicture = settings.readPicture;
    this.#trusting = { verify: settings.verify, servers: settings.servers };
    preferencesOf(this.#trusting); // throws for a wrong value
    this.onEvent = settings.onEvent ?? (() => {});
    /** @type {Report} */
    this.report = (stage, sentence, extra) => this.onEvent({ stage, sentence, ...extra });
  }

  /** @param {Options} options */
  #preferencesOf(options) {
    const { verify, servers } = this.#trusting; // an operation may loosen the default, but not what the client asks for
    return preferencesOf({ ...options, verify: verify || (options.verify ?? verify), servers: servers === "members" ? servers : (options.servers ?? servers) });
  }

  get address() {
    return this.session.address;
  }

  get genesisId() {
    return this.session.trust.id;
  }

  get development() {
    return this.session.development;
  }

  get key() {
    return this.session.wallet.keyFile;
  }

  /** @param {string | URL} url */
  async model(url) {
    return (await import("./models/index.js")).openModel(url);
  }

  /** @param {Runnable} kernel @param {InputFile | undefined} file @param {Options} options @param {Session} session */
  async #readProgram(kernel, file, options, session) {
    if (!isModel(kernel)) return (await import("./programs/index.js")).readProgram(/** @type {Octets} */ (kernel), file, options);
    const { checkOptions, modelProgram, openModel } = await import("./models/index.js");
    checkOptions(options);
    checkSeed(kernel, options);
    const model = await openModel(kernel.url);
    const tensors = await model.tensorsOf(file, this.readPicture, options.truncate);
    return session.retryUnavailable((turn) => modelProgram(turn, model, tensors, options, this.report), QUOTE_WAIT_MS, this.report);
  }

  /** @param {Runnable} kernel @param {InputFile} [file] @param {Options} [options] */
  quote(kernel, file, options = {}) {
    return bounded(options, (signal) => this.#quote(kernel, file, options, this.session.view({ signal })));
  }

  /** @param {Runnable} kernel @param {InputFile | undefined} file @param {Options} options @param {Session} session */
  async #quote(kernel, file, options, session) {
    const preferences = this.#preferencesOf(options);
    if (isModel(kernel) || isProgram(kernel, options)) {
      const { makePlan } = await import("./programs/index.js");
      const program = await this.#readProgram(kernel, file, options, session);
      const plan = (/** @type {Session} */ turn) => makePlan(turn, this.journal.storage, program, preferences, this.report);
      return (await session.retryUnavailable(plan, QUOTE_WAIT_MS, this.report)).quote;
    }
    const request = await readRequest(kernel, file, options, this.readPicture);
    prepareOrders(request); // throws early if the request is invalid, before any node is asked
    const quotes = await session.retryUnavailable(async (turn) => {
      const { count, build } = prepareOrders(request, isImageRequest(request) ? await mostFuel(turn) : undefined);
      const orders = Array.from({ length: count }, (_, number) => build(number));
      return quoteOrders(turn, orders, preferences);
    }, QUOTE_WAIT_MS, this.report);
    const sum = (/** @type {"fuelLimit" | "expectedMs"} */ name) => quotes.reduce((total, quote) => total + quote[name], 0);
    const { source, sourceUrl, servers, refusals } = quotes[0];
    const maximum = quotes.reduce((total, quote) => total + quote.maximum, 0n);
    if (maximum > (preferences.maxCost ?? maximum)) throw tooDear(preferences.maxCost ?? 0n, maximum);
    return {
      price: Math.max(...quotes.map(({ price }) => price)),
      ...(quotes.some(({ usualPrice }) => usualPrice) && { usualPrice: Math.max(...quotes.map(({ price, usualPrice }) => usualPrice ?? price)) }),
      maxPrice: quotes[0].maxPrice,
      maximum,
      checking: quotes.reduce((total, { checking }) => total + checking, 0n),
      settling: quotes.reduce((total, { settling }) => total + settling, 0n),
      expectedMs: sum("expectedMs"), fuelLimit: sum("fuelLimit"), tasks: quotes.length, servers, source, sourceUrl, refusals,
    };
  }

  /** @param {Runnable} kernel @param {InputFile} [file] @param {Options} [options] */
  submit(kernel, file, options = {}) {
    /** @type {TicketEntry} */
    const entry = {
      id: hex0x(crypto.getRandomValues(new Uint8Array(8))).slice(2), ue: this.address, genesisId: this.genesisId,
      kernel: isModel(kernel) ? kernel.card.task : typeof kernel === "string" ? kernel : "", remark: options.remark ?? "", beganMs: Date.now(), count: 1, strips: null,
      wishes: {}, stage: "open", why: "",
    };
    const journal = options.resumable === false ? this.journal.forgetful() : this.journal;
    const read = async () => {
      entry.wishes = this.#preferencesOf(options);
      if (isModel(kernel)) entry.model = { url: kernel.url, top: options.top, threshold: options.threshold };
      if (isModel(kernel) || isProgram(kernel, options)) {
        entry.isProgram = true;
        const { maxCost } = entry.wishes;
        if (options.agreed && (maxCost === undefined || options.agreed.maximum < maxCost)) entry.wishes.maxCost = options.agreed.maximum;
        return { program: await this.#readProgram(kernel, file, options, this.session.patient(this.report)) };
      }
      const request = await readRequest(kernel, file, options, this.readPicture);
      journal.saveInput(entry.id, request);
      return request;
    };
    const saved = read().then(async (work) => {
      await journal.saveEntry(entry);
      return work;
    });
    return this.#openTicket(entry, saved, journal, options);
  }

  /** @param {Runnable} kernel @param {InputFile} [file] @param {Options} [options] */
  compute(kernel, file, options) {
    return this.submit(kernel, file, options).result();
  }

  /** @param {Runnable} kernel @param {import("./types/index.js").ChannelOptions} [options] */
  async channel(kernel, options = {}) {
    const [unfit] = Object.entries(options).find(([name, value]) => !CHANNEL_OPTIONS.includes(name) && value !== undefined) ?? [];
    if (unfit) throw refused(`a channel has no option ${unfit}`, { field: unfit, fix: `there are ${CHANNEL_OPTIONS.join(", ")}` });
    checkSeed(kernel, options);
    if (options.verify || this.#trusting.verify) throw refused("a channel answers first, and is checked afterwards", { field: "verify", fix: "leave it out" });
    const { Channel, Packs, kernelWork, programWork } = await import("./channels/work.js"); // few pages need it
    const packs = new Packs(this.session.patient(this.report), this.journal, this.#preferencesOf({ ...options, verify: options.audit ?? options.verify }));
    if (kernel === "chat" || kernel === "transcribe") return new Channel(this.#channels, packs, await (await import("./channels/generation.js")).generationWork(packs, kernel, options));
    if (typeof kernel === "string") return new Channel(this.#channels, packs, kernelWork(packs, kernel, (file) => readRequest(kernel, file, options, this.readPicture)));
    const model = isModel(kernel) ? await (await import("./models/index.js")).openModel(kernel.url) : null;
    const inline = { ...options, isInline: true };
    return new Channel(this.#channels, packs, programWork(packs, (file) => this.#readProgram(kernel, file, inline, packs.session), (output) => model?.read(output, options) ?? {}));
  }

  /** @param {string} kernel @param {InputFile} [file] @param {Options} [options] */
  async computeHere(kernel, file, options = {}) {
    const orders = prepareOrders(await readRequest(kernel, file, options, this.readPicture));
    const { runLocally } = await import("./kernels/local.js"); // few pages need it
    const outputs = [];
    for (let number = 0; number < orders.count; number += 1) outputs.push(await runLocally(orders.build(number)));
    const output = orders.strips ? mergeStrips(orders.strips, outputs) : outputs[0];
    return { output, ...decodeOutput(kernel, output) };
  }

  /** @param {TicketEntry} entry @param {Promise<Work>} request @param {Options} [bounds] */
  #openTicket(entry, request, journal = this.journal, bounds) {
    // Drop ended tickets to free the memory of their pictures.
    for (const [id, other] of this.#tickets) if (other.entry.stage !== "open") this.#tickets.delete(id);
    const ticket = new Ticket(this.session, journal, entry, request, this.onEvent, bounds);
    if (journal === this.journal) this.#tickets.set(entry.id, ticket);
    this.#working.add(ticket);
    ticket.ended.then(() => this.#working.delete(ticket));
    return ticket;
  }

  async resume() {
    const tickets = [];
    for (const entry of (await this.journal.entries(this.address)).reverse()) {
      if (entry.stage !== "open" || entry.genesisId !== this.genesisId) continue;
      const ticket = this.#tickets.get(entry.id);
      if (ticket) tickets.push(ticket);
      else if (Date.now() - entry.beganMs < RETENTION_MS) tickets.push(this.#openTicket(entry, this.journal.input(entry.id)));
      else await this.#expire(entry);
    }
    return tickets;
  }

  /** Close a ticket that is too old to resume: the nodes no longer have its result. @param {TicketEntry} entry */
  async #expire(entry) {
    const records = await this.journal.records(entry);
    const delivered = records.every((record) => record?.stage === "delivered");
    Object.assign(entry, delivered ? { stage: "delivered" } : { stage: "refused", why: "it was not finished within an hour" });
    await this.journal.saveEntry(entry);
    await this.journal.dropInput(entry.id);
  }

  async tasks() {
    const entries = (await this.journal.entries(this.address)).filter((entry) => entry.genesisId === this.genesisId);
    return Promise.all(entries.map(async (entry) => {
      const records = await this.journal.records(entry);
      const delivered = records.every((record) => record?.stage === "delivered");
      const { id, kernel, remark, beganMs, why } = entry;
      const stage = entry.stage === "open" && delivered ? "delivered" : entry.stage;
      return { id, kernel, remark, beganMs, why, stage, tasks: records.flatMap((record) => (record ? [record.task] : [])) };
    }));
  }

  /** @param {string} task */
  async cancel(task) {
    await this.journal.exclusively(() => cancel(this.session, task));
  }

  async close() {
    const checks = [...this.#channels].map((channel) => channel.close());
    const ends = [...[...this.#working].map((ticket) => ticket.cancel()), ...checks, lookForLies(this.session, true)];
    let lie;
    for (const end of ends) end.catch((error) => { if (error?.code === "untrusted") lie = error; });
    await bounded({ timeoutMs: CLOSE_MS }, () => Promise.allSettled(ends)).catch(() => {});
    // The check of a channel's last answers may take longer, and is awaited for as long as nodes answer.
    const isHeard = () => this.session.askSeveral("GET", "/v1/info", JSON.parse, { singlePass: true, timeoutMs: CLOSE_MS / 2 }).then(() => true, () => false);
    for (let isOver = !this.#channels.size; !isOver && await isHeard(); ) {
      isOver = await bounded({ timeoutMs: CLOSE_MS }, () => Promise.allSettled(checks)).then(() => true, () => false);
    }
    const left = [...this.#working, ...this.#channels].flatMap((each) => each.unfinishedTasks);
    this.session.link.closing.abort(new DOMException("the client is closed", "AbortError"));
    if (left.length) this.report("uncancelled", `these tasks may still run and be paid: ${left.join(", ")}`);
    if (lie) throw lie;
    return left;
  }

  async balance() {
    return balanceOf(await this.session.account());
  }

  /** @param {bigint} [wei] @param {import("./types/index.d.ts").BrowserWallet} [wallet] @param {{acceptCode?: string}} [options] */
  async deposit(wei = DEFAULT_DEPOSIT_WEI, wallet, { acceptCode } = {}) {
    const target = totalDeposits(await this.session.account()) + wei;
    return balanceOf(await deposit(this.session, wei, (account) => totalDeposits(account) >= target, wallet, MAX_WAIT_MS, this.report, acceptCode));
  }

  async standing() {
    const { exitStatus } = await import("./account/exits.js"); // few pages need it
    return exitStatus(this.session);
  }

  /** @param {Interface} [into] the client of another region, to move the deposit there */
  async leave(into) {
    const { leave } = await import("./account/exits.js");
    return leave(this.session, MAX_WAIT_MS, this.report, /** @type {UE | undefined} */ (into)?.session.trust);
  }

  async withdraw() {
    const { withdraw } = await import("./account/exits.js");
    return withdraw(this.session, MAX_WAIT_MS, this.report);
  }
}

/** @param {Runnable} kernel @returns {kernel is Model} */
const isModel = (kernel) => typeof kernel === "object" && "card" in kernel;

/** Throw if a seed would have no effect. @param {Runnable} kernel @param {Pick<Options, "seed">} options */
function checkSeed(kernel, { seed }) {
  if (seed !== undefined && (typeof kernel === "string" || isModel(kernel))) throw refused("the option seed is for a module of your own", { field: "seed", fix: "leave it out" });
}

/** @param {any} account */
const balanceOf = ({ free, reserved, spent }) => ({ free: BigInt(free), reserved: BigInt(reserved), spent: BigInt(spent) });

/** @param {Options} options @returns {Preferences} */
function preferencesOf({ agreed, maxPrice, deadlineMs, verify = true, maxCost, servers }) {
  if (typeof verify !== "boolean") throw refused(`verify is ${verify}`, { field: "verify", fix: "give true or false" });
  if (servers !== undefined && !["members", "any"].includes(servers)) throw refused(`servers is ${servers}`, { field: "servers", fix: 'give "members" or "any"' });
  if (maxPrice !== undefined && maxPrice !== "lowest" && !(maxPrice >= 0)) throw refused(`maxPrice is ${maxPrice}`, { field: "maxPrice", fix: "give gwei per Mfuel, such as 0.02" });
  if (maxCost !== undefined && !/^\d+$/.test(String(maxCost))) throw refused(`maxCost is ${maxCost}`, { field: "maxCost", fix: "give a bigint of wei" });
  return { price: agreed?.price, usualPrice: agreed?.usualPrice, maxPrice, deadlineMs, verify, servers, maxCost: maxCost === undefined ? undefined : BigInt(maxCost) };
}

/**
 * Return the wallet from the given key file, else from storage, else a new one. Every key is stored, so that none is
 * ever lost.
 * @param {Journal} journal
 * @param {string | undefined} keyFile
 */
const loadWallet = (journal, keyFile) =>
  journal.exclusively(async () => {
    const keyText = keyFile ?? (await journal.storage.get("key"));
    const wallet = typeof keyText === "string" ? await Wallet.load(keyText) : await Wallet.generate();
    await journal.storage.set(`key/${hex0x(wallet.address)}`, wallet.keyFile);
    await journal.storage.set("key", wallet.keyFile);
    return wallet;
  });

/** @type {typeof import("./types/index.d.ts").connect} */
export async function connect(nodes, settings = {}) {
  const journal = new Journal(settings.storage ?? new Map());
  const urls = nodeUrls(nodes);
  const session = new Session(urls, await loadWallet(journal, settings.key), settings.genesisId ?? null, settings.urls ?? {});
  session.onlyGivenNodes = Boolean(settings.onlyGivenNodes);
  session.isKeyKept = Boolean(settings.key) || !(journal.storage instanceof Map);
  session.reportsProgress = Boolean(settings.onEvent);
  const ue = new UE(session, journal, settings);
  session.report = ue.report;
  await session.connect(ue.report);
  return ue;
}
