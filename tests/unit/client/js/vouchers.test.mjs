// What the vouchers of an order allow, against a ledger that lies or is honest. test_js_client.py runs this file.

import assert from "node:assert/strict";
import { readFileSync } from "node:fs";
import { mock, test } from "node:test";

const CLIENT = new URL("../../../../clients/edgora/js/", import.meta.url);
const load = (name) => import(new URL(name, CLIENT));
const { newCaps, signVoucher } = await load("account/vouchers.js");
const { Trust, offerBody, offerOf } = await load("keys/trust.js");
const { Wallet } = await load("keys/wallet.js");
const { postUntilAccepted } = await load("tasks/flow.js");
const { bigEndian, fromBigEndian, hex0x, unhex } = await load("wire/bytes.js");
const { EdgoraError } = await load("wire/errors.js");
const { maxCost, maxSettlementFee } = await load("wire/prices.js");
const { encode } = await load("wire/shapes.js");
const { ProvenAccount } = await load("wire/structures.js");

const vectors = JSON.parse(readFileSync(process.env.VECTORS, "utf8"));
const wallet = await Wallet.load(vectors.key);
const trust = new Trust(vectors.genesis, vectors.genesis_id);
const offerWith = (nonce) => offerOf({ ...vectors.offer, nonce: BigInt(nonce) });
const COST = maxCost(offerWith(0)) + maxSettlementFee(trust, offerWith(0).flags);
const NOW_MS = Date.now();
const PATIENCE_MS = 40_000;

/** One account. A lying ledger refuses every task, yet shows the highest voucher as accepted and spent. */
class Ledger {
  owed = 0n;
  last = null;
  accepted = 0;
  proofs = 0;

  constructor(lies) {
    this.lies = lies;
  }

  post(voucher) {
    const cap = BigInt(voucher.cap);
    const isTaken = this.lies ? cap > this.owed : cap >= this.owed + COST;
    if (isTaken) {
      this.owed = this.lies ? cap : this.owed + COST;
      this.last = { cap: bigEndian(cap, 12), validUntil: voucher.valid_until_s, signature: unhex(voucher.signature) };
    }
    if (this.lies || !isTaken) throw new EdgoraError("rule_refused", "refused", { rule: "VOUCHER_SHORT" });
    this.accepted += 1;
  }

  /** Return the session of a page that has only the key. */
  session(leadMs = 0) {
    const none = bigEndian(0n, 12);
    return {
      trust, wallet, maxOwedWei: 0n, waitClockMs: () => clockMs, view() { return this; }, urlsInOrder: () => ["one"], standby: [], recordAccepted() {}, requireQuorum() {},
      nodeTimeMs: () => NOW_MS + leadMs,
      retryUnavailable(work) { return work(this); },
      account: async () => ({ lanes: [], height: 7, spent: String(this.owed), reserved: "0", voucher: null }),
      fetchAccountProof: async () => {
        this.proofs += 1;
        const spent = bigEndian(this.owed, 12);
        return { value: encode(ProvenAccount, { ue: wallet.address, balance: none, spent, reserved: none, unfinished: 0, shortfall: none, voucher: this.last }) };
      },
      askSeveral: async (method, path, accept, { body }) => {
        this.post(JSON.parse(body).voucher);
        return [["a", accept(JSON.stringify({ height: 9, task: { why: "" } }))]];
      },
    };
  }
}

let clockMs = 0;
mock.method(globalThis, "setTimeout", (wake, ms) => setImmediate(() => wake((clockMs += ms))) && 0);

async function signedRecord(session, number) {
  const offer = offerWith(number);
  const task = hex0x(bigEndian(BigInt(number), 32));
  const caps = newCaps(session, task);
  const { cap, validUntil, signature } = await signVoucher(session, offer, await session.account(), caps, true);
  const voucher = { cap: String(fromBigEndian(cap)), valid_until_s: validUntil, signature: hex0x(signature) };
  return { task, stage: "signed", salt: "0x", caps, submission: JSON.stringify({ offer: offerBody(offer), stored: hex0x(new Uint8Array(65)), voucher, seq: 0 }) };
}

const post = (session, record, save = async () => {}, patienceMs = PATIENCE_MS) => postUntilAccepted(session, record, save, () => {}, patienceMs);

test("a quorum that invents spending gets no voucher", async () => {
  const ledger = Object.assign(new Ledger(true), { owed: 10n ** 17n });
  await assert.rejects(signedRecord(ledger.session(), 1), { code: "untrusted", message: /shows your signature for only 0 wei/ });
  ledger.last = { cap: bigEndian(10n ** 17n, 12), validUntil: 1, signature: await wallet.sign(new Uint8Array(32).fill(1)) };
  await assert.rejects(signedRecord(ledger.session(), 1), { code: "untrusted" });
});

test("a quorum that shows refused vouchers again gets the highest cost once, also across a reload", async () => {
  const ledger = new Ledger(true);
  let session = ledger.session();
  let stored = JSON.stringify(await signedRecord(session, 1));
  for (const _ of ["before", "after"]) {
    const posted = post(session, JSON.parse(stored), async (record) => { stored = JSON.stringify(record); }, 5_000);
    await assert.rejects(posted, { code: "untrusted", message: /refuse this task, yet a quorum certifies its voucher/ });
    session = ledger.session();
  }
  assert.equal(ledger.owed, COST);
});

test("a quorum that plays two pages off gets each highest cost at most four times", async () => {
  const ledger = new Ledger(true);
  const pages = [ledger.session(), ledger.session()];
  const records = [await signedRecord(pages[0], 1), await signedRecord(pages[1], 2)];
  for (let turn = 0; turn < 16; turn += 1) { // each page tries again, and is then stopped until the other has
    const number = turn % 2;
    const stop = async (record) => {
      records[number] = record;
      assert.throws(() => ledger.post(JSON.parse(record.submission).voucher));
      throw new Error("stopped");
    };
    await assert.rejects(post(pages[number], records[number], stop), /stopped/);
  }
  assert.ok(2n * COST < ledger.owed && ledger.owed <= 8n * COST, `${ledger.owed / COST}`);
});

test("eight pages that sign equal vouchers at once are all served", async () => {
  const ledger = new Ledger(false);
  const pages = Array.from({ length: 8 }, () => ledger.session());
  const records = await Promise.all(pages.map((session, number) => signedRecord(session, number + 1)));
  for (const [number, session] of pages.entries()) await post(session, records[number]);
  assert.equal(ledger.accepted, 8);
});

test("one page needs no proof, and one that returns needs one", async () => {
  const ledger = new Ledger(false);
  for (const [proofs, session] of [ledger.session(), ledger.session()].entries()) {
    for (const number of [1, 2, 3]) await post(session, await signedRecord(session, 3 * proofs + number));
    assert.equal(ledger.proofs, proofs);
  }
});

test("the nodes' clock prolongs a voucher by at most a day", async () => {
  await signedRecord(new Ledger(false).session(23 * 3_600_000), 1);
  await assert.rejects(signedRecord(new Ledger(false).session(25 * 3_600_000), 1), { code: "untrusted", field: "time_ms" });
});
