// A ticket tracks one submission. It provides the events and the result, and can be resumed after a reload.
//
// A submission is one task, one per strip of a large picture, or one per attempt of a program; `number` counts them from 0.
// An order describes a task before it is signed. `orders` is null if the journal, which keeps tickets across reloads, has lost the user's file:
// signed tasks can then be finished, but no new one can be made.

import { EdgoraError, isTransient, isRefusal, refused } from "./wire/errors.js";
import { lookForLies, noteUnchecked } from "./tasks/lies.js";
import { deliver } from "./tasks/delivery.js";
import { postUntilAccepted, submit } from "./tasks/flow.js";
import { describeStrip, mergeStrips } from "./kernels/images.js";
import { afterFailureOf, mostFuel } from "./account/orders.js";
import { cancel } from "./tasks/transactions.js";
import { proofDocument } from "./tasks/proofs.js";
import { fileBytes } from "./account/sellers.js";
import { waitMessage } from "./account/session.js";
import { bounded, pause } from "./network/waits.js";
import { maxSettlementFee } from "./wire/prices.js";
import { payableAfterMs } from "./wire/times.js";
import { finish } from "./tasks/watch.js";
import { isImageRequest, decodeOutput, prepareOrders } from "./kernels/request.js";

/** @import { TaskRecord } from "./tasks/flow.js" */
/** @import { TicketEntry, Journal } from "./tasks/journal.js" */
/** @import { Session, Report } from "./account/session.js" */
/** @import { Order } from "./account/orders.js" */
/** @import { Upload } from "./files/upload.js" */
/** @import { Plan } from "./programs/plans.js" */
/** @import { Program } from "./programs/program.js" */
/** @import { Delivery } from "./tasks/delivery.js" */
/** @import { Bounds, Progress, Result, Ticket as Interface } from "./types/index.d.ts" */
/** @import { Request, OrderList } from "./kernels/request.js" */

/** @typedef {Request | Plan | {program: Program} | undefined} Work a `Plan` is a program that is resumed */

/** The checks that every result passes before it is returned: a description for each name. */
export const CHECKS = {
  genesis: "the genesis document hashes to the id of the consortium that you trust",
  key: "your file was sealed to a key that the genesis document names",
  stored: "the server that keeps your sealed file signed that it does",
  quorum: "a quorum of the validators signed the block with the result",
  merkle: "the result is in that block, and the ledger accepted it",
  sealed: "the sealed result that came is the certified one",
  opened: "the result that was opened is the certified one",
};

const ORDER_WAIT_MS = 120_000; // for the ledger to accept a task
const RESULT_WAIT_MS = 600_000;
const RETRY_MS = 2_000;
const CANCELLED = "it was cancelled before it was signed";

/** @implements {Interface} */
export class Ticket {
  /** @type {string[]} */
  tasks = [];
  /** @type {Progress[]} */
  #history = [];
  /** @type {(() => void)[]} wakes each reader of `events` that waits for more */
  #readers = [];
  #closed = false;
  #hasListener = false;
  /** @type {unknown} the refusal after which no further task of this ticket is signed */
  #refusal = null;
  /** @type {Promise<{state: string, amount: bigint, settling: bigint}> | null} */
  #settled = null;
  #cancelled = new AbortController();
  /** @type {Plan | null} */
  #plan = null;
  /** @type {Upload[]} */
  #uploads = [];
  /** @type {Order["bringFiles"]} */
  #bringFiles;
  /** @type {Set<string>} the tasks that have a result, have ended without one, or are cancelled */
  #over = new Set();
  #waitMs = RESULT_WAIT_MS; // grows with the deadlines of the tasks

