// Servers that cheat their users, told by nodes that this test writes: a result does not open, an input is not forwarded.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

const CLIENT = new URL("../../../../clients/edgora/js/", import.meta.url);
const load = (name) => import(new URL(name, CLIENT));
const { unhex } = await load("bytes.js");
const { deliver } = await load("delivery.js");
const { refused, unavailable } = await load("errors.js");
const { Wallet } = await load("wallet.js");
const { Trust, offerBody, offerOf } = await load("trust.js");

const given = JSON.parse(readFileSync(process.env.VECTORS, "utf8"));
const { task, secret, envelope } = given.result;
const offer = offerBody(offerOf({ ...given.offer, nonce: 5n }));
const noted = { task, salt: secret, secret, stage: "accepted", submission: JSON.stringify({ offer }) };
const wallet = await Wallet.load(given.key);
const trust = Object.assign(new Trust(given.genesis, given.genesis_id), {
  result: () => ({ executor: 2, code: 0, resultDigest: unhex(task) }), // the quorum certified another output
});

// What a delivery gives, and what it asked for, if a dispute is answered so.
async function delivered(answer) {
  const asked = [];
  let state = { id: task, state: "DONE", why: "", result: { cipher_digest: task } };
  const session = {
    trust, wallet, nodes: ["one"], first: "one", answering: new Set(), preferNext() {}, learn() {}, feed: { listen: () => () => {} }, inputs: new Map(), uploadedToExecutor: new Set(),
    account: async () => ({ lanes: [], height: 7 }),
    get: async () => state,
    askSeveral: async (method, path, accept) => [["one", accept(await session.ask(method, path))]],
    ask: async (method, path) => {
      asked.push(`${method} ${path.split("/").at(-1).split("?")[0]}`);
      if (method === "GET") return JSON.stringify({ task: state, proofs: { items: [] }, result: ["DONE", "FINAL"].includes(state.state) ? { envelope } : null });
      state = answer(state);
      return JSON.stringify(state);
    },
  };
  return { asked, given: await deliver(session, noted, false, false, () => {}, 60_000).catch((error) => error) };
}

test("it is disputed, and the task ends without pay", async () => {
  const { asked, given } = await delivered((state) => ({ ...state, state: "REFUNDED", why: "the auditors found another result" }));
  assert.deepEqual(asked.slice(0, 3), ["GET delivery", "POST dispute", "GET delivery"]);
  assert.equal(given.why, "the auditors found another result");
});

// The ledger takes no dispute, since the task is in another state already.
const tooLate = (state, why) => delivered((before) => {
  Object.assign(before, { state, why });
  throw refused(`the task is ${state}`, { rule: "NOT_DISPUTABLE" });
});

test("a second dispute is none: auditors or another page of ours were faster", async () => {
  const { given } = await tooLate("REFUNDED", "the auditors found another result");
  assert.equal(given.why, "the auditors found another result");
});

test("if it is too late for a dispute, that is said", async () => {
  const { given } = await tooLate("FINAL", "");
  assert.match(given.detail, /^server 2 sealed .* it cannot be disputed: the task is FINAL$/);
});

test("an input that its source does not forward goes to the next executor, as soon as that takes it", async () => {
  const put = [];
  let busy = 2;
  let state = { id: task, state: "ASSIGNED", executor: 2, why: "", reason: { code: "UNAVAILABLE" }, result: null };
  const key = crypto.getRandomValues(new Uint8Array(32));
  const session = {
    trust: Object.assign(new Trust(given.genesis, given.genesis_id), { serverKey: () => wallet.spki }),
    wallet, nodes: ["one"], first: "one", answering: new Set(), preferNext() {}, serverUrl: ({ id }) => `server ${id}`,
    inputs: new Map([[task, { offer: offerOf(offer), envelope, key }]]), uploadedToExecutor: new Set(),
    listing: async () => ({ servers: [{ id: 1 }, { id: 2 }] }),
    askSeveral: async (method, path, accept, how) => [["one", accept(await session.ask(method, path, how ?? {}))]],
    ask: async (method, path, { body, node }) => {
      if (method !== "PUT") return JSON.stringify({ task: state, proofs: { items: [] }, result: null });
      if (busy--) throw unavailable("it restarts");
      put.push([node, path.split("?")[0], JSON.parse(body).envelope]);
      state = { ...state, state: "REFUNDED", why: "over" };
      return "{}";
    },
  };
  assert.equal((await deliver(session, noted, false, false, () => {}, 60_000)).why, "over");
  const [[node, path, sealed], ...others] = put;
  assert.deepEqual([node, path, others], ["server 2", `/v1/inputs/${offer.input_digest}`, []]);
  assert.equal(sealed.ciphertext, envelope.ciphertext);
  const unwrapped = await crypto.subtle.decrypt({ name: "RSA-OAEP" }, wallet.privateRsaKey, Buffer.from(sealed.recipients[0].encrypted_key, "base64url"));
  assert.deepEqual(new Uint8Array(unwrapped), key);
});
