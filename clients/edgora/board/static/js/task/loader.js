// Fetches all data about one task from the nodes, and keeps it current until the task is finished.
//
// An event on the task's stream triggers a refetch of the task and its related resources. The reason why the task waits
// also changes without events (fuel used, votes, servers that store the result), so it is polled every second.

import { fetchValidators } from "../ledger/validators.js";
import { isRequestFailure } from "../platform.js";

const WHY_POLL_MS = 1_000;
const PROOF_POLL_MS = 3_000;
export const FINISHED_STATES = new Set(["SETTLED", "REFUNDED"]);
export const UNPAID_STATES = new Set(["EXPIRED", "CANCELLED", "LATE", "FAILED", "DISPUTED", "UNPAYABLE", "REFUNDED"]);
// The event by which a task enters each state. It enters the others, which are unpaid, by TaskEnded.
const ENTERED_BY = {
  OPEN: "TaskOpened", ASSIGNED: "TaskAssigned", DONE: "ResultFiled", FINAL: "TaskFinal", CERTIFIED: "TaskFinal", SETTLED: "TaskSettled", REFUNDED: "TaskRefunded",
};

export class TaskLoader {
  #stop = new AbortController();
  #timers = [];
  #blockTimes = new Map();
  #hasEvents = false;

  constructor(platform, id, onChange) {
    this.platform = platform;
    this.id = id;
    this.onChange = onChange;
    this.task = null;
    this.why = null; // what the task waits for, from /v1/tasks/{id}/why
    this.progress = null; // how far a running task is, by its server's word
    this.servers = null;
    this.tx = null;
    this.round = null;
    this.batch = null;
    this.settlement = null; // {height, time_ms, tx}: the SETTLEMENT transaction and its block
    this.proofs = null;
    this.validators = []; // those who signed the proofs, by epoch
    this.events = [];
    this.notFoundMessage = null; // the node's error message if it does not know the task
  }

  start() {
    this.#repeat(WHY_POLL_MS, () => this.#fetchWhy());
    this.#repeat(PROOF_POLL_MS, () => this.#fetchProofs());
    // No event tells when the node has found the Ethereum transaction.
    this.#repeat(PROOF_POLL_MS, () => this.task?.state === "SETTLED" && this.batch?.chain_tx === null && this.#fetchTask());
    this.#followEvents();
  }

