// How nodes are asked, and how an offer is sent, told by nodes that this test writes.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { mock, test } from "node:test";

const CLIENT = new URL("../../../../clients/edgora/js/", import.meta.url);
const load = (name) => import(new URL(name, CLIENT));
const { EdgoraError } = await load("errors.js");
const { post } = await load("flow.js");
const { Wallet } = await load("wallet.js");
const { Session } = await load("session.js");
const { Trust, offerBody, offerOf } = await load("trust.js");

const given = JSON.parse(readFileSync(process.env.VECTORS, "utf8"));
const wallet = await Wallet.load(given.key);
const NODES = ["http://a", "http://b", "http://c"];

// Ask nodes for something. answer: what a node says, and after how many milliseconds.
async function asked(session, answer) {
  const urls = [];
  let clock = 0;
  mock.timers.enable({ apis: ["setTimeout"] });
  mock.method(performance, "now", () => clock);
  mock.method(globalThis, "fetch", (url, { signal }) => {
    urls.push(url.slice(0, 8));
    const [status, body, ms] = answer(url.slice(0, 8));
    return new Promise((resolve, reject) => {
      signal.addEventListener("abort", () => reject(signal.reason));
      setTimeout(() => resolve(new Response(JSON.stringify(body), { status })), ms);
    });
  });
  mock.method(AbortSignal, "timeout", (ms) => {
    const limit = new AbortController();
    setTimeout(() => limit.abort(new DOMException("", "TimeoutError")), ms);
    return limit.signal;
  });
  try {
    let over = false;
    const found = session.get("/v1/status").catch((error) => error).finally(() => (over = true));
    while (!over) {
      await new Promise(setImmediate);
      clock += 10;
      mock.timers.tick(10);
    }
    return { urls, ms: clock, found: await found };
  } finally {
    mock.restoreAll();
    mock.timers.reset();
  }
}

const sessionOf = (nodes) => new Session(nodes, wallet, null, {});

test("nodes that are all slow are waited for, instead of asked again and again", async () => {
  const session = sessionOf(NODES);
  const counts = [];
  for (let time = 0; time < 4; time += 1) counts.push((await asked(session, () => [200, {}, 2_000])).urls.length);
  assert.deepEqual(counts, [3, 2, 2, 1]);
});

test("that the only known node hangs is told within seconds", async () => {
  const [session, told] = [sessionOf(["http://a"]), []];
  session.report = (stage, sentence) => told.push(`${stage}: ${sentence}`);
  let times = 0;
  const { ms } = await asked(session, () => [200, {}, times++ ? 5_000 : 1e9]);
  assert.deepEqual(told, ["waiting: no node answers; it goes on by itself once one does"]);
  assert.ok(ms < 10_000, `${ms} ms`);
});

test("a time to wait need not be a whole number", async () => {
  const session = sessionOf(["http://a"]);
  await asked(session, () => [200, {}, 210]);
  const timeoutMs = 500 + 2 * session.latencyMs + 0.5;
  mock.method(globalThis, "fetch", async () => new Response("{}"));
  assert.equal(await session.ask("PUT", "/v1/inputs/0x", { body: "", timeoutMs }).finally(() => mock.restoreAll()), "{}");
});

test("a node that is slower than another keeps its turn", async () => {
  const session = sessionOf(NODES);
  await asked(session, (node) => [200, {}, node === "http://a" ? 500 : 20]);
  assert.deepEqual(NODES.filter((node) => session.isDemoted(node)), []);
});

test("what some refuse is not held back by a busy node", async () => {
  const busy = [429, { code: "too_many", detail: "", retry_after_s: 60 }, 0];
  const { found, ms } = await asked(sessionOf(NODES), (node) => (node === "http://a" ? busy : [404, { code: "not_found", detail: "" }, 0]));
  assert.equal(found.code, "not_found");
  assert.ok(ms < 10_000, `${ms} ms`);
});

// An offer that replaces another one, which some node had refused. taken: whether the ledger has executed that one after all.
async function replaced(taken) {
  const trust = new Trust(given.genesis, given.genesis_id);
  const offer = (nonce) => offerBody(offerOf({ ...given.offer, nonce }));
  const noted = (task, nonce) => ({
    task, stage: "signed", salt: "0x", submission: JSON.stringify({ offer: offer(nonce), stored: "0x", seq: 7 }),
  });
  const executed = taken ? ["first"] : [];
  let busy = "another process with this key";
  const session = {
    trust, wallet, address: given.address, owed: 0n, preferNext() {}, recordOrdered() {}, requireQuorum() {}, timeMs: () => 1_790_000_000_000,
    retryUnavailable: (work) => work().catch((error) => (error.code === "unavailable" ? work() : Promise.reject(error))),
    account: async () => ({ lanes: [{ lane: 0, next_seq: 8 }], height: 7, spent: "0", reserved: "0", voucher: null }),
    askSeveral: async (method, path, accept, { body }) => {
      const { seq, offer: { nonce } } = JSON.parse(body);
      const again = nonce === 5 && taken;
      if (busy) throw new EdgoraError("conflict", "another transaction has this number", { field: (busy = "") || "seq" });
      if (seq < 8 && !again) throw new EdgoraError("rule_refused", "", { rule: "DUPLICATE" });
      if (!again) executed.push("second");
      return [["a", accept(JSON.stringify({ height: 9, task: { why: "" } }))]];
    },
  };
  const notes = [];
  const sent = await post(session, { ...noted("second", 6n), earlier: noted("first", 5n) }, async (each) => notes.push(each), () => {}, 1_000);
  return { executed, sent, last: notes.at(-1) };
}

test("of an offer and the one that replaces it, one is executed", async () => {
  const late = await replaced(true);
  assert.deepEqual([late.executed, late.sent.task, late.last.task], [["first"], "first", "first"]);
  const refused = await replaced(false);
  assert.deepEqual([refused.executed, refused.sent.stage, refused.last.stage], [["second"], "accepted", "accepted"]);
});
