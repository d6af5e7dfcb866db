// What a program did, and in words why it failed.

import { formatBytes, formatCount, formatMs, PAGE_BYTES } from "../wire/amounts.js";
import { utf8 } from "../wire/bytes.js";
import { badEncoding } from "../wire/errors.js";
import { decode } from "../wire/shapes.js";
import { ProgramOutput } from "../wire/structures.js";

/** @import { Delivery } from "../tasks/delivery.js" */
/** @import { Needs, AttemptLimits } from "./ladder.js" */

const MAX_PATH_BYTES = 4_096;
const MAX_NAME_BYTES = 255;
/** @type {Record<string, keyof AttemptLimits | undefined>} a run's processor time follows its fuel */
const LIMIT_OF = { OUT_OF_FUEL: "fuel", SLOW: "fuel", MEMORY: "memoryPages", OUTPUT: "outputBytes" };

/** The limit that a run met. Another attempt is paid for that, so the executor's log has no say in it. @param {Delivery} delivery */
export const limitMet = ({ certified }) => LIMIT_OF[certified.codeName];

/** What is certified, and the log's figures as far as they agree with that. @param {Delivery} delivery @returns {Needs} */
export function needsOf(delivery) {
  const { offer, certified, output, log } = delivery;
  const { peakMemory = 0, memoryWanted = 0, outputWanted = 0, cpuMs = 0 } = log?.figures ?? {};
  const [met, limit] = [limitMet(delivery), offer.memoryPages * PAGE_BYTES];
  const said = Math.max(peakMemory, memoryWanted) || limit;
  return {
    fuel: certified.fuelUsed,
    memoryBytes: met === "memoryPages" ? Math.max(said, limit) : met ? said : Math.min(said, limit),
    outputBytes: met === "outputBytes" ? Math.max(outputWanted, offer.outputOctets) : output.length,
    runMs: cpuMs,
    spent: certified.spent,
    tooLittleBytes: met === "memoryPages" ? limit : 0,
  };
}

/** Whether a path stays below the folder that it is joined to. @param {string} path */
export const isPlainPath = (path) =>
  !/[\0\\\p{Cs}]/u.test(path) && utf8(path).length <= MAX_PATH_BYTES
  && path.split("/").every((name) => !["", ".", ".."].includes(name) && utf8(name).length <= MAX_NAME_BYTES);

/** The result's fields for what the user's own module wrote. @param {Delivery} delivery */
export function written({ offer, output, log }) {
  if (!offer.long?.runtime || !output.length) return { output, exitStatus: log?.exitStatus ?? null, files: new Map() };
  const { stdout, exitStatus, files } = decode(ProgramOutput, output);
  const wrong = files.find(({ path }) => !isPlainPath(path)); // it would lead out of the folder that it is written to
  if (wrong) throw badEncoding(`the output's file ${JSON.stringify(wrong.path.slice(0, 100))} has no plain relative path`, { field: "result" });
  return { output: stdout, exitStatus, files: new Map(files.map(({ path, content }) => [path, content])) };
}

/** Why a run failed, with the numbers of a limit that it met; "" if it did not. @param {Delivery} delivery @param {number | null} [exitStatus] */
export function reasonOf(delivery, exitStatus) {
  const { offer, certified, log } = delivery;
  const { memoryWanted = 0, cpuMs = 0 } = log?.figures ?? {};
  switch (certified.codeName) {
    // The first generation of engines certifies no refusal of memory if the program exits with 0.
    case "OK": return memoryWanted ? `its server says that it was refused more than its ${formatBytes(offer.memoryPages * PAGE_BYTES)} of memory` : "";
    case "OUT_OF_FUEL": return `it used all of its ${formatCount(offer.fuelLimit)} fuel${cpuMs ? ` in ${formatMs(cpuMs)}` : ""}`;
    case "SLOW": return `it used all of its ${formatMs(Math.min(cpuMs || Infinity, offer.long?.runMs ?? 0))} of processor time`;
    case "MEMORY": return `it had ${formatBytes(offer.memoryPages * PAGE_BYTES)} of memory and wanted ${memoryWanted ? `at least ${formatBytes(memoryWanted)}` : "more"}`;
    case "OUTPUT": return `it wrote more than its ${formatBytes(offer.outputOctets)} of output`;
    case "CANCELLED": return `it was cancelled after ${formatCount(certified.fuelUsed)} fuel`;
    default: return exitStatus ? `exit status ${exitStatus}` : log?.reason || "it crashed";
  }
}
