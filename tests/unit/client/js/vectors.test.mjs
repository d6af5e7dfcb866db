// Everything that the Python client made, made again.

import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { test } from "node:test";

const CLIENT = new URL("../../../../clients/edgora/js/", import.meta.url);
const load = (name) => import(new URL(name, CLIENT));
const { hex0x, unhex, utf8 } = await load("bytes.js");
const { EdgoraError } = await load("errors.js");
const { keccak } = await load("hashing.js");
const { decodeValue } = await load("kernels.js");
const { Wallet } = await load("wallet.js");
const { mostFuel, quote } = await load("orders.js");
const { stripMargins, mergeStrips, planStrips, writeRaster } = await load("images.js");
const { proofDocument } = await load("proofs.js");
const { contextOf, open, openResult, decodeEnvelope, seal } = await load("sealing.js");
const { Session } = await load("session.js");
const { decode, encode } = await load("shapes.js");
const { Trust, offerBody, offerOf } = await load("trust.js");
const { Offer, TaskPayload, Tx, Voucher } = await load("wire.js");
const { readRequest, planWork } = await load("work.js");

const given = JSON.parse(readFileSync(process.env.VECTORS, "utf8"));
const trust = new Trust(given.genesis, given.genesis_id);
const wallet = await Wallet.load(given.key);
const offer = offerOf({ ...given.offer, nonce: BigInt(given.offer.nonce) });

const plain = ({ code, detail, field, fix }) => ({ code, detail, field, fix });

// What it gives, or how it refuses, as the vectors have it.
async function told(make) {
  try {
    return { made: await make() };
  } catch (error) {
    if (!(error instanceof EdgoraError)) throw error;
    return { refused: plain(error) };
  }
}

const expected = ({ made, refused }) => (refused ? { refused } : { made });

for (const [what, [document, id, contract]] of Object.entries(given.longer)) {
  test(`a genesis document ${what} is read, too`, () => assert.equal(hex0x(new Trust(document, id).contract), contract));
}

test("a key file is read, and the same keys sign the same octets", async () => {
  assert.equal(hex0x(wallet.address), given.address);
  assert.equal(hex0x(Offer.digest(offer, trust.market)), given.signed.task);
  const cap = 10n ** 20n;
  const signature = await wallet.sign(Voucher.digest({ cap, validUntil: 1_800_000_000 }, trust.market));
  assert.equal(hex0x(signature), given.signed.voucher);
  const payload = encode(TaskPayload, { offer, stored: new Uint8Array(65), voucher: decode(TaskPayload, unhex(given.signed.payload)).voucher });
  assert.equal(hex0x(payload), given.signed.payload);
  const digest = Tx.digest({ kind: 2, sender: wallet.address, lane: 0, seq: 300n, validUntil: 2n ** 33n, payload }, trust.domain);
  assert.equal(hex0x(digest), given.signed.digest);
  assert.equal(hex0x(await wallet.sign(digest)), given.signed.signature);
});

test("what is sealed to a key opens with it, and for its own task only", async () => {
  const { envelope, digest, plaintext } = given.sealed;
  assert.equal(hex0x(decodeEnvelope(envelope).digest), digest);
  assert.equal(hex0x(await open(envelope, wallet, contextOf(trust, offer))), plaintext);
  await assert.rejects(open(envelope, wallet, contextOf(trust, { ...offer, nonce: 1n })), { code: "bad_seal" });
  const torn = { ...envelope, tag: `${envelope.tag[0] === "A" ? "B" : "A"}${envelope.tag.slice(1)}` };
  await assert.rejects(open(torn, wallet, contextOf(trust, offer)), { code: "bad_seal" });
});

test("a sealed result opens with its task's secret, with the wallet's key, and so does one of an earlier release", async () => {
  const { envelope, digest, secret, task, output } = given.result;
  const context = contextOf(trust, offer);
  const opened = (jwe, ...known) => openResult(jwe, wallet, context, unhex(digest), task, ...known);
  const unwrappable = { ...envelope, recipients: [{ ...envelope.recipients[0], encrypted_key: "AAAA" }] };
  assert.equal(hex0x(await opened(unwrappable, secret)), output);
  assert.equal(hex0x(await opened(envelope)), output);
  assert.equal(hex0x(await opened(given.sealed.envelope, secret)), given.sealed.plaintext);
});

