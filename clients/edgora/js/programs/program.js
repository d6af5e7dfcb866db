// A program of the user's own with its arguments, files and limits. All that can be checked offline is checked here.

import { readModule } from "../kernels/modules.js";
import { argumentList } from "../kernels/request.js";
import { formatBytes, formatCount, PAGE_BYTES, parseBytes } from "../wire/amounts.js";
import { hex0x } from "../wire/bytes.js";
import { refused, tooLarge } from "../wire/errors.js";
import { pack } from "../wire/msgpack.js";
import { isPlainPath } from "./results.js";

/** @import { LocalFile } from "../files/upload.js" */
/** @import { Files, InputFile, Options } from "../types/index.d.ts" */
/** @import { Octets } from "../wire/bytes.js" */

/**
 * @typedef {Awaited<ReturnType<typeof readProgram>> & {expectedFuel?: number, remember?: (fuel: number) => unknown}} Program
 *   a model may know its fuel, and wants to be told what a run used
 */
/** @typedef {{path: string, blob: Blob}} NamedBlob */

export const WASI = /** @type {string} */ ("wasi");
const MAX_INLINE_STDIN = 256 * 1024; // a larger stdin travels as a file: then it is uploaded once, and not with every attempt
const MAX_UPLOADS = 31; // of private and of public files; with stdin they fit the 64 of an offer
// The limits of edgora.wire.tasks.inputs. A server would refuse the input only after the task was signed.
const MAX_PATHS = 65_536;
const MAX_STRINGS = 65_536;

/** No large file is read yet. @param {Octets} wasm @param {InputFile | undefined} stdin @param {Options} options */
export async function readProgram(wasm, stdin, { args = [], env = {}, files, publicFiles, seed, seconds, memory, memoryPages, fuelLimit, outputOctets, ...others }) {
  const { module, initialPages } = readModule(wasm);
  if (seconds !== undefined && !(seconds >= 0.001 && seconds < Infinity)) {
    throw refused(`${seconds} seconds are no time to run in`, { field: "seconds", fix: "give a number above 0" });
  }
  for (const [field, value] of Object.entries({ fuelLimit, outputOctets, memoryPages })) {
    const least = field === "fuelLimit" ? 1 : 0;
    if (value !== undefined && !(Number.isSafeInteger(value) && value >= least)) throw refused(`${field} is ${value}; a whole number from ${least} is needed`, { field });
  }
  if (memory !== undefined) memoryPages = Math.ceil(parseBytes(memory, "memory") / PAGE_BYTES);
  if (memoryPages !== undefined && memoryPages < initialPages) {
    const [needed, offered] = [initialPages, memoryPages].map((pages) => formatBytes(pages * PAGE_BYTES));
    throw refused(`the module starts with ${needed} of memory, ${offered} are offered`, { field: "memory", fix: "offer more, or leave the limit out" });
  }
  const argv = ["task", ...argumentList(args)];
  const variables = Object.entries(env).map(([name, value]) => {
    if (!name || name.includes("=")) throw refused(`'${name}' is not the name of a variable`, { field: "env" });
    return `${name}=${value}`;
  });
  const seeded = seed === undefined ? [] : [saltOfSeed(seed)];
  const fresh = seed === undefined ? freshVariables() : [];
  if (argv.length + variables.length + seeded.length + fresh.length > MAX_STRINGS) throw tooLarge(`more than ${formatCount(MAX_STRINGS)} arguments and variables`, { field: "args" });
  for (const [field, texts] of Object.entries({ args: argv, env: variables })) {
    const wrong = texts.find((text) => text.includes("\0"));
    if (wrong) throw refused(`${JSON.stringify(wrong)} has a NUL, which no program can be given`, { field });
  }
  const [secret, open] = [namedBlobs(files, "files"), namedBlobs(publicFiles, "publicFiles")];
  checkTree([...secret, ...open].map(({ path }) => path));
  const groups = [...grouped(secret).map((members) => ({ members, isPublic: false })), ...grouped(open).map((members) => ({ members, isPublic: true }))];
  const paths = groups.flatMap(({ members }, index) => {
    let end = 0;
    return members.map(({ path, blob: { size } }) => [path, [index, (end += size) - size, size]]);
  });
  /** @type {LocalFile[]} what is uploaded */
  const uploads = groups.map(({ members, isPublic }) => members.length === 1
    ? { blob: members[0].blob, label: members[0].path, isPublic }
    : { blob: new Blob(members.map(({ blob }) => blob)), label: `${formatCount(members.length)} files`, isPublic });
  const input = toBlob(stdin ?? "", "FILE");
  const inputBytes = uploads.reduce((sum, { blob }) => sum + blob.size, input.size);
  const isInline = input.size <= MAX_INLINE_STDIN || "isInline" in others; // a channel's call brings no file
  const stdinField = isInline ? new Uint8Array(await input.arrayBuffer()) : [uploads.length, 0, input.size];
  if (!isInline) uploads.push({ blob: input, label: "the input", isPublic: false });
  return {
    runtime: WASI, module, initialPages, uploads, inputBytes,
    /** The user's limits; each may be undefined. */
    limits: { fuel: fuelLimit, memoryPages, outputBytes: outputOctets, runMs: seconds && Math.round(1000 * seconds) },
    /** The ProgramInput of edgora.wire.tasks.inputs, given the key of each upload. To recognise the same work, leave out what is fresh. */
    plaintext: (/** @type {Octets[]} */ keys, withFresh = true) => pack([argv, [...variables, ...seeded, ...(withFresh ? fresh : [])], stdinField, paths, keys]),
  };
}

