// The JavaScript client reproduces the Python client's test vectors (js_vectors.py).
// test_js_client.py runs this file: it sets VECTORS, and reads back the file MADE.

import assert from "node:assert/strict";
import { readFileSync, writeFileSync } from "node:fs";
import { test } from "node:test";

const CLIENT = new URL("../../../../clients/edgora/js/", import.meta.url);
const load = (name) => import(new URL(name, CLIENT));
const { hex0x, unhex, utf8 } = await load("wire/bytes.js");
const { EdgoraError } = await load("wire/errors.js");
const { keccak } = await load("wire/hashing.js");
const { decodeValue } = await load("kernels/calls.js");
const { sha256, Wallet } = await load("keys/wallet.js");
const { afterFailureOf, mostFuel, quoteOrders } = await load("account/orders.js");
const { describeStrip, mergeStrips, chooseStrips, writeRaster } = await load("kernels/images.js");
const { prepareOffer } = await load("tasks/offers.js");
const { proofDocument } = await load("tasks/proofs.js");
const { sealContext, openSealed, openResult, decodeEnvelope, saltedDigest, seal } = await load("keys/sealing.js");
const { Session } = await load("account/session.js");
const { requireWorkingRules } = await load("account/working-rules.js");
const { decode, encode } = await load("wire/shapes.js");
const { Trust, offerBody, offerOf } = await load("keys/trust.js");
const { MEMBERS, Offer, TaskPayload, Tx, Voucher } = await load("wire/structures.js");
const { readRequest, prepareOrders } = await load("kernels/request.js");
const { fileCipher, packManifest } = await load("files/chunks.js");
const { rungAbove } = await load("programs/ladder.js");
const { affordableFuel, makePlan, orderOf, reserve } = await load("programs/plans.js");
const { readProgram } = await load("programs/program.js");
const { maxCost } = await load("wire/prices.js");

const vectors = JSON.parse(readFileSync(process.env.VECTORS, "utf8"));
const trust = new Trust(vectors.genesis, vectors.genesis_id);
const wallet = await Wallet.load(vectors.key);
const offer = offerOf({ ...vectors.offer, nonce: BigInt(vectors.offer.nonce) });

const errorFields = ({ code, detail, field, fix }) => ({ code, detail, field, fix });

// Return {made} or {refused}, the two forms of an outcome in the vectors.
async function outcomeOf(make) {
  try {
    return { made: await make() };
  } catch (error) {
    if (!(error instanceof EdgoraError)) throw error;
    return { refused: errorFields(error) };
  }
}

const inJavaScript = (fix) => fix && fix.replace("memory_pages=", "memoryPages: ");
const expected = ({ made, refused }) => (refused ? { refused: { ...refused, fix: inJavaScript(refused.fix) } } : { made });

for (const [what, [document, id, contract]] of Object.entries(vectors.longer)) {
  test(`a genesis document ${what} is read, too`, () => assert.equal(hex0x(new Trust(document, id).contract), contract));
}

test("a key file is read, and the same keys sign the same octets", async () => {
  assert.equal(hex0x(wallet.address), vectors.address);
  assert.equal(hex0x(Offer.digest(offer, trust.market)), vectors.signed.task);
  const cap = 10n ** 20n;
  const signature = await wallet.sign(Voucher.digest({ cap, validUntil: 1_800_000_000 }, trust.market));
  assert.equal(hex0x(signature), vectors.signed.voucher);
  const payload = encode(TaskPayload, { offer, stored: new Uint8Array(65), voucher: decode(TaskPayload, unhex(vectors.signed.payload)).voucher });
  assert.equal(hex0x(payload), vectors.signed.payload);
  const digest = Tx.digest({ kind: 2, sender: wallet.address, lane: 0, seq: 300n, validUntil: 2n ** 33n, payload }, trust.domain);
  assert.equal(hex0x(digest), vectors.signed.digest);
  assert.equal(hex0x(await wallet.sign(digest)), vectors.signed.signature);
});

