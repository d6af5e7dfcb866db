// Slow links, outages and timeouts, with fake nodes on a fake clock. test_js_client.py runs this file and sets VECTORS.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { afterEach, beforeEach, mock, test } from "node:test";

import { connect } from "../../../../clients/edgora/js/index.js";
import { deliver } from "../../../../clients/edgora/js/tasks/delivery.js";

const { key, genesis } = JSON.parse(readFileSync(process.env.VECTORS, "utf8"));
const NODES = ["http://a", "http://b", "http://c"];
const STEP_MS = 100;
const OUTAGES = {
  silence: () => new Promise(() => {}),
  reset: () => Promise.reject(new TypeError("fetch failed")),
  login: () => new Response("Log in", { headers: { "Content-Type": "text/html" } }),
};
let clock, timers, answer, requests, received, ue;

const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
const demoted = () => NODES.filter((node) => ue.session.isDemoted(node));

beforeEach(async () => {
  [clock, timers, requests] = [0, new Set(), []];
  performance.now = () => clock;
  globalThis.setTimeout = (fire, ms) => [...timers.add({ fire, at: clock + ms })].at(-1);
  globalThis.clearTimeout = (timer) => timers.delete(timer);
  mock.method(globalThis, "fetch", (url, { signal }) => new Promise((resolve, reject) => {
    signal.throwIfAborted();
    signal.addEventListener("abort", () => reject(signal.reason));
    if (!url.includes("/v1/link")) requests.push(url);
    Promise.resolve(answer(url, signal)).then(resolve, reject);
  }));
  answer = () => Response.json({ genesis });
  ue = await connect(NODES, { key });
  [requests, received] = [[], 0];
});
afterEach(() => mock.restoreAll());

// Run the clock until `work` ends, and return its value or error.
async function outcome(work) {
  let isDone = false;
  const result = work.catch((error) => error).finally(() => (isDone = true));
  for (await new Promise(setImmediate); !isDone; await new Promise(setImmediate)) {
    assert.ok((clock += STEP_MS) < 1e6, "it never ends");
    for (const timer of [...timers]) if (timer.at <= clock && timers.delete(timer)) timer.fire();
  }
  return result;
}

function slowReply(size, bytesPerStep, signal) {
  let left = size;
  const pull = async (stream) => {
    await sleep(STEP_MS);
    signal.throwIfAborted();
    received += bytesPerStep;
    stream.enqueue(new Uint8Array(bytesPerStep));
    if (!(left -= bytesPerStep)) stream.close();
  };
  return new Response(new ReadableStream({ pull }), { headers: { "Content-Length": size } });
}

test("a large reply on a far link of 64 kbit/s comes once", async () => {
  answer = (_, signal) => sleep(800).then(() => slowReply(240_000, 800, signal));
  assert.equal((await outcome(ue.session.ask("GET", "/v1/x"))).length, 240_000);
  assert.deepEqual([received, demoted()], [240_000, []]);
});

test("a node whose reply trickles is left", async () => {
  answer = (url, signal) => slowReply(240_000, url.startsWith(NODES[0]) ? 1 : 24_000, signal);
  assert.equal((await outcome(ue.session.ask("GET", "/v1/x"))).length, 240_000);
  assert.ok(clock < 4_000, `${clock} ms`);
});

for (const [name, probed, blamed] of [
  ["that moves is sent once", () => Response.json({ received: 8 * clock }), []],
  ["whose node does not tell its progress is sent once", () => Response.json({}, { status: 404, headers: { "Content-Type": "application/problem+json" } }), []],
  ["that trickles is given up", () => Response.json({ received: clock / STEP_MS }), [NODES[0]]],
]) {
  test(`an upload ${name}`, async () => {
    answer = (url) => (url.includes("/v1/link") ? probed() : sleep(25_000).then(() => Response.json({})));
    await outcome(ue.session.ask("PUT", "/v1/x", { body: new Uint8Array(200_000), node: NODES[0], timeoutMs: 500, singlePass: true }));
    assert.deepEqual([requests.length, demoted()], [1, blamed]);
  });
}

test("an upload that its node has given up on in a tunnel is sent there again", async () => {
  answer = (url) => Response.json({}, { status: requests.length === 1 && url.endsWith("/x") ? 408 : 200 });
  assert.equal(await outcome(ue.session.ask("PUT", "/v1/x", { body: "x", node: NODES[0], singlePass: true })), "{}");
});