/** The sandbox derives a run's random bytes from its whole input, and starts its clock at EDGORA_TIME_MS. */
const freshVariables = () => [`EDGORA_SALT=${hex0x(crypto.getRandomValues(new Uint8Array(16))).slice(2)}`, `EDGORA_TIME_MS=${String(Date.now()).padStart(15, "0")}`];

/** @param {number | bigint} seed */
function saltOfSeed(seed) {
  if (!(typeof seed === "bigint" || Number.isSafeInteger(seed)) || seed < 0 || seed >= 2n ** 128n) {
    throw refused(`seed is ${seed}`, { field: "seed", fix: "give a whole number from 0 to 2 ** 128 - 1, as a bigint if it is large" });
  }
  return `EDGORA_SALT=${seed.toString(16).padStart(32, "0")}`;
}

/** @param {unknown} content @param {string} field */
function toBlob(content, field) {
  if (content instanceof Blob) return content;
  if (typeof content === "string" || content instanceof ArrayBuffer || ArrayBuffer.isView(content)) return new Blob([/** @type {BlobPart} */ (content)]);
  throw refused("a program takes a Blob, a File, bytes or text", { field });
}

/** @param {Files | undefined} files @param {string} field @returns {NamedBlob[]} in the order of their paths */
function namedBlobs(files = [], field) {
  const unnamed = () => refused("a file needs a name", { field, fix: 'give Files, or name the contents: {"scene.obj": bytes}' });
  if (typeof files !== "object" || ArrayBuffer.isView(files)) throw unnamed();
  /** @type {any[]} Files, or pairs of name and content */
  const items = files instanceof Blob ? [files] : Symbol.iterator in files ? [.../** @type {Iterable<unknown>} */ (files)] : Object.entries(files);
  const named = items.map((item) => {
    const [path, content] = Array.isArray(item) ? item : [item?.webkitRelativePath || item?.name, item];
    if (typeof path !== "string") throw unnamed();
    return { path: path.replace(/^(\.?\/)+/, ""), blob: toBlob(content, field) }; // the program starts in "/"
  });
  return named.sort((a, b) => (a.path < b.path ? -1 : 1));
}

/** Each file is an upload of its own, so that other tasks can use it. If there are too many, the smallest share one. @param {NamedBlob[]} named */
function grouped(named) {
  if (named.length <= MAX_UPLOADS) return named.map((file) => [file]);
  const largest = new Set([...named].sort((a, b) => b.blob.size - a.blob.size).slice(0, MAX_UPLOADS - 1));
  return [...[...largest].map((file) => [file]), named.filter((file) => !largest.has(file))];
}

/** Throw unless files with these paths form a tree. @param {string[]} paths */
function checkTree(paths) {
  /** @type {Map<string, number>} by its folder's number and its name: an entry's own number, or 0 for a file */
  const entries = new Map([["0/tmp", 1]]);
  for (const path of paths) {
    if (!isPlainPath(path)) {
      throw refused(`${JSON.stringify(path)} is not a plain relative path`, { field: "files", fix: 'write it as names with "/" between them, without ".." or a backslash' });
    }
    let folder = 0;
    path.split("/").forEach((name, depth, names) => {
      const [key, isFile] = [`${folder}/${name}`, depth === names.length - 1];
      const known = entries.get(key);
      if (known === 0 || (known && isFile)) throw refused(`'${names.slice(0, depth + 1).join("/")}' exists twice`, { field: "files", fix: "rename one of them" });
      folder = known ?? (isFile ? 0 : entries.size + 1);
      entries.set(key, folder);
    });
    if (entries.size > MAX_PATHS + 1) throw tooLarge(`more than ${formatCount(MAX_PATHS)} files and folders`, { field: "files", fix: "send them in an archive" });
  }
}
