// The choice of the nearest node, with fake nodes behind delays on a fake clock. test_js_client.py runs this file and sets VECTORS.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { afterEach, beforeEach, mock, test } from "node:test";

import { quoteOrders } from "../../../../clients/edgora/js/account/orders.js";
import { liveSellers } from "../../../../clients/edgora/js/account/sellers.js";
import { CACHE_TTL_MS, Session } from "../../../../clients/edgora/js/account/session.js";
import { Channel } from "../../../../clients/edgora/js/channels/channel.js";
import { winningHolder } from "../../../../clients/edgora/js/files/holders.js";
import { Wallet } from "../../../../clients/edgora/js/keys/wallet.js";
import { FirstSurvey, ranked, takesFirstPlace } from "../../../../clients/edgora/js/network/nearness.js";
import { backgroundPause } from "../../../../clients/edgora/js/network/waits.js";
import { validatorsAgree } from "../../../../clients/edgora/js/tasks/agreement.js";
import { deliver } from "../../../../clients/edgora/js/tasks/delivery.js";
import { hex0x, unhex } from "../../../../clients/edgora/js/wire/bytes.js";
import { unavailable } from "../../../../clients/edgora/js/wire/errors.js";

const vectors = JSON.parse(readFileSync(process.env.VECTORS, "utf8"));
const wallet = await Wallet.load(vectors.key);
const [{ servers, proof }] = vectors.quotes;
const URLS = [0, 1, 2, 3].map((id) => `http://node${id}`);
const ORDER = { module: new Uint8Array(), plaintext: new Uint8Array(), fuelLimit: 1e6, outputOctets: 1, memoryPages: 1 };
const realTimers = { setTimeout, clearTimeout };
let clock, timers, requests, roundTrip, answer;

const sleep = (ms) => new Promise((resolve) => setTimeout(resolve, ms));
const beside = (near) => (id) => (id === near ? 5 : 105 + 10 * id);
const asked = (pattern) => requests.filter(({ path }) => pattern.test(path)).map(({ id }) => id);

function honestAnswer(id, path) {
  if (path === "/v1/info") return { ...vectors.info, server: id, genesis: vectors.genesis, genesis_id: vectors.genesis_id };
  if (path.startsWith("/v1/state/")) return { proof: /0x\w+/.exec(path)[0] };
  return path.startsWith("/v1/servers") ? { items: servers, proof, height: 1 } : {};
}

beforeEach(() => {
  [clock, timers, requests, roundTrip, answer] = [0, new Set(), [], beside(3), honestAnswer];
  mock.method(performance, "now", () => clock);
  mock.method(Date, "now", () => vectors.info.time_ms + clock);
  globalThis.setTimeout = (fire, ms) => [...timers.add({ fire, at: clock + ms })].at(-1);
  globalThis.clearTimeout = (timer) => timers.delete(timer);
  mock.method(globalThis, "fetch", (url, { signal }) => new Promise((resolve, reject) => {
    signal.throwIfAborted();
    signal.addEventListener("abort", () => reject(signal.reason));
    const [id, path] = [Number(url[11]), url.slice(12)];
    requests.push({ id, path });
    sleep(roundTrip(id)).then(() => answer(id, path)).then((body) => resolve(Response.json(body)), reject);
  }));
});
afterEach(() => {
  mock.restoreAll();
  Object.assign(globalThis, realTimers);
});

// A test during which the clock jumps from timer to timer.
const timed = (name, work) => test(name, async () => {
  let isDone = false;
  const result = work().finally(() => (isDone = true));
  result.catch(() => {});
  for (await new Promise(setImmediate); !isDone; await new Promise(setImmediate)) {
    const [next] = [...timers].sort((a, b) => a.at - b.at);
    if (!timers.delete(next)) continue;
    assert.ok((clock = next.at) < 1e6, "it never ends");
    next.fire();
  }
  await result;
});

async function connected(urls = URLS) {
  const session = new Session(urls, wallet, null, Object.fromEntries(URLS.entries()));
  await session.connect(() => {});
  // The list of servers is verified, and then taken for four equal ones. Any other key of the state has no value.
  const { trust } = session;
  const [verifyStates, verifyServers] = [trust.verifyStates.bind(trust), trust.verifyServers.bind(trust)];
  trust.verifyStates = (given, options) => (options.multiKey ? verifyStates(given, options) : [{ key: given, height: 1n, value: null }]);
  trust.verifyServers = (items, proofs) => {
    const [first] = verifyServers(items, proofs, vectors.info.time_ms);
    return trust.validators.map((signer, id) => ({ ...first, id, signer: hex0x(signer) }));
  };
  return session;
}

const sourceOf = async (session) => (await quoteOrders(session, [ORDER], {}, CACHE_TTL_MS))[0].source;

