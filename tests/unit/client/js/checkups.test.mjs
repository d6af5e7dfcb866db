// Leaving a node that is slow, behind or wrong about the time, against fake nodes on a fake clock.

import assert from "node:assert/strict";
import { test } from "node:test";

const { Session } = await import(new URL("../../../../clients/edgora/js/account/session.js", import.meta.url));

const URLS = ["http://a", "http://b", "http://c", "http://d"];

// Return the first node and the error of the time, after a client that names only node a has worked for a while.
async function afterWork({ mock }, ailments, onlyGivenNodes = false) {
  const session = new Session([URLS[0]], { address: new Uint8Array(20) }, null, {});
  const servers = URLS.map((url, id) => ({ id, signer: `0x0${id}`, keys: { public_url: url } }));
  const trust = { validators: servers.map(({ id }) => Uint8Array.of(id)), verifyStates() {}, verifyServers: (all) => all, withTerms: (one) => one };
  Object.assign(session, { _trust: trust, onlyGivenNodes });
  mock.timers.enable({ apis: ["setTimeout", "Date"], now: 1_000_000 });
  mock.method(performance, "now", () => Date.now());
  mock.method(globalThis, "fetch", (url, { method, signal }) => new Promise((resolve, reject) => {
    const { delayMs = 0, lagMs = 0, aheadMs = 0 } = ailments[url[7]] ?? ailments.all ?? {};
    const answer = () => resolve(Response.json({ height: Date.now() - lagMs, time_ms: Date.now() + aheadMs, items: servers, proof: "0x" }));
    signal.addEventListener("abort", () => reject(signal.reason));
    setTimeout(answer, delayMs + (method === "POST" ? lagMs : 0));
  }));
  const work = async () => {
    await session.getListing();
    for (let count = 0; count < 6; count += 1) await session.ask("POST", "/v1/tasks");
    return [session.firstNode, Math.abs(Math.round((await session.nodeTimeMs() - Date.now()) / 1000))];
  };
  const result = work();
  for (let step = 0; step < 800; step += 1) {
    await new Promise(setImmediate);
    mock.timers.tick(50);
  }
  return result;
}

for (const ailment of [{ delayMs: 2_000 }, { lagMs: 3_000 }, { aheadMs: 7_000 }, { aheadMs: -120_000 }]) {
  const name = JSON.stringify(ailment);
  test(`a node with ${name} is left`, async (t) => {
    const [node, errorS] = await afterWork(t, { a: ailment });
    assert.deepEqual([node === URLS[0], errorS], [false, 0]);
  });
  test(`${name} on all nodes is no reason to leave`, async (t) => assert.equal((await afterWork(t, { all: ailment }))[0], URLS[0]));
  test(`one node without ${name} draws nobody away`, async (t) => assert.equal((await afterWork(t, { all: ailment, d: {} }))[0], URLS[0]));
  test(`onlyGivenNodes outweighs ${name}`, async (t) => assert.equal((await afterWork(t, { a: ailment }, true))[0], URLS[0]));
}