  stop() {
    this.#stop.abort();
    for (const timer of this.#timers) clearTimeout(timer);
  }

  // Whether the task is settled or refunded, so that it will not change any more.
  get isFinished() {
    return this.task !== null && FINISHED_STATES.has(this.task.state);
  }

  // Whether `events` has caught up with the task's state. Until then, a missing event says nothing about the task.
  get hasEvents() {
    this.#hasEvents ||= this.task !== null && this.events.some(({ type }) => type === (ENTERED_BY[this.task.state] ?? "TaskEnded"));
    return this.#hasEvents;
  }

  async #followEvents() {
    let after = 0;
    while (!this.#stop.signal.aborted) {
      const fetching = this.#fetchTask();
      try {
        await this.platform.readEvents(`/v1/tasks/${this.id}/events`, {
          after, signal: this.#stop.signal,
          onEvent: (event) => {
            if (event.id <= after) return;
            after = event.id;
            this.events.push(event);
            this.#scheduleRefetch();
          },
        });
        await fetching;
        this.#hasEvents ||= this.isFinished; // the node has no more of them
        await this.#fetchTask();
        if (this.isFinished) return; // the stream ends when the task is finished
      } catch { /* the banner reports an unreachable node, and `notFoundMessage` an unknown task */ }
      await fetching;
      await new Promise((resolve) => { this.#timers.push(setTimeout(resolve, 1_000)); });
    }
  }

  // Schedule a refetch. The short delay merges the events of one block into a single refetch.
  #scheduleRefetch() {
    if (this.refetchTimer) return;
    this.refetchTimer = setTimeout(() => {
      this.refetchTimer = 0;
      this.onChange();
      this.#fetchTask();
      this.#fetchWhy();
    }, 50);
    this.#timers.push(this.refetchTimer);
  }

  async #fetchTask() {
    const task = await this.#tryGet(`/v1/tasks/${this.id}`, (problem) => { this.notFoundMessage = problem.message; });
    if (task) {
      this.notFoundMessage = null;
      const firstLoad = this.task === null;
      this.task = task;
      if (firstLoad) this.#fetchProofs(); // do not wait for the next poll
      this.servers ??= (await this.#tryGet("/v1/servers"))?.items ?? null;
      if (this.tx === null && task.tx_hash) this.tx = await this.#tryGet(`/v1/tx/${task.tx_hash}`);
      if (task.round !== null && this.round?.round !== task.round) this.round = await this.#tryGet(`/v1/allocations/${task.round}`);
      if (task.batch !== null && (this.batch?.id !== task.batch || !this.batch.chain_tx)) await this.#fetchBatch(task.batch);
    }
    this.onChange();
  }

  async #fetchBatch(number) {
    this.batch = (await this.#tryGet(`/v1/batches/${number}`)) ?? this.batch;
    if (this.settlement || !this.batch?.settlement_tx) return;
    const status = await this.#tryGet(`/v1/tx/${this.batch.settlement_tx}`);
    if (status?.height) this.settlement = { height: status.height, time_ms: await this.#blockTime(status.height), tx: status.tx };
  }

  async #blockTime(height) {
    if (!this.#blockTimes.has(height)) {
      const headers = await this.#tryGet(`/v1/headers?from=${height}&to=${height}`);
      if (headers) this.#blockTimes.set(height, headers.items[0]?.time_ms ?? null);
    }
    return this.#blockTimes.get(height) ?? null;
  }

  async #fetchWhy() {
    if (this.isFinished && this.why && FINISHED_STATES.has(this.why.state)) return;
    const why = await this.#tryGet(`/v1/tasks/${this.id}/why`);
    if (why === null) return;
    this.why = why;
    if (why.state === "ASSIGNED") this.#fetchProgress();
    else this.progress = null;
    this.onChange();
  }

  async #fetchProgress() {
    const progress = await this.#tryGet(`/v1/tasks/${this.id}/progress`);
    this.progress = progress?.state === "ASSIGNED" && this.why.state === "ASSIGNED" ? progress : null;
    this.onChange();
  }

  async #fetchProofs() {
    if (!this.task || this.#hasFinalProof()) return;
    const proofs = await this.#tryGet(`/v1/tasks/${this.id}/proof`);
    if (proofs === null) return;
    for (const { epoch } of proofs.items) this.validators[epoch] ??= await fetchValidators(this.platform, epoch, this.#stop.signal);
    this.proofs = proofs;
    this.onChange();
  }

  // Whether the task is finished and the proof of its last transaction has arrived. An unpaid task has no SETTLEMENT.
  #hasFinalProof() {
    const names = new Set(this.proofs?.items.map((item) => item.name));
    const finalProof = UNPAID_STATES.has(this.task.state) ? (this.task.result ? "RESULT_HASH" : "TASK") : "SETTLEMENT";
    return names.has(finalProof) && this.isFinished;
  }

  // Fetch JSON, or return null if the request fails. `onProblem` is called if a node answered with an error.
  async #tryGet(path, onProblem) {
    try {
      return await this.platform.get(path, { signal: this.#stop.signal });
    } catch (error) {
      if (!isRequestFailure(error)) throw error;
      if (error.status) onProblem?.(error);
      return null;
    }
  }

  #repeat(periodMs, action) {
    const tick = async () => {
      if (this.#stop.signal.aborted) return;
      if (!document.hidden) await action();
      this.#timers.push(setTimeout(tick, periodMs));
    };
    tick();
  }
}
