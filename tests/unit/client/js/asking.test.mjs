// Failover between nodes, and sending an offer, against fake nodes. test_js_client.py runs this file and sets VECTORS.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { mock, test } from "node:test";

const CLIENT = new URL("../../../../clients/edgora/js/", import.meta.url);
const load = (name) => import(new URL(name, CLIENT));
const { EdgoraError } = await load("wire/errors.js");
const { postUntilAccepted } = await load("tasks/flow.js");
const { Wallet } = await load("keys/wallet.js");
const { Session } = await load("account/session.js");
const { Trust, offerBody, offerOf } = await load("keys/trust.js");

const vectors = JSON.parse(readFileSync(process.env.VECTORS, "utf8"));
const wallet = await Wallet.load(vectors.key);
const NODES = ["http://a", "http://b", "http://c"];

// Make one request on a fake clock. `answer(node)` returns [status, body, delay in ms].
async function timedRequest(session, answer) {
  const urls = [];
  let clock = 0;
  mock.timers.enable({ apis: ["setTimeout"] });
  mock.method(performance, "now", () => clock);
  mock.method(globalThis, "fetch", (url, { signal }) => {
    if (url.endsWith("/v1/status")) urls.push(url.slice(0, 8)); // and not the probes of a survey
    const [status, body, ms] = answer(url.slice(0, 8));
    return new Promise((resolve, reject) => {
      signal.addEventListener("abort", () => reject(signal.reason));
      setTimeout(() => resolve(new Response(JSON.stringify(body), { status })), ms);
    });
  });
  try {
    let isDone = false;
    const result = session.get("/v1/status").catch((error) => error).finally(() => (isDone = true));
    while (!isDone) {
      await new Promise(setImmediate);
      clock += 10;
      mock.timers.tick(10);
    }
    return { urls, ms: clock, result: await result };
  } finally {
    mock.restoreAll();
    mock.timers.reset();
  }
}

const sessionOf = (nodes) => new Session(nodes, wallet, null, {});

test("nodes that are all slow are waited for, instead of asked again and again", async () => {
  const session = sessionOf(NODES);
  const counts = [];
  for (let time = 0; time < 4; time += 1) counts.push((await timedRequest(session, () => [200, {}, 2_000])).urls.length);
  assert.deepEqual(counts, [3, 2, 2, 1]);
});

test("the user is told within seconds that the only known node hangs", async () => {
  const session = sessionOf(["http://a"]);
  const reports = [];
  session.report = (stage, sentence) => reports.push(`${stage}: ${sentence}`);
  let calls = 0;
  const { ms } = await timedRequest(session, () => [200, {}, calls++ ? 5_000 : 1e9]);
  assert.deepEqual(reports, ["waiting: no node answers; it goes on by itself once one does"]);
  assert.ok(ms < 10_000, `${ms} ms`);
});

test("a time to wait need not be a whole number", async () => {
  const session = sessionOf(["http://a"]);
  await timedRequest(session, () => [200, {}, 210]);
  const timeoutMs = 500 + 2 * session.latencyMs + 0.5;
  mock.method(globalThis, "fetch", async () => new Response("{}"));
  assert.equal(await session.ask("PUT", "/v1/inputs/0x", { body: "", timeoutMs }).finally(() => mock.restoreAll()), "{}");
});

test("a node that is slower than another keeps its turn", async () => {
  const session = sessionOf(NODES);
  await timedRequest(session, (node) => [200, {}, node === "http://a" ? 500 : 20]);
  assert.deepEqual(NODES.filter((node) => session.isDemoted(node)), []);
});

test("a busy node does not hold back the other nodes' refusal", async () => {
  const busy = [429, { code: "too_many", detail: "", retry_after_s: 60 }, 0];
  const { result, ms } = await timedRequest(sessionOf(NODES), (node) => (node === "http://a" ? busy : [404, { code: "not_found", detail: "" }, 0]));
  assert.equal(result.code, "not_found");
  assert.ok(ms < 10_000, `${ms} ms`);
});

