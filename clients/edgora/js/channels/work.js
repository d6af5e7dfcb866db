// What a channel sends for an input of a kernel, a program or a model, and what it makes of the answer.

import { mergeStrips } from "../kernels/images.js";
import { decodeOutput, prepareOrders } from "../kernels/request.js";
import { mostFuel } from "../account/orders.js";
import { fileSources, winningHolder } from "../files/holders.js";
import { fileBringer, makePlan, orderOf } from "../programs/index.js";
import { rungAbove } from "../programs/ladder.js";
import { limitMet, needsOf, reasonOf, written } from "../programs/results.js";

export { Channel } from "./channel.js";
export { Packs } from "./packs.js";

/** @typedef {import("../types/index.js").InputFile | undefined} Input */
/** @typedef {(file: Input, send: (order: import("../account/orders.js").Order, onPiece?: import("./pack.js").OnPiece) => Promise<any>) => Promise<any>} Work */

const KERNEL_PAGES = 1_024; // the most of any kernel, so that one pack takes pictures of all sizes

/** @param {any[]} runs @param {any} last the one that says how it ended */
const answerOf = (runs, last) => ({
  code: last.certified.codeName, reason: reasonOf(last, last.log?.exitStatus ?? null), log: last.log, runtime: last.offer.long.runtime,
  cost: runs.reduce((sum, { cost }) => sum + cost, 0n), fuelUsed: runs.reduce((sum, { certified }) => sum + certified.fuelUsed, 0),
  executors: runs.map(({ certified }) => certified.executor), tasks: runs.map(({ task }) => task),
});

/** @param {import("./packs.js").Packs} packs @param {string} kernel @param {(file: Input) => Promise<any>} read @returns {Work} */
export function kernelWork({ session }, kernel, read) {
  /** @type {number | undefined} */ let most;
  return async (file, send) => {
    const { count, build, strips } = prepareOrders(await read(file), most ??= Math.floor((await mostFuel(session)) / 4));
    const runs = await Promise.all(Array.from({ length: count }, (_, number) => send({ ...build(number), runtime: "wasi", memoryPages: KERNEL_PAGES })));
    const failed = runs.find(({ certified }) => certified.codeName !== "OK");
    if (failed) return { ...answerOf(runs, failed), output: new Uint8Array() };
    const output = strips ? mergeStrips(strips, runs.map((run) => run.output)) : runs[0].output;
    return { ...answerOf(runs, runs[0]), output, ...decodeOutput(kernel, output) };
  };
}

/**
 * @param {import("./packs.js").Packs} packs
 * @param {(file: Input) => Promise<any>} read
 * @param {(output: any) => object} decode
 * @returns {Work}
 */
export function programWork({ session, journal, wishes }, read, decode) {
  /** @type {Map<string, ReturnType<typeof makePlan>>} a model may change between native and sandbox */
  const plans = new Map();
  return async (file, send) => {
    const program = await read(file);
    const planning = plans.get(program.runtime) ?? makePlan(session, journal.storage, program, wishes, session.report);
    plans.set(program.runtime, planning);
    planning.catch(() => plans.delete(program.runtime));
    const { plan, uploads } = await planning;
    const fileKeys = uploads.map(({ known }) => known.key);
    const findHolder = (/** @type {import("../account/sellers.js").Seller[]} */ live) => winningHolder(session, uploads, fileSources(session, live.filter((seller) => seller.has(program.runtime))), true);
    const own = { plaintext: program.plaintext(fileKeys), fileKeys, findHolder, bringFiles: fileBringer(uploads, session.report, new AbortController().signal), runMs: program.limits.runMs };
    for (const runs = []; ; ) {
      const { fuel = plan.first.fuel, memoryPages = plan.first.memoryPages, outputBytes = plan.first.outputBytes } = program.limits;
      const last = await send({ ...orderOf(plan, { fuel, memoryPages, outputBytes }), ...own });
      runs.push(last);
      const met = limitMet(last);
      const above = met && rungAbove(plan.ladder, { fuel, memoryPages, outputBytes }, met, needsOf(last));
      if (above) plan.first = above;
      else {
        const wrote = written(last);
        return { ...answerOf(runs, last), ...wrote, ...(last.certified.codeName === "OK" ? decode(wrote.output) : {}) };
      }
    }
  };
}
