// A task's stages on the ledger, each with its time, its block, and notes on what happened and who signed.
//
// A stage's time is the header time of its block. The exception is "Run ended", which is when the executor and the
// result's holders signed (market.md 5). Steps that the ledger does not record are listed without a time.

import { copyableHex, formatBytes, formatCount, formatDuration, formatFinePrice, formatFuel, formatGwei, formatInteger, h, inGwei, link, timeWithUtc } from "../dom.js";
import { batchLink, chainTxLink, serverList, txLink, withLinks } from "../links.js";
import { kernelName, programOf } from "../kernel-names.js";
import { finePrice } from "../market/terms.js";

// Return the stages in order, as [{key, title, at, height, notes: [node or text], kind, rank}]. `at` is null if the
// ledger has no time for the stage. `kind` is "bad" for a setback. `rank` orders stages of the same time. `loader` is a
// TaskLoader, and `signed` has the task's signatures, from `decodeSignatures`.
export function buildStages(loader, signed) {
  const { task, events, round, batch, settlement } = loader;
  const stages = [];
  const add = (key, title, at, extra = {}) => stages.push({ key, title, at, height: null, notes: [], ...extra });
  const { offer } = task;

  add("sealed", "Sealed and stored", null, {
    notes: [
      `Input sealed with RSA by its device and uploaded to server ${offer.source}, which signed that it keeps the ${formatBytes(offer.input_octets)}.`,
      signed.stored ? ["Stored signature ", copyableHex(signed.stored, "Stored signature")] : null,
    ],
  });
  for (const event of events) STAGE_BUILDERS[event.type]?.(event, add, { task, round, batch, signed });
  if (!events.some((event) => event.type === "TaskOpened")) add("ordered", "Ordered on the ledger", task.opened_ms);
  if (batch) {
    add("frozen", `Batch ${batch.id} frozen`, batch.frozen_ms, {
      height: batch.frozen_height, rank: 1,
      notes: [`${batch.lines} ${batch.lines === 1 ? "receipt" : "receipts"}: ${batch.reason.sentence}.`, [batchLink(batch.id), ", hash ", copyableHex(batch.batch_hash, "batch hash")]],
    });
    if (settlement) {
      add("certified", "Settlement certified", settlement.time_ms, {
        height: settlement.height, rank: 2, notes: ["A quorum signed the block that orders the payment.", ["SETTLEMENT ", txLink(batch.settlement_tx)]],
      });
    }
  }
  return sortByTime(stages);
}

