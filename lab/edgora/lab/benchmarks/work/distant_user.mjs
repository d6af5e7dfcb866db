// The JavaScript user of `edgora bench distance`: `node distant_user.mjs CLIENT KIND FILE URL...`.
//
// CLIENT is the client's folder. The rest is as in distant_user.py, but the file goes to the program `idle.wasm`.

import { openAsBlob } from "node:fs";
import { readFile } from "node:fs/promises";
import { join } from "node:path";
import { createInterface } from "node:readline";
import { pathToFileURL } from "node:url";

const [client, kind, file, ...urls] = process.argv.slice(2);
const { connect, folderStorage } = await import(pathToFileURL(join(client, "node.js")));
const matrices = new TextEncoder().encode('{"a": [[2]], "b": [[3]]}');

const ue = await connect(urls, { storage: folderStorage(process.env.EDGORA_HOME) });
let channel = null;
if (kind === "channel") channel = await ue.channel("matmul");
if (kind === "file") await ue.compute("matmul", matrices);
if (kind === "file") channel = await ue.channel(await readFile("idle.wasm"), { files: { data: await openAsBlob(file) } });
for await (const _ of createInterface({ input: process.stdin })) {
  const beganMs = performance.now();
  const { code } = await (channel ? channel.call(matrices) : ue.compute("matmul", matrices));
  if (code !== "OK") throw new Error(`a call has ended with ${code}`);
  console.log(JSON.stringify({ ms: performance.now() - beganMs, server: channel?.server ?? null }));
}
await channel?.close();
await ue.close();