for (const [name, outage] of Object.entries(OUTAGES)) {
  test(`five minutes of ${name} fail a query, delay a call, and are nobody's fault`, async () => {
    answer = () => (clock < 300_000 ? outage() : Response.json("back"));
    assert.equal((await outcome(ue.balance())).code, "unavailable");
    assert.ok(clock < 20_000, `${clock} ms`);
    const stages = [];
    const session = ue.session.patient((stage) => stages.push(stage));
    assert.equal(await outcome(session.get("/v1/x")), "back");
    assert.deepEqual([stages, demoted()], [["waiting"], []]);
    assert.ok(clock < 315_000 && session.waitClockMs() < 20_000, `${clock} ms`);
  });
}

test("a wrong address fails quickly, and a platform that is gone at last", async () => {
  answer = OUTAGES.reset;
  assert.equal((await outcome(new ue.session.constructor(NODES, ue.session.wallet, null, {}).connect())).code, "unavailable");
  assert.ok(clock < 3_000, `${clock} ms`);
  const session = ue.session.patient(() => {});
  assert.equal((await outcome(session.retryUnavailable(() => session.account(), 120_000, () => {}))).code, "unavailable");
  assert.ok(clock > 600_000 && clock < 620_000, `${clock} ms`);
});

test("a timeout and an abort end a ticket while offline", async () => {
  answer = OUTAGES.silence;
  const pixels = { width: 4, height: 4, data: new Uint8Array(16) };
  const stop = new AbortController();
  const [timed, aborted] = [{ timeoutMs: 30_000 }, { signal: stop.signal }].map((bounds) => ue.submit("sobel", pixels, bounds));
  assert.deepEqual([(await outcome(timed.result())).name, clock], ["TimeoutError", 30_000]);
  stop.abort();
  assert.deepEqual([(await outcome(aborted.result())).name, clock], ["AbortError", 30_000]);
  await Promise.all([timed.ended, aborted.ended]);
  assert.deepEqual([await ue.resume(), await ue.close()], [[], []]);
});

const awaited = (task, maxWaitMs) => deliver(ue.session, { task, submission: "{}" }, false, false, () => {}, maxWaitMs);
const delivery = (state) => Response.json({ task: { why: "", offer: {}, ...state }, proofs: { items: [] }, result: null });

test("twelve long tasks hold three of a node's connections, and each hears of its end at once", async () => {
  const [endMs, held, streams] = [60_000, new Map(NODES.map((node) => [node, 0])), []];
  const tasks = Array.from({ length: 12 }, (_, number) => `0x${number}`);
  const events = tasks.map((task) => `data: ${JSON.stringify({ type: "TaskEnded", task })}\n\n`).join("");
  let mostHeld = 0;
  answer = async (url) => {
    const { origin, pathname, searchParams } = new URL(url);
    if (pathname === "/v1/events") return new Response(new ReadableStream({ start: (stream) => void streams.push(stream) }));
    const holdMs = Math.min(Number(searchParams.get("timeout_ms")), endMs - clock);
    if (pathname.endsWith("/delivery") && holdMs > 1) {
      mostHeld = Math.max(mostHeld, held.set(origin, held.get(origin) + 1).get(origin));
      await sleep(holdMs);
      held.set(origin, held.get(origin) - 1);
    }
    return delivery(clock < endMs ? { state: "ASSIGNED" } : { state: "REFUNDED", why: "over" });
  };
  setTimeout(() => streams.at(-1)?.enqueue(new TextEncoder().encode(events)), endMs);
  const ends = await outcome(Promise.all(tasks.map((task) => awaited(task, 600_000))));
  assert.deepEqual([ends.map(({ why }) => why), mostHeld, demoted()], [tasks.map(() => "over"), 3, []]);
  assert.ok(clock <= endMs + 5 * STEP_MS, `${clock} ms`);
});

for (const [name, ageMs, reporters, code] of [
  ["has expired if two nodes of four lack it after its time", 3_700_000, NODES.slice(0, 2), "bad_request"],
  ["is awaited if only one node says so", 3_700_000, NODES.slice(0, 1), "unknown"],
  ["is awaited within its time", 3_500_000, NODES, "unknown"],
]) {
  test(`a paid result ${name}`, async () => {
    answer = (url) => delivery({ state: "SETTLED", result: { cipher_digest: "0x1" }, done_ms: Date.now() - (reporters.includes(new URL(url).origin) ? ageMs : 0) });
    const error = await outcome(awaited("0x1", 30_000));
    assert.deepEqual([error.code, /its result has expired/.test(error.detail)], [code, code === "bad_request"]);
  });
}

test("a client with one node asks the other validators whether a result has expired", async () => {
  Object.assign(ue.session, { nodes: NODES.slice(0, 1) }).learnMembers(NODES);
  answer = () => delivery({ state: "SETTLED", result: { cipher_digest: "0x1" }, done_ms: 1 });
  assert.match((await outcome(awaited("0x1", 30_000))).detail, /its result has expired/);
  assert.ok(requests.some((url) => !url.startsWith(NODES[0]) && url.includes("/delivery")));
});
