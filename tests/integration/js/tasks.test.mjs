// Tasks of the packed client on a running platform, whose nodes are in NODES.

import assert from "node:assert/strict";
import { createServer } from "node:http";
import { test } from "node:test";
import { connect } from "edgora";

const nodes = process.env.NODES.split(" ");
const pixels = { width: 12, height: 9, data: Uint8Array.from({ length: 108 }, (_, at) => (at * at) % 251) };
const { key } = await connect(nodes); // RSA keys are slow to make: one for all

// A node that changes the JSON of some answers, and answers its first submissions with `refusals`. It is honest otherwise.
async function lyingNode(path, change, refusals = []) {
  const requests = [];
  const server = createServer(async (request, response) => {
    const chunks = [];
    for await (const chunk of request) chunks.push(chunk);
    const { method, url, headers } = request;
    requests.push(`${method} ${url.replace(/0x\w+/, "…").replace(/\?.*/, "")}`);
    if (url === "/v1/events") return response.writeHead(503).end(); // the client does without
    if (requests.at(-1) === "POST /v1/tasks" && refusals.length) {
      return response.writeHead(422, { "Content-Type": "application/problem+json" }).end(JSON.stringify(refusals.pop()));
    }
    const body = chunks.length ? Buffer.concat(chunks) : undefined;
    const type = headers["content-type"];
    const answer = await fetch(nodes[0] + url, { method, body, headers: type ? { "Content-Type": type } : {} });
    let text = await answer.text();
    if (path.test(url) && answer.ok) text = JSON.stringify(change(JSON.parse(text)));
    response.writeHead(answer.status, { "Content-Type": answer.headers.get("content-type") }).end(text);
  });
  await new Promise((resolve) => server.listen(0, "127.0.0.1", resolve));
  return { requests, url: `http://127.0.0.1:${server.address().port}`, close: () => (server.closeAllConnections(), server.close()) };
}

const forgeResult = (delivery) => {
  if (!delivery.result) return delivery;
  const { envelope } = delivery.result;
  envelope.ciphertext = (envelope.ciphertext[0] === "A" ? "B" : "A") + envelope.ciphertext.slice(1);
  return delivery;
};

test("a node takes the deposit out of a user who has no coin for gas", async () => {
  const ue = await connect(nodes);
  await assert.rejects(ue.leave(), { field: "deposit" });
  await ue.deposit(10n ** 15n);
  const { deposit, freeAtMs } = await ue.leave();
  assert.equal(deposit, 10n ** 15n);
  assert.ok(freeAtMs > 0);
  assert.deepEqual(await ue.standing(), { deposit, freeAtMs });
  await assert.rejects(ue.withdraw(), /is locked for another/);
});

test("the next task asks for nothing but itself", async () => {
  const { url, requests, close } = await lyingNode(/nothing/);
  try {
    const ue = await connect(url, { key, urls: { 0: url } });
    await ue.compute("sobel", pixels);
    const usualRequests = ["PUT /v1/inputs/…", "POST /v1/tasks", "GET /v1/tasks/…/delivery"];
    let found = [];
    for (let turn = 0; turn < 10 && found.length !== usualRequests.length; turn++) { // a source that answers late is left, and all is asked anew
      requests.length = 0;
      await ue.compute("sobel", pixels);
      found = [...new Set(requests)];
    }
    assert.deepEqual(found, usualRequests);
  } finally {
    close();
  }
});

test("a task waits while the ledger's payments are behind", async () => {
  const refusals = [{ code: "refused", rule: "SETTLEMENT_BEHIND", detail: "the oldest finished task has waited" }];
  const { url, close } = await lyingNode(/nothing/, undefined, refusals);
  try {
    const ue = await connect(url, { key, urls: { 0: url }, onlyGivenNodes: true });
    assert.deepEqual((await ue.compute("sobel", pixels)).output, (await ue.computeHere("sobel", pixels)).output);
    assert.deepEqual(refusals, []);
  } finally {
    close();
  }
});

test("a task that grows too old while payments are behind names them", async () => {
  const behind = { code: "refused", rule: "SETTLEMENT_BEHIND", detail: "the oldest finished task has waited" };
  const { url, close } = await lyingNode(/nothing/, undefined, [{ code: "refused", rule: "EXPIRED", detail: "too late" }, behind]);
  try {
    const ue = await connect(url, { key, urls: { 0: url }, onlyGivenNodes: true });
    await assert.rejects(ue.compute("sobel", pixels), /grew too old while it waited: the oldest finished task/);
  } finally {
    close();
  }
});

