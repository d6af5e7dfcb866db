// Cheating servers, played by a fake session: a result does not open, an input is not forwarded.
// test_js_client.py runs this file and sets VECTORS.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

const CLIENT = new URL("../../../../clients/edgora/js/", import.meta.url);
const load = (name) => import(new URL(name, CLIENT));
const { hex0x, unhex } = await load("wire/bytes.js");
const { deliver } = await load("tasks/delivery.js");
const { refused, unavailable } = await load("wire/errors.js");
const { Wallet } = await load("keys/wallet.js");
const { Trust, offerBody, offerOf } = await load("keys/trust.js");

const vectors = JSON.parse(readFileSync(process.env.VECTORS, "utf8"));
const { task, secret, envelope } = vectors.result;
const offer = offerBody(offerOf({ ...vectors.offer, nonce: 5n }));
const record = { task, salt: secret, secret, stage: "accepted", submission: JSON.stringify({ offer }) };
const wallet = await Wallet.load(vectors.key);
const trust = Object.assign(new Trust(vectors.genesis, vectors.genesis_id), {
  certifiedResult: () => ({ executor: 2, code: 0, resultDigest: unhex(task) }), // the quorum certified another output
});

// Deliver a result that does not open. `onDispute(state)` returns the task's next state. Return the requests and the outcome.
async function deliverForged(onDispute) {
  const requests = [];
  let state = { id: task, state: "DONE", why: "", result: { cipher_digest: task } };
  const session = {
    waitClockMs: () => performance.now(), link: { closing: new AbortController() },
    trust, wallet, nodes: ["one"], standby: [], leaveIfCutOff() {}, countDistinct: (urls) => urls.size, firstNode: "one", responsive: new Set(), view() { return this; }, urlsInOrder: () => ["one"], learnEpochs() {}, feed: { listen: () => () => {} }, sealedInputs: new Map(), directUploads: new Set(),
    account: async () => ({ lanes: [], height: 7 }),
    get: async () => state,
    askSeveral: async (method, path, accept) => [["one", accept(await session.ask(method, path))]],
    ask: async (method, path) => {
      requests.push(`${method} ${path.split("/").at(-1).split("?")[0]}`);
      if (method === "GET") return JSON.stringify({ task: state, proofs: { items: [] }, result: ["DONE", "FINAL"].includes(state.state) ? { envelope } : null });
      state = onDispute(state);
      return JSON.stringify(state);
    },
  };
  return { requests, outcome: await deliver(session, record, false, false, () => {}, 60_000).catch((error) => error) };
}

test("a result that does not open is disputed, and the task ends without pay", async () => {
  const { requests, outcome } = await deliverForged((state) => ({ ...state, state: "REFUNDED", why: "the auditors found another result" }));
  assert.deepEqual(requests.slice(0, 3), ["GET delivery", "POST dispute", "GET delivery"]);
  assert.equal(outcome.why, "the auditors found another result");
});

// The ledger takes no dispute, since the task is in another state already.
const disputeTooLate = (state, why) => deliverForged((before) => {
  Object.assign(before, { state, why });
  throw refused(`the task is ${state}`, { rule: "NOT_DISPUTABLE" });
});

test("a refused dispute is no error if auditors or another page of ours were faster", async () => {
  const { outcome } = await disputeTooLate("REFUNDED", "the auditors found another result");
  assert.equal(outcome.why, "the auditors found another result");
});

test("if it is too late for a dispute, that is said", async () => {
  const { outcome } = await disputeTooLate("FINAL", "");
  assert.match(outcome.detail, /^server 2 sealed .* it cannot be disputed: the task is FINAL$/);
});

