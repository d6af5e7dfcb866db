// The client for Node.js, with a storage that keeps keys and tasks in a folder.

import { mkdirSync, readdirSync } from "node:fs";
import { open, readFile, rename, rm } from "node:fs/promises";
import { join } from "node:path";
import { deserialize, serialize } from "node:v8";

export * from "./index.js";

/** @type {typeof import("./types/node.d.ts").folderStorage} */
export function folderStorage(path) {
  mkdirSync(path, { recursive: true, mode: 0o700 });
  const fileOf = (/** @type {string} */ key) => join(path, encodeURIComponent(key));
  return {
    async get(key) {
      try {
        return deserialize(await readFile(fileOf(key)));
      } catch (error) {
        if (/** @type {NodeJS.ErrnoException} */ (error).code === "ENOENT") return undefined;
        throw error;
      }
    },
    async set(key, value) {
      const file = await open(`${fileOf(key)}~`, "w", 0o600); // a temporary file, so a crash leaves no half value
      try {
        await file.writeFile(serialize(value));
        await file.sync();
      } finally {
        await file.close();
      }
      await rename(`${fileOf(key)}~`, fileOf(key));
    },
    delete: (key) => rm(fileOf(key), { force: true }),
    keys: () => readdirSync(path).filter((name) => !name.endsWith("~")).map(decodeURIComponent),
  };
}