const STAGE_BUILDERS = {
  TaskOpened(event, add, { task, signed }) {
    add("ordered", "Ordered on the ledger", event.time_ms, {
      height: event.height, notes: [
        `${kernelName(programOf(task.offer))}, at most ${formatFuel(task.offer.fuel_limit)} at ${formatFinePrice(finePrice(task.offer))} gwei/Mfuel; ${formatGwei(task.maximum)} reserved.`,
        signed.task ? ["signed by the device ", copyableHex(signed.task.signature, "device's signature"), ", transaction ", txLink(signed.task.hash)] : null,
      ],
    });
  },
  TaskAssigned(event, add, { task, round }) {
    const { executor, expected_ms, file_by_ms } = event.data;
    if (round?.round === event.data.round) {
      add("opened", `Round ${round.round} opened`, round.opened_ms, {
        height: round.opened_height, notes: [`${formatCount(round.tasks, "task")}, ${formatCount(round.servers, "server")}, ${formatCount(round.proposals.length, "proposal")}.`],
      });
    }
    add("allocated", `Allocated to server ${executor}`, event.time_ms, {
      height: event.height, notes: [
        [`In `, link(`#/round/${event.data.round}`, `round ${event.data.round}`), `: ${round?.round === event.data.round ? inGwei(round.verdict?.sentence ?? "") : ""}`],
        `Expected to take ${formatDuration(expected_ms)}, to be filed within ${formatDuration(file_by_ms - event.time_ms)}.`,
      ],
    });
    add(`forwarded-${event.id}`, executor === task.offer.source ? "Run on its source" : "Forwarded and run", null, {
      notes: [executor === task.offer.source
        ? `Server ${executor} holds the input itself: nothing was forwarded.`
        : `Server ${task.offer.source} sealed the input's key to server ${executor} and sent it the ciphertext.`],
    });
  },
  TaskReopened(event, add) {
    add(`reopened-${event.id}`, "Back to open", event.time_ms,
      { height: event.height, kind: "bad", notes: [`Without server ${event.data.server}: ${event.data.reason.sentence}.`] });
  },
  ResultFiled(event, add, { signed }) {
    const { executor, fuel_used, result_digest, cipher_digest, holders, done_ms } = event.data;
    if (done_ms < event.time_ms) add("done", "Run ended", done_ms, { notes: ["The latest of the holders' signatures that they keep the sealed result."] });
    add("filed", "Result filed", event.time_ms, {
      height: event.height, notes: [
        [`Server ${executor}: `, h("code", {}, RESULT_CODES[event.data.code]), `, ${formatFuel(fuel_used)}.`],
        ["result digest ", copyableHex(result_digest, "result digest")],
        cipher_digest ? ["sealed result ", copyableHex(cipher_digest, "digest of the sealed result"), holders.length ? ` kept by ${serverList(holders)} too` : ""] : null,
        signed.result ? ["RESULT_HASH signed by the executor ", copyableHex(signed.result.signature, "executor's signature")] : null,
      ],
    });
  },
  // The draw decides whether the result is audited. The witness is the server that draws.
  AuditDrawn(event, add) {
    const { audited, auditors, witness, number } = event.data;
    if (number === 0) {
      add(`drawn-${event.id}`, "Checked alongside", event.time_ms, { height: event.height, notes: [`It runs on ${serverList(auditors.map((auditor) => auditor.server))} at the same time.`] });
      return;
    }
    const drawnBy = witness === null ? "by a block's hash" : `by server ${witness}`;
    add(`drawn-${event.id}`, audited ? `Drawn for audit${number > 1 ? " again" : ""}` : "Drawn: no audit", event.time_ms, {
      height: event.height, notes: [audited ? `Drawn ${drawnBy}: ${serverList(auditors.map((auditor) => auditor.server))} re-execute it.` : `Drawn ${drawnBy}: it becomes final without one, unless its user disputes it.`],
    });
  },
  ResultDisputed(event, add) {
    add("disputed", "Disputed by its user", event.time_ms, { height: event.height, kind: "bad", notes: ["It is audited, and whoever was wrong pays."] });
  },
  CancelAsked(event, add) {
    add(`cancelled-${event.id}`, "Cancelled by its user", event.time_ms, {
      height: event.height, notes: [`Server ${event.data.executor} stops the run, and is paid for what it has used.`],
    });
  },
  SlowRunJudged(event, add) {
    const { claimed, charged, refuted } = event.data;
    add(`timed-${event.id}`, refuted ? "Timed: not slow" : "Timed: slow for its fuel", event.time_ms, {
      height: event.height, kind: refuted ? "bad" : null,
      notes: [`Its server said that the processor time was worth ${formatFuel(claimed)}. By the auditors' runs it is paid for ${formatFuel(charged)}.`],
    });
  },
  AuditorsPaid(event, add) {
    add("auditors", "Auditors paid by the user", event.time_ms, {
      height: event.height, notes: [`${event.data.auditors.map(({ server, wei }) => `${formatGwei(wei)} for server ${server}`).join(", ")}.`],
    });
  },
  AuditsRepaid(event, add) {
    add("repaid", "Auditors paid by the executor", event.time_ms, {
      height: event.height, notes: [`${event.data.auditors.map(({ server, wei }) => `${formatGwei(wei)} for server ${server}`).join(", ")}.`],
    });
  },
  AuditDropped(event, add) {
    add(`dropped-${event.id}`, `Server ${event.data.auditor} is released from its audit`, event.time_ms, {
      height: event.height, notes: ["It is away, it no longer has the task's engine, or the time for its draw is over."],
    });
  },
  AuditFiled(event, add) {
    add(`audit-${event.id}`, `Audit by server ${event.data.auditor}`, event.time_ms, {
      height: event.height, notes: [[h("code", {}, RESULT_CODES[event.data.code]),
        `, ${formatFuel(event.data.fuel_used)}, `, copyableHex(event.data.result_digest, "auditor's result digest")]],
    });
  },
  AuditMissed(event, add) {
    add(`missed-${event.id}`, `Server ${event.data.auditor} missed its audit`, event.time_ms, { height: event.height, kind: "bad" });
  },
  DrawMissed(event, add) {
    add(`undrawn-${event.id}`, `Server ${event.data.witness} missed its draw`, event.time_ms, { height: event.height, kind: "bad" });
  },
  Verdict(event, add) {
    const { upheld, agreeing, against } = event.data;
    add("verdict", upheld ? "Verdict: result upheld" : "Verdict: result refuted", event.time_ms, {
      height: event.height, kind: upheld ? null : "bad", notes: [`${serverList(agreeing)} agree${against.length ? `, against ${serverList(against)}` : ""}.`],
    });
  },
  TaskFinal(event, add) {
    add("final", "Final", event.time_ms, { height: event.height, notes: [`It costs ${formatGwei(event.data.amount)}.`] });
  },
  TaskRequeued(event, add) {
    add(`requeued-${event.id}`, "Waits for a further batch", event.time_ms,
      { height: event.height, kind: "bad", notes: [`The chain skipped its line in batch ${event.data.batch_id}.`] });
  },
  TaskSettled(event, add, { batch }) {
    add("paid", "Paid on the chain", event.time_ms, {
      height: event.height, rank: 3, notes: [`${formatGwei(event.data.paid)} moved, ${formatGwei(event.data.free)} free again.`,
        batch?.chain_tx ? ["Ethereum transaction ", chainTxLink(batch.chain_tx), `, ${formatInteger(batch.gas_used)} gas for the whole batch`] : null],
    });
  },
  TaskEnded(event, add) {
    add("ended", "Ended without pay", event.time_ms, { height: event.height, kind: "bad", notes: [`${event.data.reason.sentence}.`] });
  },
  TaskRefunded(event, add) {
    add("refunded", "Refunded", event.time_ms, { height: event.height, rank: 3, notes: [`${formatGwei(event.data.wei)} free again.`] });
  },
};