test("proofs are believed and refused alike", () => {
  for (const { task, cipher, proofs, said } of given.judged) {
    let heard;
    try {
      const found = trust.result(task, cipher, proofs);
      heard = found && [found.executor, found.fuelUsed, found.height];
    } catch (error) {
      heard = error.code === "untrusted" ? error.detail.split(": ")[0] : "refused";
    }
    assert.deepEqual(heard, said);
  }
});

test("a result of a later epoch is believed once handovers prove its validators", async () => {
  const { task, cipher, proofs, old, handovers, false: lies } = given.later_epochs;
  const learning = new Trust(given.genesis, given.genesis_id);
  assert.equal(learning.result(task, cipher, old).height, 5);
  assert.throws(() => learning.result(task, cipher, proofs), { code: "untrusted", epoch: 2n });
  for (const [name, lie] of Object.entries(lies)) assert.throws(() => learning.learn(lie), { code: "untrusted" }, name);
  for (const handover of handovers) learning.learn(handover);
  assert.equal(learning.result(task, cipher, proofs).executor, 2);
  assert.throws(() => learning.result(task, cipher, old), /epoch 0 ended before height 6/);
  const delivery = { task, offer, certified: { cipherDigest: unhex(cipher) }, proofs };
  assert.deepEqual(proofDocument(learning, delivery, null, null).handovers, handovers);
  assert.equal(proofDocument(learning, { ...delivery, proofs: old }, null, null).handovers, undefined);
});

test("a session asks for the handovers that it lacks, and only once", async (context) => {
  const { task, cipher, proofs, handovers } = given.later_epochs;
  const asked = [];
  context.mock.method(globalThis, "fetch", async (url) => {
    const path = new URL(url).pathname;
    asked.push(path);
    const epoch = Number(path.split("/v1/epochs/")[1]);
    return Response.json(epoch ? { handover: handovers[epoch - 1] } : { genesis: given.genesis, items: proofs });
  });
  const session = new Session(["http://node"], wallet, given.genesis_id, {});
  await session.connect(() => {});
  const look = () => session.askSeveral("GET", "/v1/x", (text) => session.trust.result(task, cipher, JSON.parse(text).items));
  for (const _ of [1, 2]) assert.equal((await look())[0][1].executor, 2);
  assert.deepEqual(asked, ["/v1/info", "/v1/x", "/v1/epochs/1", "/v1/epochs/2", "/v1/x"]);
});

const orderOf = ({ module, plaintext, fuelLimit, outputOctets, memoryPages }) => ({
  module: hex0x(keccak(module)), plaintext: hex0x(keccak(plaintext)), limits: [fuelLimit, outputOctets, memoryPages],
});

async function ordersOf(kernel, file, options) {
  const work = planWork(await readRequest(kernel, file, options));
  return Array.from({ length: work.count }, (_, number) => orderOf(work.order(number)));
}

test("orders for pictures are the same octets, in the same strips", async () => {
  for (const each of given.pictures) {
    const pixels = { ...each.pixels, data: new Uint8Array(Buffer.from(each.pixels.data, "base64")) };
    assert.deepEqual(await told(() => ordersOf(each.kernel, pixels, { args: each.args })), expected(each));
  }
});

test("orders for other kernels are, too", async () => {
  for (const each of given.calls) {
    assert.deepEqual(await told(() => ordersOf(each.kernel, each.file, { args: each.args })), expected(each));
  }
});

test("so are orders for modules of one's own", async () => {
  for (const each of given.modules) {
    const options = { args: " one  two", fuelLimit: 1000, outputOctets: 64, memoryPages: each.pages ?? undefined };
    assert.deepEqual(await told(() => ordersOf(unhex(each.wasm), "data", options)), expected(each));
  }
});