// Send a request every 200 ms, and return the sources that tasks would have had, without repeats.
async function sourcesDuring(session, ms) {
  const sources = [];
  for (const endMs = clock + ms; clock < endMs; await sleep(200)) {
    await session.get("/v1/status");
    sources.push(await sourceOf(session));
  }
  return sources.filter((source, index) => source !== sources[index - 1]);
}

test("round trips are judged as in Python", () => {
  for (const { urls, roundTrips, ended, askedMs, nowMs, pair, ...expected } of vectors.nearness) {
    const survey = Object.assign(new FirstSurvey(urls, 0), { roundTrips: new Map(Object.entries(roundTrips)), askedMs: new Map(Object.entries(askedMs)), ended: new Set(ended) });
    const replaces = [false, true].map((isListedEarlier) => takesFirstPlace(...pair, isListedEarlier));
    assert.deepEqual({ order: ranked(urls, survey.roundTrips), nearest: survey.nearest(nowMs), replaces }, expected);
  }
});

for (const near of [0, 1, 2, 3]) {
  timed(`a first task goes to the near node ${near}, after at most two far waits`, async () => {
    roundTrip = beside(near);
    const session = await connected();
    await session.requireQuorum();
    await session.getListing();
    assert.equal((await quoteOrders(session, [ORDER], {}))[0].source, near);
    assert.ok(clock < 3 * 105, `${clock} ms`);
  });
}

timed("the user's order breaks a near tie", async () => {
  roundTrip = (id) => [150, 60, 45, 40][id];
  assert.deepEqual(await sourcesDuring(await connected(), 60_000), [1]);
});

for (const stayMs of [1_000, 4_000, 7_500, 10_000]) {
  timed(`a user who moves after ${stayMs} ms is followed within 15 s`, async () => {
    const session = await connected();
    await sourcesDuring(session, stayMs);
    roundTrip = beside(1);
    assert.deepEqual(await sourcesDuring(session, 15_000), [3, 1]);
  });
}

timed("a channel orders a pack at the new node within 15 s of a move", async () => {
  const session = await connected();
  const sources = [];
  const open = async () => {
    sources.push(await sourceOf(session));
    const answered = { code: 0, fuel: 0, output: new Uint8Array() };
    return { offer: { fuelLimit: 1e9, outputOctets: 1e6 }, record: {}, server: sources.at(-1), calls: [0], fuel: 0, answerBytes: 0, callBytes: 0, fits: () => true, retire() {}, call: async () => answered };
  };
  const { info, servers: listed } = await session.getListing();
  const packs = { session: session.view({ development: true, getListing: async () => ({ info: info, servers: listed }) }), wishes: {}, open, follow: async () => {} };
  const channel = new Channel(new Set(), packs, (_, send) => send(ORDER));
  await channel.call();
  roundTrip = beside(1);
  for (const endMs = clock + 15_000; clock < endMs; await sleep(200)) await channel.call();
  assert.deepEqual([sources, channel.server], [[3, 1], 1]);
});

timed("neither jitter nor a slow spell of the host makes the client hop", async () => {
  let seed = 1;
  roundTrip = () => 60;
  const session = await connected();
  await sourceOf(session);
  roundTrip = () => 40 + ((seed = (seed * 48_271) % 2_147_483_647) % 60) + (clock % 20_000 > 17_000 ? 200 : 0);
  assert.deepEqual(await sourcesDuring(session, 120_000), [0]);
});

timed("with one URL, the client probes nothing and stays there", async () => {
  assert.deepEqual(await sourcesDuring(await connected([URLS[0]]), 30_000), [0]);
  assert.deepEqual([asked(/link/), new Set(asked(/./))], [[], new Set([0])]);
});

timed("a client whose first node is near probes nothing", async () => {
  roundTrip = () => 2;
  assert.deepEqual(await sourcesDuring(await connected(), 30_000), [0]);
  assert.deepEqual([asked(/link/), new Set(asked(/./))], [[], new Set([0, 1])]);
});

for (const [name, stop] of [["an idle", () => sleep(10_000)], ["a closed", (session) => session.link.closing.abort()]]) {
  timed(`${name} client sends nothing`, async () => {
    const session = await connected();
    await sourcesDuring(session, 1_000);
    roundTrip = beside(1);
    while (!asked(/link/).includes(2) || clock < 7_000) await sourcesDuring(session, 200); // until a survey is under way
    await stop(session);
    requests = [];
    await sleep(60_000);
    assert.deepEqual([requests, timers.size], [[], 0]);
  });
}

