// What the client makes of a node that goes on and on, and of a proxy in front of one. test_js_client.py runs this file.

import assert from "node:assert/strict";
import { once } from "node:events";
import { createServer } from "node:http";
import { Readable } from "node:stream";
import { test } from "node:test";

const CLIENT = new URL("../../../../clients/edgora/js/", import.meta.url);
const { Nodes, nodeUrls } = await import(new URL("network/nodes.js", CLIENT));

async function askOnce(context, answer) {
  const server = createServer((_, response) => answer(response)).listen(0, "127.0.0.1");
  context.after(() => server.close().closeAllConnections());
  await once(server, "listening");
  return new Nodes([`http://127.0.0.1:${server.address().port}`], null).ask("GET", "/v1/info", { singlePass: true, timeoutMs: 90_000 });
}

test("a reply is cut off at its limit", async (context) => {
  const mebibytes = Array(40).fill(Buffer.alloc(2 ** 20));
  await assert.rejects(askOnce(context, (response) => Readable.from(mebibytes).pipe(response)), /longer than the limit/);
});

test("a reply in several parts is joined", async (context) => {
  const text = "é".repeat(300_001);
  assert.equal(await askOnce(context, (response) => response.end(text)), text);
});

test("a proxy's refusal is named, with its cure", async (context) => {
  const refusal = { code: "too_large", detail: /from a proxy/, fix: /client_max_body_size/ };
  await assert.rejects(askOnce(context, (response) => response.writeHead(413).end("<html>")), refusal);
});

test("a password in a URL is not repeated", () => {
  for (const url of ["https://me:hunter2@north.test", "me:hunter2@north.test", "https://north.test?key=hunter2"]) {
    assert.throws(() => nodeUrls(url), (error) => error.field === "node" && !error.stack.includes("hunter2"));
  }
});