test("a forged result is refused, and an honest node's is taken instead", async () => {
  const lying = await lyingNode(/\/delivery/, forgeResult);
  try {
    const alone = await connect(lying.url, { key });
    await assert.rejects(alone.compute("sobel", pixels), { code: "untrusted", field: "result" });
    const ue = await connect([lying.url, nodes[1]], { key });
    const { output, checks } = await ue.compute("sobel", pixels);
    assert.deepEqual(output, (await ue.computeHere("sobel", pixels)).output);
    assert.ok(Object.values(checks).every((check) => check === true));
  } finally {
    lying.close();
  }
});

// Return a change for `lyingNode` that reports the first `count` tasks that it is asked for as lost.
const loseTasks = (count) => {
  const lost = new Set();
  return (delivery) => {
    const { task } = delivery;
    if (lost.size < count) lost.add(task.id);
    if (!lost.has(task.id)) return delivery;
    return { ...delivery, task: { ...task, state: "FAILED", result: null, why: "lost", reason: { code: "NOTHING_FILED" } }, result: null };
  };
};

test("a task that servers lost is sent again three times, if more nodes say so than may lie", async () => {
  const lost = loseTasks(3);
  const lying = await Promise.all([lost, lost, loseTasks(1)].map((answer) => lyingNode(/\/delivery/, answer)));
  const [one, another, alone] = lying.map(({ url }) => url);
  try {
    const ticket = (await connect([one, another], { key })).submit("sobel", pixels);
    const { tasks, code } = await ticket.result();
    assert.deepEqual([code, tasks.length, ticket.tasks], ["OK", 1, [...ticket.tasks.slice(0, 3), ...tasks]]);
    const ue = await connect(alone, { key });
    await assert.rejects(ue.compute("sobel", pixels), { field: "task", fix: "nothing was charged; submit it again" });
  } finally {
    for (const each of lying) each.close();
  }
});

// A storage that hangs, as if its page had closed, when a task reaches `stage`. `isWritten`: whether that last write lands.
class CrashingStorage extends Map {
  constructor(stage, isWritten) {
    super();
    this.crashed = new Promise((resolve) => {
      this.set = (name, value) => {
        const isCrashPoint = value.stage === stage && name.startsWith("ticket/") && value.task;
        if (!isCrashPoint || isWritten) super.set(name, structuredClone(value));
        if (!isCrashPoint) return this;
        resolve(value.task);
        return new Promise(() => {});
      };
    });
  }
}

for (const [stage, isWritten] of [["signed", true], ["accepted", false]]) {
  test(`a page that ends when its task is ${stage} goes on with it, and pays once`, async () => {
    const storage = new CrashingStorage(stage, isWritten);
    const ue = await connect(nodes, { key, storage });
    ue.submit("sobel", pixels, { remark: "mine" });
    const task = await storage.crashed;
    const after = await connect(nodes, { storage: new Map(storage) });
    assert.equal(after.address, ue.address);
    const [ticket, ...others] = await after.resume();
    assert.deepEqual([ticket.kernel, ticket.remark, others.length], ["sobel", "mine", 0]);
    const { tasks, output } = await ticket.result();
    assert.deepEqual(tasks, [task]);
    assert.deepEqual(output, (await after.computeHere("sobel", pixels)).output);
    assert.equal((await ticket.settled()).state, "SETTLED");
    assert.deepEqual(await after.resume(), []);
  });
}

test("a browser's wallet makes the deposit", async () => {
  const callChain = async (method, params = []) => {
    const body = JSON.stringify({ jsonrpc: "2.0", id: 1, method, params });
    const { result, error } = await (await fetch(process.env.CHAIN, { method: "POST", body, headers: { "Content-Type": "application/json" } })).json();
    if (error) throw new Error(error.message);
    return result;
  };
  const account = `0x${"ab".repeat(20)}`;
  await callChain("anvil_impersonateAccount", [account]);
  await callChain("anvil_setBalance", [account, "0xde0b6b3a7640000"]);
  const wallet = { request: async ({ method, params }) => (method === "eth_requestAccounts" ? [account] : callChain(method, params)) };
  const ue = await connect(nodes, { key });
  const before = await ue.balance();
  const after = await ue.deposit(12_345n, wallet);
  assert.equal(after.free + after.reserved + after.spent, before.free + before.reserved + before.spent + 12_345n);
  await assert.rejects(ue.deposit(10n ** 20n, wallet), { field: "balance", code: "bad_request" });
  const elsewhere = { request: async (call) => (call.method === "eth_getCode" ? "0x" : wallet.request(call)) };
  await assert.rejects(ue.deposit(1n, elsewhere), /has no contract/);
  const vague = {
    request: async (call) => {
      const answer = await wallet.request(call);
      if (call.method === "eth_sendTransaction") throw Object.assign(new Error("Internal error"), { code: -32603 });
      return answer;
    },
  };
  const last = await ue.deposit(7n, vague); // an unknown error is no refusal
  assert.equal(last.free + last.reserved + last.spent, after.free + after.reserved + after.spent + 7n);
});