  /**
   * @param {Session} session
   * @param {Journal} journal
   * @param {TicketEntry} entry
   * @param {Promise<Work>} request the file and what to do with it
   * @param {(progress: Progress) => void} onEvent
   * @param {Bounds} [bounds]
   */
  constructor(session, journal, entry, request, onEvent, bounds = {}) {
    this.session = session.patient(this.#report);
    this.journal = journal;
    this.entry = entry;
    this.onEvent = onEvent;
    if (entry.cancelled) this.#cancelled.abort(refused(CANCELLED, { field: "ticket" }));
    const submitted = this.#submitTasks(request);
    const work = submitted.then(({ tasks, orders }) => this.#collect(tasks, orders));
    let isWorking = true;
    /** Resolves when the work has ended, which may be long after a timeout. */
    this.ended = work.then(() => { isWorking = false; }, (error) => {
      isWorking = false;
      return this.#onFailure(error);
    }).catch(() => {});
    this.outcome = bounded(bounds, () => work);
    this.accepted = Promise.race([submitted.then(({ tasks }) => Promise.all(tasks)), this.outcome]).then(() => {});
    this.accepted.catch(() => {}); // avoids an unhandled rejection if the caller never awaits it
    this.outcome.catch(() => (isWorking ? this.cancel() : undefined)).catch(() => {});
  }

  /** The tasks that may still run. */
  get unfinishedTasks() {
    return this.tasks.filter((task) => !this.#over.has(task));
  }

  /** The session for work that `cancel` stops. */
  get #stoppable() {
    return this.session.view({ signal: this.#cancelled.signal });
  }

  get id() {
    return this.entry.id;
  }

  get kernel() {
    return this.entry.kernel; // "" for the user's own module
  }

  get remark() {
    return this.entry.remark;
  }

  result() {
    return this.outcome;
  }

  settled() {
    if (!this.#settled) {
      this.#settled = this.#finish();
      this.#settled.catch(() => this.#close());
    }
    return this.#settled;
  }

  async cancel() {
    this.#cancelled.abort(refused(CANCELLED, { field: "ticket" }));
    this.entry.cancelled = true;
    await this.journal.saveEntry(this.entry); // at once, because an outage may hold the lock until the page is closed
    // The lock waits for a task that is being signed.
    await this.journal.exclusively(async () => {
      for (const record of await this.journal.records(this.entry)) {
        if (record?.stage !== "accepted" || this.#over.has(record.task)) continue;
        await cancel(this.session, record.task).catch(async (error) => {
          if (!(error instanceof EdgoraError) || !error.rule) throw error;
          const { state, cancelling } = await this.session.get(`/v1/tasks/${record.task}`);
          if (["OPEN", "ASSIGNED"].includes(state) && !cancelling) throw error; // otherwise there is nothing left to stop
        });
        this.#over.add(record.task);
      }
    });
  }

  get events() {
    this.#hasListener = true;
    this.settled().catch(() => {});
    return this.#streamEvents();
  }

  /** @returns {AsyncGenerator<Progress, void>} */
  async *#streamEvents() {
    for (let index = 0; ; ) {
      while (index < this.#history.length) yield this.#history[index++];
      if (this.#closed) return;
      await new Promise((resolve) => this.#readers.push(() => resolve(null)));
    }
  }

  #wakeReaders() {
    for (const reader of this.#readers.splice(0)) reader();
  }

  /** @type {Report} */
  #report = (stage, sentence, extra = {}) => {
    const progress = { stage, sentence, ticket: this.id, ...extra };
    this.#history.push(progress);
    this.onEvent(progress);
    this.#wakeReaders();
  };

  /**
   * Retry `action` after transient errors, such as a network outage, for as long as a result is awaited.
   * @template T
   * @param {() => Promise<T>} action
   * @returns {Promise<T>}
   */
  async #retry(action) {
    const deadline = this.session.waitClockMs() + this.#waitMs;
    for (let lastSentence = ""; ; ) {
      try {
        return await action();
      } catch (error) {
        if (!isTransient(error) || this.session.waitClockMs() > deadline) throw error;
        const sentence = waitMessage(error);
        if (sentence !== lastSentence) this.#report("waiting", sentence);
        lastSentence = sentence;
        await pause(RETRY_MS);
      }
    }
  }

  /** Sign and send the tasks that are not on the ledger yet. @param {Promise<Work>} pendingRequest */
  async #submitTasks(pendingRequest) {
    const records = await this.journal.records(this.entry);
    this.tasks = records.flatMap((record) => (record ? [record.task] : []));
    const request = await pendingRequest;
    if (!request && records.includes(undefined)) {
      throw refused("the file was lost before everything was signed", { field: "FILE", fix: "submit it again" });
    }
    if (this.entry.isProgram) {
      const { orderOf } = await import("./programs/index.js");
      const plan = request && ("program" in request ? await this.#prepareProgram(request) : /** @type {Plan} */ (request));
      this.#plan = plan ?? null;
      // Without a plan no attempt can follow, and only the last one matters.
      const orders = plan ? this.#single(orderOf(plan, plan.first)) : null;
      const tasks = (plan ? [0] : [...records.keys()]).map((number) => this.#retry(() => this.#submitTask(number, orders)));
      for (const task of tasks) task.catch(() => {});
      return { tasks, orders };
    }
    return this.#submitRequest(/** @type {Request | undefined} */ (request));
  }

  /** Plan a program and upload its files. The signing lock is not held meanwhile. @param {{program: Program}} work */
  async #prepareProgram({ program }) {
    const { journal, entry } = this;
    const session = this.#stoppable;
    const { chooseHolder, fileBringer, makePlan } = await import("./programs/index.js");
    const { signal } = this.#cancelled;
    const { plan, uploads } = await this.#retry(() => makePlan(session, journal.storage, program, entry.wishes, this.#report, signal));
    this.#uploads = uploads;
    this.outcome.then(({ code, fuelUsed }) => code === "OK" && program.remember?.(fuelUsed), () => {});
    this.#bringFiles = fileBringer(uploads, this.#report, signal);
    await this.#retry(() => chooseHolder(session, plan, this.#bringFiles, this.#report, entry.wishes));
    entry.wishes = { ...entry.wishes, price: plan.price, usualPrice: plan.usualPrice, maxCost: undefined }; // the plan keeps to the total
    await journal.saveEntry(entry);
    journal.saveInput(entry.id, plan);
    return plan;
  }

  /** @param {Order} order an attempt @returns {OrderList} */
  #single(order) {
    return { count: 1, build: () => ({ ...order, bringFiles: this.#bringFiles }), strips: null };
  }

  /** @param {Request | undefined} request */
  async #submitRequest(request) {
    let maxFuel = this.entry.mostFuel;
    if (request && isImageRequest(request) && !this.tasks.length) {
      prepareOrders(request); // throws early if the request is invalid, before any node is asked
      maxFuel = await this.#retry(() => mostFuel(this.#stoppable));
    }
    const orders = request ? prepareOrders(request, maxFuel) : null;
    if (orders && orders.count !== this.entry.count) {
      Object.assign(this.entry, { count: orders.count, strips: orders.strips, mostFuel: maxFuel });
      await this.journal.saveEntry(this.entry);
    }
    const tasks = Array.from({ length: this.entry.count }, (_, number) => this.#retry(() => this.#submitTask(number, orders)));
    for (const task of tasks) task.catch(() => {}); // `result()` reports the first failure
    return { tasks, orders };
  }

  /** @param {number} number @param {OrderList | null} orders @param {string} [replacedTask] the task that this one replaces */
  #submitTask(number, orders, replacedTask) {
    return this.journal.exclusively(async () => {
      if (this.#refusal) throw this.#refusal;
      try {
        return await this.#sendTask(number, orders, replacedTask);
      } catch (error) {
        if (isRefusal(error)) this.#refusal = error;
        throw error;
      }
    });
  }

  /** @param {number} number @param {OrderList | null} orders @param {string} [replacedTask] */
  async #sendTask(number, orders, replacedTask) {
    const stored = await this.journal.record(this.id, number); // another page may have continued this ticket
    const record = stored?.task === replacedTask ? undefined : stored;
    if (record && record.stage !== "signed") return record;
    const save = async (/** @type {TaskRecord} */ newRecord) => {
      await this.journal.saveRecord(this.id, number, newRecord);
      if (number >= this.entry.count) await this.journal.saveEntry(Object.assign(this.entry, { count: number + 1 }));
      if (!this.tasks.includes(newRecord.task)) this.tasks.push(newRecord.task);
    };
    if (record) return postUntilAccepted(this.session, record, save, this.#report, ORDER_WAIT_MS);
    this.#cancelled.signal.throwIfAborted();
    const { build, count } = /** @type {OrderList} */ (orders);
    const { maxCost } = this.entry.wishes;
    await lookForLies(this.#stoppable);
    return submit(this.#stoppable, build(number), { ...this.entry.wishes, maxCost: maxCost && maxCost / BigInt(count) }, save, this.#report, ORDER_WAIT_MS);
  }

  /**
   * Return the result of one task. One that ends without a result is sent again by the rule of tasks/losses.js.
   * @param {number} number
   * @param {Promise<TaskRecord>} task
   * @param {OrderList | null} orders
   */
  async #taskResult(number, task, orders) {
    for (let losses = 1; ; losses += 1) {
      const record = await task;
      if (this.entry.cancelled) await this.cancel().catch(() => {}); // it may have been on its way then
      await this.#retry(() => this.#allowTimeFor(record));
      const delivery = await this.#retry(() => {
        const wantsEvents = this.#hasListener || this.session.reportsProgress;
        const { verify, deadlineMs } = this.entry.wishes;
        return deliver(this.session, record, this.kernel === "", wantsEvents, this.#report, this.#waitMs, Boolean(verify && deadlineMs));
      });
      this.#over.add(record.task);
      if (!("why" in delivery)) {
        await this.journal.saveRecord(this.id, number, { ...record, stage: "delivered" });
        if (!this.entry.wishes.verify) noteUnchecked(this.session, record.task);
        return { ...delivery, salt: record.salt };
      }
      const { avoidSource, confirmLoss, isRepeated, reasonToBelieve } = await import("./tasks/losses.js");
      const reason = await this.#retry(() => reasonToBelieve(this.session, delivery.state));
      const isWanted = orders && !this.entry.cancelled && isRepeated(reason, losses, this.entry.wishes);
      if (!isWanted || !(delivery.isCertain || (await confirmLoss(this.session, record.task)))) {
        throw refused(`the task ended without a result: ${delivery.why}`, { field: "task", fix: "nothing was charged; submit it again" });
      }
      await this.#retry(() => avoidSource(this.session, JSON.parse(record.submission).offer.source, delivery.state));
      this.entry.wishes = await this.#retry(() => afterFailureOf(this.session, orders.build(number), this.entry.wishes, delivery.state.executor));
      this.#report("again", `nothing was charged, and it is sent again: ${delivery.why}`);
      task = this.#retry(() => this.#submitTask(number, orders, record.task));
    }
  }

  /** Wait long enough for a task that runs until its deadline and is audited twice. @param {TaskRecord} record */
  async #allowTimeFor({ submission }) {
    const { deadline_ms: deadlineMs, long } = JSON.parse(submission).offer;
    const { info } = await this.session.getListing(Infinity);
    this.#waitMs = Math.max(this.#waitMs, deadlineMs - info.time_ms + payableAfterMs(info.params, long?.run_ms ?? 0, fileBytes(long ?? {})));
  }

  /** Follow a program's first attempt with larger ones, as it needs them. @param {(Delivery & {salt: string})[]} delivered */
  async #attempts(delivered) {
    if (!this.#plan) return { attempts: delivered, fix: "" };
    const { climb } = await import("./programs/index.js");
    const isSigned = async (/** @type {number} */ number) => Boolean(await this.journal.record(this.id, number));
    return climb(this.session, this.journal.storage, this.#plan, delivered[0], isSigned, (number, order) => {
      const orders = this.#single(order);
      return this.#taskResult(number, this.#retry(() => this.#submitTask(number, orders)), orders);
    }, this.#report);
  }

  /** @param {Promise<TaskRecord>[]} tasks @param {OrderList | null} orders @returns {Promise<Result>} */
  async #collect(tasks, orders) {
    const { attempts: paid, fix } = await this.#attempts(await Promise.all(tasks.map((task, number) => this.#taskResult(number, task, orders))));
    const parts = this.entry.isProgram ? paid.slice(-1) : paid;
    // A reload before the payment needs no plan to find the last attempt.
    this.journal.dropInput(this.id).catch(() => {});
    this.#plan = null;
    const failed = parts.find(({ certified }) => certified.code); // code 0 is OK
    const { certified, log, output } = failed ?? parts[0];
    const { model } = this.entry;
    const isOwn = this.kernel === "" || model;
    const results = failed || isOwn ? await import("./programs/results.js") : null; // a kernel that ended well needs none of it
    const own = results && isOwn ? results.written(parts[0]) : null;
    const { strips } = this.entry;
    const fullOutput = failed || !strips ? output : mergeStrips(strips, parts.map((part) => part.output));
    const proofs = parts.map((part, number) => {
      const strip = strips && !part.certified.code ? describeStrip(strips, number, part.output) : null;
      return proofDocument(this.session.trust, part, part.salt, strip, part.offer.long?.runtime && part.output.length ? own : null);
    });
    return {
      code: certified.codeName,
      output: fullOutput,
      ...(failed || model ? {} : decodeOutput(this.kernel, fullOutput)),
      ...own,
      ...(model && own && !failed ? (await this.#retry(async () => (await import("./models/index.js")).openModel(model.url))).read(own.output, model) : {}),
      runtime: parts[0].offer.long?.runtime ?? "",
      reason: results?.reasonOf(failed ?? parts[0], own?.exitStatus) ?? "",
      fix,
      log: log && { reason: log.reason, exitStatus: log.exitStatus, stderr: log.stderr },
      uploaded: this.#uploads.reduce((sum, { sent }) => sum + sent, 0),
      confirmedBy: [...new Set(parts.flatMap(({ confirmedBy }) => confirmedBy))],
      cost: paid.reduce((sum, { cost }) => sum + cost, 0n),
      maxSettling: paid.reduce((sum, { offer }) => sum + maxSettlementFee(this.session.trust, offer.flags), 0n),
      fuelUsed: parts.reduce((sum, part) => sum + part.certified.fuelUsed, 0),
      executors: parts.map((part) => part.certified.executor),
      tasks: paid.map(({ task }) => task),
      checks: /** @type {Record<string, true>} */ (Object.fromEntries(Object.keys(CHECKS).map((name) => [name, true]))),
      proof: proofs.length > 1 ? proofs : proofs[0],
    };
  }

  async #finish() {
    const { tasks } = await this.outcome;
    const finalStates = await Promise.all(tasks.map((task) => this.#retry(() => finish(this.session, task, this.#report, this.#waitMs))));
    await this.#end(finalStates.some(({ state }) => state === "REFUNDED") ? "refunded" : "settled", "");
    const total = (/** @type {"amount" | "settling"} */ field) => finalStates.reduce((sum, task) => sum + BigInt(task[field] ?? 0), 0n);
    return { state: this.entry.stage.toUpperCase(), amount: total("amount"), settling: total("settling") };
  }

  /** End the ticket after a refusal. After any other error it stays open for `resume`. @param {unknown} error */
  async #onFailure(error) {
    if (isRefusal(error)) await this.#end("refused", error.detail);
    this.#close();
  }

  /** End the event stream. */
  #close() {
    this.#closed = true;
    this.#wakeReaders();
  }

  /** @param {string} stage @param {string} why */
  async #end(stage, why) {
    Object.assign(this.entry, { stage, why });
    await this.journal.saveEntry(this.entry);
    await this.journal.dropInput(this.id);
    this.#close();
  }
}