test("what is sealed to a key opens with it, and for its own task only", async () => {
  const { envelope, digest, plaintext } = vectors.sealed;
  assert.equal(hex0x(decodeEnvelope(envelope).digest), digest);
  assert.equal(hex0x(await openSealed(envelope, wallet, sealContext(trust, offer))), plaintext);
  await assert.rejects(openSealed(envelope, wallet, sealContext(trust, { ...offer, nonce: 1n })), { code: "bad_seal" });
  const tampered = { ...envelope, tag: `${envelope.tag[0] === "A" ? "B" : "A"}${envelope.tag.slice(1)}` };
  await assert.rejects(openSealed(tampered, wallet, sealContext(trust, offer)), { code: "bad_seal" });
});

test("a sealed result opens with its task's secret, with the wallet's key, and so does one of an earlier release", async () => {
  const { envelope, digest, secret, task, output } = vectors.result;
  const context = sealContext(trust, offer);
  const opened = (jwe, ...known) => openResult(jwe, wallet, context, unhex(digest), task, ...known);
  const unwrappable = { ...envelope, recipients: [{ ...envelope.recipients[0], encrypted_key: "AAAA" }] };
  assert.equal(hex0x(await opened(unwrappable, secret)), output);
  assert.equal(hex0x(await opened(envelope)), output);
  assert.equal(hex0x(await opened(vectors.sealed.envelope, secret)), vectors.sealed.plaintext);
});

test("proofs are believed and refused alike", () => {
  for (const { task, cipher, proofs, said } of vectors.judged) {
    let verdict;
    try {
      const found = trust.certifiedResult(task, cipher, proofs);
      verdict = found && [found.executor, found.fuelUsed, found.height];
    } catch (error) {
      verdict = error.code === "untrusted" ? error.detail.split(": ")[0] : "refused";
    }
    assert.deepEqual(verdict, said);
  }
});

test("a result of a later epoch is believed once handovers prove its validators", async () => {
  const { task, cipher, proofs, old, handovers, false: lies } = vectors.later_epochs;
  const freshTrust = new Trust(vectors.genesis, vectors.genesis_id);
  assert.equal(freshTrust.certifiedResult(task, cipher, old).height, 5);
  assert.throws(() => freshTrust.certifiedResult(task, cipher, proofs), { code: "untrusted", epoch: 2n });
  for (const [name, lie] of Object.entries(lies)) assert.throws(() => freshTrust.addHandover(lie), { code: "untrusted" }, name);
  for (const handover of handovers) freshTrust.addHandover(handover);
  assert.equal(freshTrust.certifiedResult(task, cipher, proofs).executor, 2);
  assert.throws(() => freshTrust.certifiedResult(task, cipher, old), /epoch 0 ended before height 6/);
  const delivery = { task, offer, certified: { cipherDigest: unhex(cipher) }, proofs };
  assert.deepEqual(proofDocument(freshTrust, delivery, null, null).handovers, handovers);
  assert.equal(proofDocument(freshTrust, { ...delivery, proofs: old }, null, null).handovers, undefined);
});

test("a session asks for the handovers that it lacks, and only once, even if it connects again", async (context) => {
  const { task, cipher, proofs, handovers } = vectors.later_epochs;
  const paths = [];
  context.mock.method(globalThis, "fetch", async (url) => {
    const path = new URL(url).pathname;
    paths.push(path);
    const epoch = Number(path.split("/v1/epochs/")[1]);
    return Response.json(epoch ? { handover: handovers[epoch - 1] } : { genesis: vectors.genesis, items: proofs });
  });
  const session = new Session(["http://node"], wallet, vectors.genesis_id, {});
  await session.connect(() => {});
  const fetchResult = () => session.askSeveral("GET", "/v1/x", (text) => session.trust.certifiedResult(task, cipher, JSON.parse(text).items));
  assert.equal((await fetchResult())[0][1].executor, 2);
  await session.connect(() => {});
  assert.equal((await fetchResult())[0][1].executor, 2);
  assert.deepEqual(paths, ["/v1/info", "/v1/x", "/v1/epochs/1", "/v1/epochs/2", "/v1/info", "/v1/x"]);
});

