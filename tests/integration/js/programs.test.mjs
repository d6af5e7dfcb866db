// Programs of the packed client on a platform whose servers sell their processors. test_js_programs.py runs this file.

import assert from "node:assert/strict";
import { randomBytes } from "node:crypto";
import { openAsBlob, readFileSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import { connect } from "edgora";

const nodes = process.env.NODES.split(" ");
const [copy, count, grow, endless] = ["copy", "count", "grow", "endless"].map((name) => readFileSync(`${name}.wasm`));
const storage = new Map();
const ue = await connect(nodes, { storage });
await ue.deposit(10n ** 17n);
const text = (bytes) => new TextDecoder().decode(bytes);
const MIB = 2 ** 20;

test("a kernel pays fine prices, and the ledger charges what the result says", async () => {
  const agreed = await ue.quote("spin", "", { args: { rounds: 1234 } });
  assert.ok(agreed.price < 0.1, agreed.price);
  assert.ok((await ue.quote("spin", "", { args: { rounds: 1234 }, maxPrice: "lowest" })).price < agreed.price);
  const ticket = ue.submit("spin", "", { args: { rounds: 1234 }, agreed });
  const { cost, value } = await ticket.result();
  assert.deepEqual(value, (await ue.computeHere("spin", "", { args: { rounds: 1234 } })).value);
  assert.deepEqual(await ticket.settled(), { state: "SETTLED", amount: cost, settling: 0n });
  await assert.rejects(ue.compute("spin", "", { maxCost: 1n }), { field: "maxCost" });
});

test("a program gets arguments, environment and files, and what it wrote survives its exit status", async () => {
  const files = Object.fromEntries(Array.from({ length: 80 }, (_, at) => [`ü/${at} b`, `text ${at}`.repeat(at)]));
  const result = await ue.compute(copy, "typed", { args: ["ü/3 b", "exit", "2"], env: { NOTE: "a=b" }, files, publicFiles: [new File(["open"], "model")], verify: false });
  assert.deepEqual([result.code, result.exitStatus, result.reason], ["TRAP", 2, "exit status 2"]);
  assert.equal(text(result.output), "NOTE=a=b\0typed");
  assert.deepEqual([...result.files].map(([path, content]) => [path, text(content)]), [["copy", files["ü/3 b"]]]);
  writeFileSync("copied.json", JSON.stringify(result.proof));
});

test("a program gets the time and fresh random bytes, unless it has a seed", async () => {
  const look = async (options) => Buffer.from((await ue.compute(readFileSync("look.wasm"), "", options)).output);
  const [one, other, seeded, again] = await Promise.all([{}, {}, { seed: 7 }, { seed: 7 }].map(look));
  const msOf = (output) => Number(output.readBigUInt64LE() / 1_000_000n);
  assert.ok(Math.abs(msOf(one) - Date.now()) < 60_000);
  assert.notDeepEqual(one.subarray(8), other.subarray(8));
  assert.deepEqual([seeded, msOf(seeded)], [again, Date.UTC(2000, 0)]);
  for (const refusal of [ue.compute("spin", "", { seed: 1 }), ue.channel("chat", { seed: 1 })]) await assert.rejects(refusal, { field: "seed" });
});

test("a task for members has the flag and file keys of its own, and its log comes with the result", async (context) => {
  const options = { args: ["data"], files: { data: randomBytes(100) } };
  const asked = context.mock.method(globalThis, "fetch");
  const results = [await ue.compute(copy, "", { ...options, verify: false, servers: "any" }), await (await connect(nodes, { storage, verify: false })).compute(copy, "", options)];
  const requests = asked.mock.calls.map((call) => call.arguments);
  const offers = requests.filter(([url]) => url.includes("/inputs/")).map(([, { body }]) => JSON.parse(body).offer);
  assert.deepEqual([offers[0].flags & 128, offers.at(-1).flags & 128], [0, 128]);
  assert.notEqual(offers[0].long.files[0].id, offers.at(-1).long.files[0].id);
  assert.ok(results.every(({ log }) => log) && !requests.some(([url]) => url.endsWith("/log")));
  await assert.rejects(ue.compute(copy, "", { servers: "all" }), { field: "servers" });
});

test("an upload that broke off goes on, is not repeated, and a large result comes back", async (context) => {
  const data = randomBytes(6 * MIB + 5);
  writeFileSync("data.bin", data);
  const options = async () => ({ args: ["data"], files: { data: await openAsBlob("data.bin") } });
  const honestFetch = fetch;
  const sent = [];
  context.mock.method(globalThis, "fetch", (url, init) => {
    if (init?.method === "PUT" && url.includes("/chunks/")) {
      sent.push(init.body.slice()); // the client frees the chunk once it is sent
      if (sent.length === 2) first.cancel();
    }
    return honestFetch(url, init);
  });
  const first = ue.submit(copy, "", await options());
  await assert.rejects(first.result(), /cancelled before it was signed/);
  assert.deepEqual(first.tasks, []);
  const restarted = await connect([...nodes].reverse(), { storage });
  const second = await restarted.compute(copy, "", await options());
  assert.ok(second.uploaded > 0 && second.uploaded < data.length, second.uploaded);
  assert.ok(data.equals(second.files.get("copy")));
  const third = await restarted.compute(copy, "", { args: ["renamed"], files: { renamed: data } });
  assert.deepEqual([third.code, third.uploaded, sent.length], ["OK", 0, 7]);
  assert.ok(!sent.some((chunk) => Buffer.from(chunk).includes(data.subarray(100, 132))));
});

test("limits are raised within the total that was shown, and remembered", async () => {
  const agreed = await ue.quote(grow);
  const ticket = ue.submit(grow, "", { agreed });
  const { code, tasks, cost } = await ticket.result();
  assert.deepEqual([code, tasks.length], ["OK", 2]);
  const { amount } = await ticket.settled();
  assert.ok(amount <= cost && cost <= agreed.maximum, `${amount} ${cost} ${agreed.maximum}`);
  assert.equal((await ue.compute(grow)).tasks.length, 1);
  const limited = await ue.compute(grow, "", { memory: "50MB" });
  assert.deepEqual([limited.code, limited.tasks.length], ["MEMORY", 1]);
  assert.match(`${limited.reason}; ${limited.fix}`, /^it had 50 MB of memory and wanted at least 131 MB; allow more with memory/);
});

test("a page that ends between two attempts goes on, and pays each once", async () => {
  let resolve;
  const crashed = new Promise((end) => { resolve = end; });
  const crashing = new Map();
  crashing.set = (name, value) => {
    Map.prototype.set.call(crashing, name, structuredClone(value));
    if (!/^ticket\/\w+\/1$/.test(name)) return crashing;
    resolve();
    return new Promise(() => {});
  };
  const before = (await connect(nodes, { key: ue.key, storage: crashing })).submit(grow);
  await crashed;
  const [ticket] = await (await connect(nodes, { storage: new Map(crashing) })).resume();
  const { code, tasks } = await ticket.result();
  assert.deepEqual([code, tasks], ["OK", [before.tasks[0], crashing.get(`ticket/${ticket.id}/1`).task]]);
});

test("a program that never ends stops at maxCost", async () => {
  const { price } = await ue.quote(endless);
  const maxCost = BigInt(Math.round(price * 1000)) * 100_000_000n;
  const ticket = ue.submit(endless, "", { maxCost });
  const { code, cost, fix } = await ticket.result();
  assert.equal(code, "OUT_OF_FUEL");
  assert.ok(cost <= maxCost);
  assert.match(fix, /allow more with maxCost/);
});

test("a running program shows how far it is, and is cancelled for less than its reserve", async () => {
  const options = { fuelLimit: 10 ** 11, seconds: 100 };
  const { maximum } = await ue.quote(endless, "", options);
  const ticket = ue.submit(endless, "", options);
  for await (const { stage, done, total } of ticket.events) {
    if (stage !== "running" || total !== options.fuelLimit || !done) continue;
    await ticket.cancel();
    break;
  }
  const { code, cost, fuelUsed } = await ticket.result();
  assert.equal(code, "CANCELLED");
  assert.ok(fuelUsed > 0 && cost < maximum / 4n, `${fuelUsed} ${cost}`);
});

test("a verified result comes only with its confirmations", async (context) => {
  const honestFetch = fetch;
  let withheld = 0;
  context.mock.method(globalThis, "fetch", async (url, init) => {
    const reply = await honestFetch(url, init);
    if (!url.includes("/delivery") || !reply.ok) return reply;
    const delivery = await reply.json();
    if (delivery.result && withheld++ < 2) delivery.proofs.confirmations = delivery.proofs.items; // the executor's own filing
    return Response.json(delivery);
  });
  const ticket = ue.submit(count, "", { verify: true });
  const { executors, confirmedBy, proof, cost } = await ticket.result();
  assert.equal(withheld, 3);
  assert.ok(confirmedBy.length >= 1 && !confirmedBy.includes(executors[0]));
  assert.ok((await ticket.settled()).amount <= cost);
  writeFileSync("verified.json", JSON.stringify(proof));
});

test("what cannot run is refused before anything is signed", async () => {
  const before = await ue.tasks();
  for (const [options, field] of [
    [{ files: { "../up": "" } }, "files"], [{ files: { a: "", "a/b": "" } }, "files"], [{ files: { tmp: "" } }, "files"],
    [{ files: [new Blob([])] }, "files"], [{ files: "name" }, "files"], [{ env: { "A=B": "" } }, "env"], [{ args: ["\0"] }, "args"],
    [{ seconds: 601 }, "seconds"], [{ seconds: NaN }, "seconds"], [{ memory: "much" }, "memory"], [{ memory: "3GB" }, "memory"],
    [{ maxCost: 0n }, "maxCost"], [{ maxCost: 0.5 }, "maxCost"], [{ maxPrice: 0.001 }, "price"],
    [{ files: { huge: new Blob(Array(2049).fill(new Blob([new Uint8Array(MIB)]))) } }, "files"],
  ]) await assert.rejects(ue.compute(copy, "", options), { field, passing: false }, JSON.stringify(Object.keys(options)));
  await assert.rejects(ue.compute("spin", "", { env: {} }), { field: "env" });
  assert.deepEqual((await ue.tasks()).flatMap(({ tasks }) => tasks), before.flatMap(({ tasks }) => tasks));
});
