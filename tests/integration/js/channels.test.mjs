// Channels of the packed client on a platform of processes, whose nodes are in NODES.

import assert from "node:assert/strict";
import { readFileSync, rmSync, writeFileSync } from "node:fs";
import { test } from "node:test";
import { connect } from "edgora";

const nodes = process.env.NODES.split(" ");
const picture = (width) => ({ width, height: 9, data: Uint8Array.from({ length: 9 * width }, (_, at) => (at * at) % 251) });
const owner = await connect(nodes);
const { key } = owner;
await owner.deposit();
const userNear = (server) => connect([...nodes.slice(server), ...nodes.slice(0, server)], { key });
const sum = (numbers) => numbers.reduce((a, b) => a + b, 0);

test("a kernel and a program answer, and auditors find the same", async () => {
  const ue = await userNear(2);
  const [edges, copy] = await Promise.all(["sobel", readFileSync("copy.wasm")].map((what) => ue.channel(what, { audit: true })));
  const pictures = [12, 30, 20].map(picture);
  const answers = await Promise.all(pictures.map((one) => edges.call(one)));
  for (const [index, one] of pictures.entries()) assert.deepEqual(answers[index].output, (await ue.computeHere("sobel", one)).output);
  for (const text of ["short", "long".repeat(100_000)]) assert.equal(new TextDecoder().decode((await copy.call(text)).output), text);
  await Promise.all([edges.close(), copy.close()]);
  await assert.rejects(edges.call(pictures[0]), /closed/);
  await assert.rejects(ue.channel("sobel", { verify: true }), { field: "verify" });
  await assert.rejects(edges.call(undefined, { timeout: 3 }), { field: "timeout" });
});

test("the budget is never passed", async () => {
  const maxCost = 10n ** 9n;
  const near = await (await userNear(0)).channel("sobel", { maxCost });
  await assert.rejects(async () => { for (;;) await near.call(picture(12)); }, { field: "maxCost" });
  await near.close();
  assert.ok(maxCost / 4n < near.cost && near.cost <= maxCost, `it cost ${near.cost} in ${near.tasks.length} packs`);
});

test("a liar is fined", async () => {
  writeFileSync(process.env.LIE_OF_3, "false_result");
  const near = await (await userNear(3)).channel("sobel");
  near.move(3); // on a busy machine, another node may have answered first
  await near.call(picture(12));
  rmSync(process.env.LIE_OF_3);
  await assert.rejects(near.audit(), /server 3 .* it is fined/);
  await near.close().catch(() => {});
});

test("no lie reaches a default task", async () => {
  writeFileSync(process.env.LIE_OF_3, "false_result");
  const ue = await userNear(3);
  const { output, confirmedBy } = await ue.compute("sobel", picture(12));
  rmSync(process.env.LIE_OF_3);
  assert.deepEqual([output, confirmedBy.length], [(await ue.computeHere("sobel", picture(12))).output, 1]);
});

test("a channel survives the kill of its server", async () => {
  const near = await (await userNear(1)).channel("sobel");
  const answers = [await near.call(picture(12))];
  const underWay = Array.from({ length: 10 }, () => near.call(picture(12)));
  for (const pid of process.env.PIDS_OF_1.split(" ")) process.kill(Number(pid), "SIGKILL");
  answers.push(...await Promise.all(underWay));
  await near.close();
  assert.notEqual(near.server, 1);
  for (const { output } of answers) assert.deepEqual(output, answers[0].output);
  const packs = await Promise.all(near.tasks.map(async (task) => (await fetch(`${nodes[0]}/v1/tasks/${task}`)).json()));
  assert.equal(sum(packs.map(({ result }) => result?.fuel_used ?? 0)), sum(answers.map(({ fuelUsed }) => fuelUsed)));
});