const orderSummary = ({ module, plaintext, fuelLimit, outputOctets, memoryPages }) => ({
  module: hex0x(keccak(module)), plaintext: hex0x(keccak(plaintext)), limits: [fuelLimit, outputOctets, memoryPages],
});

async function orderSummaries(kernel, file, options) {
  const orders = prepareOrders(await readRequest(kernel, file, options));
  return Array.from({ length: orders.count }, (_, number) => orderSummary(orders.build(number)));
}

test("orders for pictures are the same octets, in the same strips", async () => {
  for (const vector of vectors.pictures) {
    const pixels = { ...vector.pixels, data: new Uint8Array(Buffer.from(vector.pixels.data, "base64")) };
    assert.deepEqual(await outcomeOf(() => orderSummaries(vector.kernel, pixels, { args: vector.args })), expected(vector));
  }
});

test("orders for other kernels are the same octets", async () => {
  for (const vector of vectors.calls) {
    assert.deepEqual(await outcomeOf(() => orderSummaries(vector.kernel, vector.file, { args: vector.args })), expected(vector));
  }
});

test("orders for modules of one's own are the same octets", async () => {
  for (const vector of vectors.modules) {
    const options = { args: " one  two", fuelLimit: 1000, outputOctets: 64, memoryPages: vector.pages ?? undefined };
    assert.deepEqual(await outcomeOf(() => orderSummaries(unhex(vector.wasm), "data", options)), expected(vector));
  }
});

test("long offers, files and programs are the same bytes", async () => {
  const { offer: body, packed, task, max_cost: most, file, input, large } = vectors.program;
  const long = offerOf({ ...body, nonce: BigInt(body.nonce) });
  assert.deepEqual([hex0x(encode(Offer, long)), hex0x(Offer.digest(long, trust.market)), String(maxCost(long))], [packed, task, most]);
  assert.deepEqual(offerBody(long).long, body.long);
  const cipher = await fileCipher(new Uint8Array(32));
  const hashes = await Promise.all([2 ** 20, 1].map(async (length, index) => sha256(await cipher.seal(index, utf8("7".repeat(length))))));
  assert.equal(hex0x(await sha256(packManifest(true, 2 ** 20 + 1, hashes))), file);
  const options = { args: ["two words"], env: { A: "b" }, seed: 2n ** 100n + 255n, files: { "./a/ü": "abc" }, publicFiles: [new File([], "b")] };
  const program = await readProgram(unhex(vectors.modules[0].wasm), "in", options);
  assert.equal(hex0x(program.plaintext([new Uint8Array(32), new Uint8Array()])), input);
  assert.equal(hex0x(await saltedDigest(new Uint8Array(32), 1, new Uint8Array(2 ** 24 + 1))), large);
});