// Post an offer that replaces one which some node had refused. `earlierExecuted`: whether the ledger executed that one after all.
async function postReplacement(earlierExecuted) {
  const trust = new Trust(vectors.genesis, vectors.genesis_id);
  const offer = (nonce) => offerBody(offerOf({ ...vectors.offer, nonce }));
  const signedRecord = (task, nonce) => ({
    task, stage: "signed", salt: "0x", submission: JSON.stringify({ offer: offer(nonce), stored: "0x", seq: 7 }),
  });
  const executed = earlierExecuted ? ["first"] : [];
  let conflictPending = true; // the first request collides with another process that has this key
  const session = {
    trust, wallet, address: vectors.address, maxOwedWei: 0n, waitClockMs: () => 0, view() { return this; }, urlsInOrder: () => ["one"], standby: [], recordAccepted() {}, requireQuorum() {}, nodeTimeMs: () => 1_790_000_000_000,
    retryUnavailable: (work) => work(session).catch((error) => (error.code === "unavailable" ? work(session) : Promise.reject(error))),
    account: async () => ({ lanes: [{ lane: 0, next_seq: 8 }], height: 7, spent: "0", reserved: "0", voucher: null }),
    askSeveral: async (method, path, accept, { body }) => {
      const { seq, offer: { nonce } } = JSON.parse(body);
      const isResend = nonce === 5 && earlierExecuted;
      if (conflictPending) {
        conflictPending = false;
        throw new EdgoraError("conflict", "another transaction has this number", { field: "seq" });
      }
      if (seq < 8 && !isResend) throw new EdgoraError("rule_refused", "", { rule: "DUPLICATE" });
      if (!isResend) executed.push("second");
      return [["a", accept(JSON.stringify({ height: 9, task: { why: "" } }))]];
    },
  };
  const savedRecords = [];
  const sent = await postUntilAccepted(session, { ...signedRecord("second", 6n), earlier: signedRecord("first", 5n) }, async (record) => savedRecords.push(record), () => {}, 1_000);
  return { executed, sent, last: savedRecords.at(-1) };
}

test("of an offer and the one that replaces it, one is executed", async () => {
  const late = await postReplacement(true);
  assert.deepEqual([late.executed, late.sent.task, late.last.task], [["first"], "first", "first"]);
  const refused = await postReplacement(false);
  assert.deepEqual([refused.executed, refused.sent.stage, refused.last.stage], [["second"], "accepted", "accepted"]);
});

for (const [others, outcome] of [["honest", "accepted"], ["forbidden", "TASK_TOO_SMALL"], ["unreachable", "TASK_TOO_SMALL"], ["hidden", "untrusted"]]) {
  test(`the only node refuses a task that it has ordered, and the others are ${others}`, async (context) => {
    const session = new Session(["http://a"], wallet, null, {});
    Object.assign(session, { onlyGivenNodes: others === "forbidden", areMembersHidden: others === "hidden", _trust: new Trust(vectors.genesis, vectors.genesis_id), requireQuorum() {} });
    session.learnMembers(["http://a", "http://b", "http://c", "http://d"]);
    const bodies = new Set();
    context.mock.method(globalThis, "fetch", async (url, { body }) => {
      if (body) bodies.add(body);
      if (url.startsWith("http://a/")) return new Response(JSON.stringify({ code: "rule_refused", detail: "refused", rule: "TASK_TOO_SMALL" }), { status: 422 });
      if (others === "unreachable") throw new TypeError("fetch failed");
      return new Response(JSON.stringify({ height: 9, task: { why: "" } }));
    });
    const record = { task: "first", stage: "signed", salt: "0x", submission: JSON.stringify({ offer: vectors.offer, stored: "0x", seq: 7 }) };
    const ended = await postUntilAccepted(session, record, async () => {}, () => {}, 1_000).then(({ stage }) => stage, ({ rule, code }) => rule ?? code);
    assert.deepEqual([ended, [...bodies]], [outcome, [record.submission]]);
  });
}

for (const onlyGivenNodes of [false, true]) {
  test(`the other validators are asked once the only node hangs, unless forbidden: ${onlyGivenNodes}`, async () => {
    const session = Object.assign(sessionOf(["http://a"]), { onlyGivenNodes });
    session.learnMembers(["http://x/?", ...NODES]);
    assert.deepEqual((await timedRequest(session, () => [200, {}, 900])).urls, ["http://a"]);
    const { urls, ms } = await timedRequest(session, (node) => [node === "http://b" ? 401 : 200, {}, node === "http://a" ? 9_000 : 20]);
    assert.deepEqual(urls, onlyGivenNodes ? ["http://a", "http://a"] : NODES);
    assert.equal(ms < 5_000, !onlyGivenNodes);
  });
}