test("results are read as the command line writes them", () => {
  for (const { kernel, output, value } of given.results) {
    const number = (_, each) => (typeof each === "bigint" ? Number(each) : each);
    assert.deepEqual(JSON.parse(JSON.stringify(decodeValue(kernel, unhex(output)), number)), value);
  }
});

test("strips of a picture give the whole, and each is proven as a part of it", () => {
  const [width, height] = [2000, 1600];
  const strips = planStrips("sobel", { width, height, channels: 1, data: new Uint8Array() }, {});
  assert.ok(strips.count > 1);
  const row = (y) => new Uint8Array(width).fill(y % 251);
  const outputs = Array.from({ length: strips.count }, (_, number) => {
    const [from, to] = [number, number + 1].map((cut) => Math.floor((height * cut) / strips.count));
    const [top, bottom] = [Math.max(from - 1, 0), Math.min(to + 1, height)];
    const data = Buffer.concat(Array.from({ length: bottom - top }, (_, y) => row(top + y)));
    return writeRaster({ width, height: bottom - top, channels: 1, data });
  });
  const whole = writeRaster({ width, height, channels: 1, data: Buffer.concat(Array.from({ length: height }, (_, y) => row(y))) });
  assert.ok(Buffer.from(mergeStrips(strips, outputs)).equals(Buffer.from(whole)));
  outputs.forEach((output, number) => {
    const { rows, above, below } = stripMargins(strips, number, output); // what a proof has, so that the output follows from the whole
    const beyond = [above, below].map((samples) => Buffer.from(samples, "base64").length / width);
    assert.deepEqual([beyond[0] + rows + beyond[1], beyond[0]], [output.length / width | 0, number ? 1 : 0]);
  });
});

test("the same servers make the same price, time and refusals", async () => {
  for (const each of given.quotes) {
    const { fuel_limit: fuelLimit = 1e6, max_price: maxPrice, patience_ms: deadlineMs, plaintext = 0, gas_price: gasPrice = 0 } = each.wishes;
    const order = { module: new Uint8Array(), plaintext: new Uint8Array(plaintext), fuelLimit, outputOctets: 1, memoryPages: 1 };
    const session = {
      nodes: ["http://node0"], answering: new Set(), trust: Object.create(trust, { gasPrice: { value: gasPrice } }),
      listing: async () => ({ info: given.info, servers: trust.servers(each.servers, trust.states(each.proof, true), given.info.time_ms) }),
      serverUrl: ({ keys }) => keys?.public_url ?? null, isDemoted: () => false, askSeveral: async (method, path, accept, { among }) => [[among[0], null]],
    };
    const found = await told(async () => {
      const [terms] = await quote(session, [order], { maxPrice, deadlineMs });
      const { source, price, maxPrice: most, maximum, settling, expectedMs, desiredMs, timeToDeadlineMs: patienceMs, servers, refusals } = terms;
      return { source, price, most, maximum: String(maximum), settling: String(settling), times: [expectedMs, desiredMs, patienceMs], servers, refusals };
    });
    assert.deepEqual(found, expected(each));
  }
});

test("a server that is away has no room for a task", async () => {
  const seller = (id, live, credit) => ({ id, live, credit, advert: { speed: 1e8, capacity: 1e9 } });
  const servers = [seller(0, true, 1e6), seller(1, true, 1e6), seller(2, false, 1e9)];
  assert.equal(await mostFuel({ listing: async () => ({ info: given.info, servers }) }), 1e6);
});

test("what JavaScript makes is left for Python to read", async () => {
  const fresh = await Wallet.generate();
  const sealed = await seal(utf8("for you alone"), wallet.spki, contextOf(trust, offer));
  const digest = Offer.digest(offer, trust.market);
  const made = {
    key: fresh.file, address: hex0x(fresh.address), digest: hex0x(digest), signature: hex0x(await fresh.sign(digest)),
    offer: offerBody({ ...offer, nonce: 5n }), envelope: sealed.envelope, cipher: hex0x(sealed.digest), commit: hex0x(sealed.commit),
    salt: hex0x(sealed.salt),
    secret: hex0x(sealed.secret),
  };
  writeFileSync(process.env.MADE, JSON.stringify(made));
});