test("only a proof of the working rules lets a task begin, and one node's stale proof does not block it", async () => {
  const order = { module: new Uint8Array(), plaintext: new Uint8Array(1), fuelLimit: 1e6, outputOctets: 1, memoryPages: 1 };
  const sessionOf = (states, given = Object.keys(states)) => {
    const session = new Session(given, wallet, null, {});
    session._trust = new Trust(trust.document, null);
    session._trust.genesis = { ...trust.genesis, version: 8 };
    return Object.assign(session, {
      asked: 0,
      getListing: async () => { session.standby = Object.keys(states).filter((url) => !given.includes(url)); },
      askSeveral: async (method, path, accept, { among = given }) => among.map((url) => {
        session.asked += 1;
        const state = states[url].length > 1 ? states[url].shift() : states[url][0];
        return [url, accept(JSON.stringify(vectors.rules[state]))];
      }),
    });
  };
  const refusal = (version) => ({ ...vectors.rules.refusals[version], code: "unavailable", passing: false });
  const program = await readProgram(unhex(vectors.modules[0].wasm), "", {});
  for (const [state, version] of [["founded", 8], ["old", 9]]) {
    const session = sessionOf({ a: [state] });
    for (const begin of [
      () => quoteOrders(session, [order], {}), () => mostFuel(session), () => makePlan(session, new Map(), program, {}, () => {}),
      () => prepareOffer(session, order, {}, () => {}, 60_000, false, false, {}),
    ]) await assert.rejects(begin(), refusal(version));
    assert.equal(session.asked, 4, "none is repeated");
  }
  for (const session of [sessionOf({ a: ["old"], b: ["working"] }), sessionOf({ a: ["founded"], b: ["working"] }, ["a"]), sessionOf({ a: ["decided", "working"] })]) {
    await requireWorkingRules(session);
    await requireWorkingRules(session);
    assert.equal(session.asked, 2);
  }
  await assert.rejects(requireWorkingRules(sessionOf({ a: ["forged"] })), { code: "untrusted" });
});

test("results are read as the command line writes them", () => {
  for (const { kernel, output, value } of vectors.results) {
    const bigintToNumber = (_, item) => (typeof item === "bigint" ? Number(item) : item);
    assert.deepEqual(JSON.parse(JSON.stringify(decodeValue(kernel, unhex(output)), bigintToNumber)), value);
  }
});

test("strips of a picture give the whole, and each is proven as a part of it", () => {
  const [width, height] = [2000, 1600];
  const strips = chooseStrips("sobel", { width, height, channels: 1, data: new Uint8Array() }, {});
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
    const { rows, above, below } = describeStrip(strips, number, output); // what a proof has, so that the output follows from the whole
    const haloRows = [above, below].map((samples) => Buffer.from(samples, "base64").length / width);
    assert.deepEqual([haloRows[0] + rows + haloRows[1], haloRows[0]], [output.length / width | 0, number ? 1 : 0]);
  });
});

test("the same servers make the same price, time and refusals", async () => {
  for (const vector of vectors.quotes) {
    const { fuel_limit: fuelLimit = 1e6, max_price: maxPrice, patience_ms: deadlineMs, plaintext = 0, gas_price: gasPrice = 0 } = vector.wishes;
    const order = { module: new Uint8Array(), plaintext: new Uint8Array(plaintext), fuelLimit, outputOctets: 1, memoryPages: 1 };
    const session = {
      nodes: ["http://node0"], byNearness: ["http://node0"], distantServers: new Map(), responsive: new Set(), trust: Object.create(trust, { gasPrice: { value: gasPrice } }),
      getListing: async () => ({ info: vectors.info, servers: trust.verifyServers(vector.servers, trust.verifyStates(vector.proof, { multiKey: true }), vectors.info.time_ms) }),
      serverUrl: ({ keys }) => keys?.public_url ?? null, isDemoted: () => false, askSeveral: async (method, path, accept, { among }) => [[among[0], null]],
    };
    const found = await outcomeOf(async () => {
      const [quote] = await quoteOrders(session, [order], { maxPrice, deadlineMs, servers: "any" });
      const { source, price, maxPrice: most, maximum, settling, expectedMs, desiredMs, timeToDeadlineMs: patienceMs, servers, refusals } = quote;
      return { source, price, most, maximum: String(maximum), settling: String(settling), times: [expectedMs, desiredMs, patienceMs], servers, refusals };
    });
    assert.deepEqual(found, expected(vector));
  }
});

