// The JavaScript client repeats tasks and raises limits as the Python client does (attempt_vectors.py).
// test_js_client.py runs this file and sets VECTORS.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { firstRung, fuelSteps, ladderWithin, rungAbove } from "../../../../clients/edgora/js/programs/ladder.js";
import { payableRunMs } from "../../../../clients/edgora/js/programs/plans.js";
import { confirmedMostCost } from "../../../../clients/edgora/js/tasks/costs.js";
import { avoidSource, confirmLoss, isRepeated } from "../../../../clients/edgora/js/tasks/losses.js";

const { losses, ladders, vouchers } = JSON.parse(readFileSync(process.env.VECTORS, "utf8"));

test("work whose tasks end without a result is sent equally often", () => {
  for (const { reason, deadlineMs, tasks } of losses) {
    let sent = 1;
    while (isRepeated(reason, sent, { deadlineMs })) sent += 1;
    assert.equal(sent, tasks, `${reason} ${deadlineMs}`);
  }
});

test("the same losses make the client avoid their source", async () => {
  for (const { reason, blamesSource } of losses) {
    const demoted = [];
    const session = { getListing: async () => ({ servers: [{ id: 1 }] }), serverUrl: () => "one", demoteNode: (url) => demoted.push(url), clearCache() {} };
    await avoidSource(session, 1, { reason: reason && { code: reason }, executor: 2, reopened: 0 });
    assert.deepEqual(demoted, blamesSource ? ["one"] : []);
  }
});

test("attempts get the same limits", () => {
  for (const { ladder: whole, deadline, runMs, needs, first, above, steps } of ladders) {
    const { ladder, runMs: cutMs } = deadline ? ladderWithin(whole, ...deadline) : { ladder: whole, runMs };
    assert.equal(cutMs, runMs);
    assert.deepEqual([firstRung(ladder), firstRung(ladder, needs), firstRung(ladder, needs, true)], first);
    for (const [met, rung] of Object.entries(above)) assert.deepEqual(rungAbove(ladder, first[0], met, needs), rung);
    assert.deepEqual(fuelSteps(ladder, first[0]), steps);
  }
});

test("a voucher's life allows the same processor time", () => {
  for (const { params, deadlineMs, runMs } of vouchers) {
    assert.equal(payableRunMs({ exitDelayS: params.exit_delay_s, marginMs: params.margin_ms }, params, 600_000, deadlineMs ?? undefined), runMs);
  }
});

test("a loss is confirmed by two validators of four, and not by one with a stranger", async () => {
  const sessionWith = (reporters) => ({
    trust: { validators: [0, 1, 2, 3].map((id) => Uint8Array.of(id)) },
    weakQuorumSize: 2, link: { roundTrips: new Map() }, overtaken: new Set(), isDemoted: () => false,
    getListing: async () => ({ servers: [0, 1, 2, 3, 4].map((id) => ({ signer: `0x0${id}` })) }),
    serverUrl: ({ signer }) => signer,
    askSeveral: async (method, path, accept, { among }) =>
      among.map((url) => [url, accept(JSON.stringify({ state: reporters.includes(url) ? "LATE" : "ASSIGNED" }))]),
  });
  assert.equal(await confirmLoss(sessionWith(["0x00", "0x03"]), "0x"), true);
  assert.equal(await confirmLoss(sessionWith(["0x00", "0x04"]), "0x"), false);
});

test("a run that may have been slow keeps its reserve until two validators say that it was not", async () => {
  const offer = { fuelLimit: 20_000_000, long: { finePrice: 1, runs: 2 } };
  const delivery = { task: "0x", offer, cost: 5_000_000n, certified: { fuelUsed: 5_000_000, spent: 15_000_000 } };
  const sessionWith = (...states) => ({
    trust: { validators: states.map((_, id) => Uint8Array.of(id)) },
    weakQuorumSize: 2, link: { roundTrips: new Map() }, overtaken: new Set(), isDemoted: () => false,
    getListing: async () => ({ servers: states.map((_, id) => ({ signer: `0x0${id}` })) }),
    serverUrl: ({ signer }) => signer,
    askSeveral: async (method, path, accept, { among }) => among.map((url) => [url, accept(JSON.stringify(states[Number(url)]))]),
  });
  const [byFuel, byTime, unknown] = [false, true, null].map((claims) => ({ amount: "0", claims_time: claims }));
  assert.equal(await confirmedMostCost(sessionWith(byFuel, { amount: "5000000" }, unknown, byTime), delivery), 5_000_000n);
  assert.equal(await confirmedMostCost(sessionWith(byFuel, { amount: "9000000" }, unknown, byTime), delivery), 20_000_000n);
});