test("the pause of a survey does not keep Node alive", () => {
  Object.assign(globalThis, realTimers);
  const countTimers = () => process.getActiveResourcesInfo().filter((kind) => kind === "Timeout").length;
  const [before, over] = [countTimers(), new AbortController()];
  backgroundPause(60_000, over.signal);
  assert.equal(countTimers(), before);
  over.abort();
});

timed("a near node of another consortium is never first", async () => {
  answer = (id, path) => (id === 3 ? { ...honestAnswer(id, path), genesis_id: "0x00" } : honestAnswer(id, path));
  assert.deepEqual(await sourcesDuring(await connected(), 30_000), [0]);
});

timed("a near node that forges the list of servers does not get the task", async () => {
  answer = (id, path) => (id === 3 && path.startsWith("/v1/servers") ? { items: servers, proof: "0x00", height: 9 } : honestAnswer(id, path));
  assert.equal(await sourceOf(await connected()), 0);
});

timed("a retry moves on only within its own operation", async () => {
  const session = await connected();
  await sourceOf(session);
  const tried = [];
  await session.retryUnavailable(async ({ firstNode }) => {
    if (tried.push([firstNode, session.firstNode]) < 3) throw unavailable("not yet");
  }, 10_000, () => {});
  assert.deepEqual(tried, [3, 0, 1].map((id) => [URLS[id], URLS[3]]));
});

timed("f + 1 validators that agree are enough, and one that does not is replaced", async () => {
  const session = await connected();
  await sourcesDuring(session, 1_000);
  for (const [denier, expected] of [[null, [3, 0]], [3, [3, 0, 1]]]) {
    [requests, answer] = [[], (id) => ({ holds: id !== denier })];
    assert.ok(await validatorsAgree(session, "0x01", ({ holds }) => holds));
    assert.deepEqual(asked(/tasks/), expected);
  }
});

// Deliver a result that is ready at `readyMs` on all nodes but the withholder. Return the session.
async function delivered(readyMs, withholder) {
  const { task, envelope, digest, secret, salt } = vectors.small_result;
  const session = await connected();
  await sourceOf(session);
  session.trust.certifiedResult = () => ({ executor: 3, code: 0, codeName: "OK", resultDigest: unhex(digest), fuelUsed: 1, spent: 1 });
  answer = async (id, path) => {
    if (!path.includes("/delivery")) return honestAnswer(id, path);
    await sleep(Math.min(Number(/timeout_ms=(\d+)/.exec(path)[1]), id === withholder ? Infinity : Math.max(0, readyMs - clock)));
    const isDone = clock >= readyMs && id !== withholder;
    return { task: { id: task, state: isDone ? "DONE" : "ASSIGNED", why: "", result: isDone ? { cipher_digest: task } : null }, proofs: { items: [] }, result: isDone ? { envelope } : null };
  };
  const submission = JSON.stringify({ offer: { ...vectors.offer, nonce: 5 } });
  const { output } = await deliver(session, { task, salt, secret, submission }, false, false, () => {}, 60_000);
  assert.deepEqual(output, unhex(vectors.small_result.output));
  return session;
}

timed("a slow task's result comes from the near node, with brief looks at others in between", async () => {
  const session = await delivered(5_000);
  assert.deepEqual([asked(/delivery/), asked(/timeout_ms=1$/)], [[3, 0, 3, 1, 3], [0, 1]]);
  assert.deepEqual(await sourcesDuring(session, 5_000), [3]);
});

timed("a near node that withholds a result loses the user", async () => {
  const session = await delivered(0, 3);
  await sourcesDuring(session, 2_000);
  assert.deepEqual(await sourcesDuring(session, 30_000), [0]);
});

// Return a function that says whether server 0, which has a file of this size, should be the source.
async function holderOf(size, isChannel) {
  const session = await connected();
  const sellers = liveSellers((await session.getListing()).servers);
  const uploads = [{ known: { id: new Uint8Array(32), server: 0 }, file: { blob: { size } } }];
  return async () => (await winningHolder(session, uploads, sellers, isChannel)) === 0;
}

timed("a far holder wins only while the upload would cost more time than it saves", async () => {
  assert.equal(await (await holderOf(3e6))(), false);
  assert.equal(await (await holderOf(30e6, true))(), false);
  const wins = await holderOf(30e6);
  let uses = 0;
  while (await wins()) uses += 1;
  assert.equal(uses, 30); // 12 s at 2.5 MB/s are the 300 ms of 40 tasks, of which ten are always expected
});

timed("a holder that is about as near wins", async () => {
  roundTrip = (id) => (id === 0 ? 30 : 5);
  const session = await connected([...URLS].reverse());
  const sellers = liveSellers((await session.getListing()).servers);
  assert.equal(await winningHolder(session, [{ known: { id: new Uint8Array(32), server: 0 }, file: { blob: { size: 3e6 } } }], sellers), 0);
});