// Four validators, and a cheaper stranger that is the nearest server.
function sessionWithStranger() {
  const limits = { fuel: 1e13, runMs: 600_000, memoryPages: 32_768, outputBytes: 2 ** 28, moduleBytes: 2 ** 20, fileBytes: 0 };
  const servers = [...trust.validators.map((address) => hex0x(address)), "0x00"].map((signer, id) => ({
    id, signer, live: true, audits: id < 4, credit: 1e13, tasks: 0,
    advert: { speed: 1e9, capacity: 1e13, uplink: 12_500_000, forward: "0", slots: 4 },
    terms: { fineAsk: 20 - id, cores: 2_000, memoryMib: 4_096, runtimes: [["", ""], ["wasi", ""]], limits },
  }));
  return {
    wallet, trust: Object.create(trust, { serverKey: { value: () => wallet.rsaSpki } }),
    nodes: ["node4"], byNearness: ["node4"], distantServers: new Map(), responsive: new Set(servers.map(({ id }) => `node${id}`)), sealedInputs: new Map(), latencyMs: 0,
    getListing: async () => ({ info: vectors.info, servers }), serverUrl: ({ id }) => `node${id}`,
    isDemoted: () => false, nodeTimeMs: async () => 0, uploadQuery: async () => "", askSeveral: async () => [["", { reply: { account: { height: 1, free: "0" } } }]],
  };
}

test("full servers do not set the default price, and are not taken for a fault of the order", async () => {
  const order = { module: new Uint8Array(), plaintext: new Uint8Array(1), fuelLimit: 1e6, outputOctets: 1, memoryPages: 1, source: 0 };
  const quoteWith = async (full) => {
    const session = sessionWithStranger();
    for (const { id, advert, terms } of (await session.getListing()).servers) {
      [advert.capacity, terms.fineAsk] = full.includes(id) ? [1, 10] : [1e13, 30];
    }
    return (await quoteOrders(session, [order], {}))[0];
  };
  const { price, refusals } = await quoteWith([2, 3, 4]);
  assert.deepEqual([price >= 0.03, refusals[0]], [true, "server 2 takes no tasks now"]);
  await assert.rejects(quoteWith([0, 1, 2, 3, 4]), { code: "unavailable", message: /no server takes tasks now/ });
});

test("only a short call among distant servers offers its source's ask, and only within its limits", async () => {
  const short = { module: new Uint8Array(), plaintext: new Uint8Array(1), fuelLimit: 1e6, outputOctets: 1, memoryPages: 1, source: 0 };
  const priceOf = async (wishes, order = short, { distant = [3], free = 10n ** 18n } = {}) => {
    const session = { ...sessionWithStranger(), nodes: ["node0"], distantServers: new Map([[0, distant]]), account: async () => ({ free }) };
    const { getListing } = session;
    session.getListing = async () => getListing().then(({ info, servers }) => ({ info: { ...info, params: { ...info.params, prefer: "" } }, servers }));
    const [{ price, usualPrice, desiredMs }] = await quoteOrders(session, [order], wishes);
    assert.equal(desiredMs === 999, price === 0.02, "it asks for its source only at that one's price");
    return [price, usualPrice];
  };
  assert.deepEqual(await priceOf({}), [0.02, 0.018]);
  const usual = [
    priceOf({ maxPrice: 0.019 }), priceOf({ verify: true }), priceOf({ deadlineMs: 30_000 }), priceOf({ maxCost: 10n ** 8n }), priceOf({}, { ...short, fuelLimit: 1e9 + 1 }),
    priceOf({}, { ...short, plaintext: new Uint8Array(2 ** 16 + 1) }), priceOf({}, short, { distant: [1] }),
    priceOf({}, short, { distant: "all" }), priceOf({}, short, { free: 79_999_999n }), priceOf({ price: 0.02, usualPrice: 0.018 }, { ...short, fuelLimit: 2e9 }),
  ];
  assert.deepEqual(await Promise.all(usual), usual.map(() => [0.018, undefined]));
  const pricing = { price: 0.02, usualPrice: 0.018, shortFuel: 1e9, runs: 2, settling: 7n };
  assert.deepEqual([1e9, 2e9].map((fuel) => reserve(pricing, fuel)), [40_000_000_007n, 72_000_000_007n]);
  assert.deepEqual([20_000_000_007n, 72_000_000_007n].map((wei) => affordableFuel(pricing, wei)), [5e8, 2e9]);
});