test("an input that its source does not forward goes to the next executor, as soon as that takes it", async () => {
  const uploads = [];
  let outagesLeft = 2;
  let state = { id: task, state: "ASSIGNED", executor: 2, why: "", reason: { code: "UNAVAILABLE" }, result: null };
  const key = crypto.getRandomValues(new Uint8Array(32));
  const session = {
    waitClockMs: () => performance.now(), link: { closing: new AbortController() },
    trust: Object.assign(new Trust(vectors.genesis, vectors.genesis_id), { serverKey: () => wallet.rsaSpki }),
    wallet, nodes: ["one"], standby: [], leaveIfCutOff() {}, countDistinct: (urls) => urls.size, firstNode: "one", responsive: new Set(), view() { return this; }, urlsInOrder: () => ["one"], serverUrl: ({ id }) => `server ${id}`,
    sealedInputs: new Map([[task, { offer: offerOf(offer), envelope, contentKey: key, preferences: { servers: "any" } }]]), directUploads: new Set(),
    getListing: async () => ({ servers: [{ id: 1 }, { id: 2 }] }), isDemoted: () => false, uploadQuery: async () => "",
    askSeveral: async (method, path, accept, options) => [["one", accept(await session.ask(method, path, options ?? {}))]],
    ask: async (method, path, { body, node }) => {
      if (method !== "PUT") return JSON.stringify({ task: state, proofs: { items: [] }, result: null });
      if (outagesLeft--) throw unavailable("it restarts");
      uploads.push([node, path.split("?")[0], JSON.parse(body).envelope]);
      state = { ...state, state: "REFUNDED", why: "over" };
      return "{}";
    },
  };
  assert.equal((await deliver(session, record, false, false, () => {}, 60_000)).why, "over");
  const [[node, path, sealed], ...others] = uploads;
  assert.deepEqual([node, path, others], ["server 2", `/v1/inputs/${offer.input_digest}`, []]);
  assert.equal(sealed.ciphertext, envelope.ciphertext);
  const unwrapped = await crypto.subtle.decrypt({ name: "RSA-OAEP" }, wallet.privateRsaKey, Buffer.from(sealed.recipients[0].encrypted_key, "base64url"));
  assert.deepEqual(new Uint8Array(unwrapped), key);
});

test("the input of a task for members goes to no stranger, whom a node may call its executor", async () => {
  const { uploadToExecutor } = await load("tasks/inputs.js");
  for (const [preferences, admitted, expected] of [[{ servers: "any" }, false, 1], [{}, false, 0], [{ servers: "members" }, false, 0], [{ verify: true }, false, 0], [{ verify: true }, true, 1]]) {
    let uploads = 0;
    const session = {
      trust: Object.assign(new Trust(vectors.genesis, vectors.genesis_id), { serverKey: () => wallet.rsaSpki }),
      wallet, nodes: [], serverUrl: () => "url", isDemoted: () => false, uploadQuery: async () => "", directUploads: new Set(),
      sealedInputs: new Map([[task, { offer: offerOf(offer), envelope, contentKey: new Uint8Array(32), preferences }]]),
      getListing: async () => ({ servers: [{ id: 9, admitted }] }), askSeveral: async () => { uploads += 1; },
    };
    await uploadToExecutor(session, { id: task, state: "ASSIGNED", executor: 9, reason: { code: "UNAVAILABLE" } }, () => {});
    assert.equal(uploads, expected);
  }
});

test("a lost audit of an unchecked result is thrown once, and only if f + 1 validators report it", async () => {
  const { lookForLies, noteUnchecked } = await load("tasks/lies.js");
  const lost = { id: task, state: "REFUNDED", reason: { code: "LOST_DISPUTE" } };
  const servers = trust.validators.map((address, id) => ({ id, signer: hex0x(address) }));
  const sessionWhere = (reporting) => ({
    trust, weakQuorumSize: 2, standby: [], overtaken: new Set(), link: { roundTrips: new Map() }, unchecked: { deliveredMs: new Map(), lookedMs: 0 },
    urlsInOrder: () => ["0", "1"], isDemoted: () => false, serverUrl: ({ id }) => String(id), getListing: async () => ({ servers }),
    askSeveral: async (method, path, accept, { among }) => among.map((url) => {
      const state = reporting.includes(url) ? lost : { id: task, state: "SETTLED" };
      return [url, accept(JSON.stringify(path.includes("?") ? { items: [state] } : state))];
    }),
  });
  const [slandered, cheated] = [sessionWhere(["0"]), sessionWhere(["1", "2", "3"])];
  for (const session of [slandered, cheated]) noteUnchecked(session, task);
  await lookForLies(slandered, true);
  await lookForLies(cheated); // it is not due yet
  await assert.rejects(lookForLies(cheated, true), { code: "untrusted" });
  await lookForLies(cheated, true);
});