// wire.market.ResultCode by number.
const RESULT_CODES = ["OK", "TRAP", "OUT_OF_FUEL", "MEMORY", "OUTPUT", "WALL", "BAD_INPUT", "BAD_MODULE", "UNAVAILABLE", "NO_KEY", "SLOW", "CANCELLED"];

// Sort the stages by time. A stage without a time takes that of the last timed stage added before it.
function sortByTime(stages) {
  const entries = [];
  let lastTime = -1;
  stages.forEach((stage, index) => {
    if (stage.at !== null) lastTime = stage.at;
    entries.push({ stage, at: stage.at ?? lastTime, rank: stage.rank ?? 0, index });
  });
  entries.sort((a, b) => a.at - b.at || a.rank - b.rank || a.index - b.index);
  return entries.map((entry) => entry.stage);
}

// ---- drawing

// Return a Map with each stage's list item, whose bar shows the stage's share of the total time.
export function drawStages(stages) {
  const timed = stages.filter((stage) => stage.at !== null);
  const startMs = timed[0]?.at ?? 0;
  const totalMs = Math.max(1, (timed.at(-1)?.at ?? startMs) - startMs);
  let previousMs = null;
  return new Map(stages.map((stage) => {
    const tookMs = stage.at !== null && previousMs !== null ? stage.at - previousMs : null;
    const offsetMs = previousMs === null ? 0 : previousMs - startMs;
    if (stage.at !== null) previousMs = stage.at;
    return [stage, h("li", { class: "stage", "data-stage": stage.key, "data-kind": stage.kind, "data-timed": stage.at !== null },
      h("div", { class: "stage-head" }, h("h3", {}, stage.title),
        tookMs === null ? null : h("span", { class: "stage-took", title: "since the stage before" }, `+${formatDuration(tookMs)}`)),
      h("div", { class: "stage-when" },
        stage.at === null ? h("span", { class: "muted" }, "its time is not recorded") : timeWithUtc(stage.at),
        stage.height === null ? null : link(`#/block/${stage.height}`, `block ${formatInteger(stage.height)}`, { class: "stage-block" })),
      tookMs === null ? null : h("div", { class: "stage-bar", "aria-hidden": "true" },
        h("span", { style: { "margin-left": `${(100 * offsetMs) / totalMs}%`, width: `${Math.max(0.4, (100 * tookMs) / totalMs)}%` } })),
      stage.notes.filter(Boolean).map((note) => h("p", { class: "stage-note" }, withLinks(note))))];
  }));
}