test("a stranger gets no task for members, no repeat of its own failure, and unless it is named no input", async () => {
  const order = { module: new Uint8Array(), plaintext: new Uint8Array(1), fuelLimit: 1e6, outputOctets: 1, memoryPages: 1 };
  const placed = async (session, wishes) => {
    const { offer: { source, flags } } = await prepareOffer(session, order, wishes, () => {}, 0, true, false, {});
    return [source, flags & MEMBERS];
  };
  const session = sessionWithStranger();
  assert.deepEqual(await placed(session, { servers: "members" }), [0, MEMBERS]);
  assert.deepEqual(await placed(session, { verify: true }), [0, 0]);
  assert.deepEqual(await placed(session, await afterFailureOf(session, order, { servers: "any" }, 4)), [0, MEMBERS]);
  for (const server of (await session.getListing()).servers.slice(0, 4)) Object.assign(server, { tasks: 9, last: server.id === 0 });
  assert.deepEqual(await placed({ ...session, nodes: ["proxy"], byNearness: ["proxy"] }, { servers: "any" }), [1, 0]);
});

test("a plan's second attempt fits into its deadline", async () => {
  const [session, wishes] = [sessionWithStranger(), { deadlineMs: 30_000 }];
  const { plan } = await makePlan(session, new Map(), await readProgram(unhex(vectors.modules[0].wasm), "", {}), wishes, () => {});
  const [{ expectedMs }] = await quoteOrders(session, [orderOf(plan, rungAbove(plan.ladder, plan.first, "fuel", {}))], wishes);
  assert.ok(expectedMs > 24_000);
});

test("each run has its own salt and time, which the name of its work leaves out", async () => {
  const planned = async (options) => (await makePlan(sessionWithStranger(), new Map(), await readProgram(unhex(vectors.modules[0].wasm), "", options), {}, () => {})).plan;
  const [one, other, seeded, again] = await Promise.all([{}, {}, { seed: 0 }, { seed: 0n }].map(planned));
  const [[, salt, timeMs], [, otherSalt]] = [one, other].map(({ plaintext }) => /EDGORA_SALT=([0-9a-f]{32}).EDGORA_TIME_MS=(\d{15})/.exec(new TextDecoder().decode(plaintext)));
  assert.ok(salt !== otherSalt && Math.abs(Date.now() - Number(timeMs)) < 60_000);
  assert.ok(one.job === other.job && one.job !== seeded.job);
  assert.deepEqual(seeded.plaintext, again.plaintext);
  for (const seed of [-1, 0.5, 2 ** 53, 2n ** 128n, "1", null]) await assert.rejects(planned({ seed }), { field: "seed" });
});

test("a server that is away has no room for a task", async () => {
  const seller = (id, live, credit) => ({ id, live, credit, advert: { speed: 1e8, capacity: 1e9 } });
  const servers = [seller(0, true, 1e6), seller(1, true, 1e6), seller(2, false, 1e9)];
  assert.equal(await mostFuel({ trust, getListing: async () => ({ info: vectors.info, servers }) }), 1e6);
});

test("what JavaScript makes is left for Python to read", async () => {
  const fresh = await Wallet.generate();
  const sealed = await seal(utf8("for you alone"), wallet.rsaSpki, sealContext(trust, offer));
  const digest = Offer.digest(offer, trust.market);
  const made = {
    key: fresh.keyFile, address: hex0x(fresh.address), digest: hex0x(digest), signature: hex0x(await fresh.sign(digest)),
    offer: offerBody({ ...offer, nonce: 5n }), envelope: sealed.envelope, cipher: hex0x(sealed.digest), commit: hex0x(sealed.commit),
    salt: hex0x(sealed.salt),
    secret: hex0x(sealed.secret),
  };
  writeFileSync(process.env.MADE, JSON.stringify(made));
});
