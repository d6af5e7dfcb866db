// A channel's audit, where the servers that should repeat a liar's calls are its friends. Packs and session are fakes.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { test } from "node:test";

import { audit, repeat } from "../../../../clients/edgora/js/channels/audits.js";
import { offerOf } from "../../../../clients/edgora/js/keys/trust.js";
import { pack as packed } from "../../../../clients/edgora/js/wire/msgpack.js";

const offer = offerOf({ ...JSON.parse(readFileSync(process.env.VECTORS, "utf8")).offer, nonce: 5n });
const [START, CALL, RIGHT, WRONG] = [0, 1, 2, 3].map((byte) => new Uint8Array(32).fill(byte));
const taskOf = (server) => `0x${String(server).repeat(64)}`;

/** A pack with one call. Its server has signed `answer`, and filed the right one. */
const packOf = (server, answer, source = server) => ({
  server, offer: { ...offer, source }, offerId: START, record: { task: taskOf(server), salt: taskOf(0) }, answered: 1,
  calls: [CALL], callDigests: [START, CALL], answerDigests: [START, answer], signatures: [new Uint8Array(65)],
  call() {}, retire() {}, takeFiled: async () => (answer === RIGHT ? { received: 1, answers: RIGHT } : null),
});

/** `open` gets the servers to avoid. A pack without an answer ends without a result. */
function packsOf(open) {
  const posted = [];
  const session = {
    trust: { domain: START }, wallet: { address: new Uint8Array(20), sign: async () => new Uint8Array(65) },
    view: () => session,
    account: async () => ({ lanes: [], height: 1 }),
    ask: async (_, path) => String(posted.push(path.replace(/.*(.)\/(\w+)$/, "$2 $1"))),
  };
  const result = async ({ answerDigests }) => (answerDigests[1] ? { output: packed([CALL, 1, RIGHT, [], new Uint8Array()]) } : { why: "stalled" });
  return { session, posted, result, avoid() {}, open: async (_terms, verify, without) => open(without, verify) };
}

test("a server that lies in a verified repeat is fined with the first liar", async () => {
  const packs = packsOf(() => packOf(1, WRONG));
  await assert.rejects(audit(packs, packOf(4, WRONG), []), /server 4 .* it is fined/);
  assert.deepEqual(packs.posted, ["refute 1", "refute 4"]);
});

test("a lie in an unverified repeat leads to an audit of both", async () => {
  const packs = packsOf((_, verify) => (verify ? packOf(2, RIGHT) : packOf(5, WRONG)));
  await assert.rejects(repeat(packs, packOf(4, WRONG), false), /server 4 .* it is fined/);
  assert.deepEqual(packs.posted, ["dispute 5", "refute 5", "refute 4"]);
});

test("a lie in a repeat does not harm an honest server", async () => {
  const packs = packsOf((without) => (without.includes(1) ? packOf(2, RIGHT) : packOf(1, WRONG)));
  await audit(packs, packOf(3, RIGHT), []);
  assert.deepEqual([...new Set(packs.posted)], ["refute 1"]);
});

test("a source that stalls a repeat does not get the next", async () => {
  const packs = packsOf((without) => (without.includes(1) ? packOf(2, RIGHT) : packOf(3, null, 1)));
  await assert.rejects(audit(packs, packOf(4, WRONG), []), /server 4 .* it is fined/);
});
