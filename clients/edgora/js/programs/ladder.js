// The limits of each attempt to run a program whose needs nobody knows. edgora.client.programs.ladder has the reasons.
//
// A task's reserve and the room that it takes on a server follow its limits, so the first attempt is small. An attempt
// that meets a limit is paid, and the next one gets more. The steps are wide, because each starts from the beginning.

import { PAGE_BYTES } from "../wire/amounts.js";
import { budgetMs, promisedMs, transferMs } from "../wire/times.js";

/** @typedef {{fuel: number, memoryPages: number, outputBytes: number}} AttemptLimits the limits of one attempt */
/**
 * @typedef {object} Needs what a run used, or wanted at a limit
 * @property {number} fuel
 * @property {number} memoryBytes a hint: only the executor vouches for it, as for `runMs` and for output beyond the limit
 * @property {number} outputBytes
 * @property {number} runMs
 * @property {number} [spent] what the ledger says that its processor time was worth, in fuel
 * @property {number} [tooLittleBytes] a limit on memory under which a quorum certified that it fails
 */
/**
 * @typedef {object} Ladder
 * @property {AttemptLimits} top what no attempt exceeds: the user's limits, or else the servers'
 * @property {Partial<AttemptLimits>} fixed the limits that every attempt gets in full
 * @property {number} speed a server's fuel per second on ordinary code
 * @property {number} startPages the memory that the module has before it runs
 * @property {number} inputBytes
 * @property {{ms: number, uplink: number, runMs: number}} [timeLeft] what a deadline leaves for a run and for sending its output
 * @property {number} [ampleOutput] what every server allows; an attempt that would be dear to repeat gets all of it
 * @property {boolean} [endsAtDeadline] whether a later deadline would allow more fuel or processor time
 */

const MIB = 2 ** 20;
const SHORT = { ms: 300, memory: 64 * MIB, output: 2 * MIB }; // enough for most small programs
export const LONG = { ms: 60_000, memory: 512 * MIB, output: 16 * MIB }; // a long attempt is dear to repeat
const FUEL_PER_INPUT_BYTE = 100;
export const FASTEST_CODE = 4; // tight loops use fuel up to this many times faster than a server advertises
const ORDERING_MS = 500;
const WAITING_SHARE = 10;
const MOST_WAITING_MS = 5_000;
const SENDING_SHARE = 8;
const LEAST_STEP = 4;

/** @param {Ladder} ladder @param {number} ms */
const fuelOf = ({ speed }, ms) => Math.floor((ms * speed) / 1000);

/** @param {Ladder} ladder */
const leastFuel = (ladder) => fuelOf(ladder, SHORT.ms) + FUEL_PER_INPUT_BYTE * ladder.inputBytes;

/**
 * The ladder whose every attempt a server can finish in this time, and its most processor time.
 * @param {Ladder} ladder @param {number} deadlineMs @param {number} runMs @param {number} uplink @param {boolean} isPaced
 * @returns {{ladder: Ladder, runMs: number}}
 */
export function ladderWithin(ladder, deadlineMs, runMs, uplink, isPaced) {
  const { top, fixed, speed } = ladder;
  let [ms, fuel] = [deadlineMs - ORDERING_MS, top.fuel];
  if (runMs > ms) ms -= Math.min(Math.floor(deadlineMs / WAITING_SHARE), MOST_WAITING_MS);
  const sendable = Math.floor((Math.floor(ms / SENDING_SHARE) * uplink) / 1000);
  const mostMs = ms - transferMs(fixed.outputBytes ?? Math.min(LONG.output, Math.max(SHORT.output, sendable), top.outputBytes), uplink);
  const isCut = fixed.fuel === undefined && promisedMs(fuel, runMs, speed, isPaced ? 0 : 1) > mostMs;
  if (isCut && !isPaced && mostMs >= budgetMs(leastFuel(ladder), runMs, speed)) [fuel, runMs] = [Math.min(fuel, FASTEST_CODE * fuelOf(ladder, mostMs)), mostMs];
  else if (isCut) fuel = Math.min(fuel, Math.max(leastFuel(ladder), fuelOf(ladder, mostMs)));
  return { ladder: { ...ladder, top: { ...top, fuel }, timeLeft: { ms, uplink, runMs: isPaced ? 0 : runMs }, endsAtDeadline: isCut }, runMs };
}

/**
 * Cut an attempt's output and then its fuel to the deadline, but not below what it is known to need.
 * @param {Ladder} ladder @param {AttemptLimits} wanted @param {number} fuel @param {number} output @returns {AttemptLimits}
 */
function inTime(ladder, wanted, fuel, output) {
  if (!ladder.timeLeft) return wanted;
  const { fixed, speed, timeLeft: { ms, uplink, runMs } } = ladder;
  const runningMs = promisedMs(wanted.fuel, runMs, speed, 1);
  const outputBytes = fixed.outputBytes ?? Math.min(wanted.outputBytes, Math.max(output, Math.floor(((ms - runningMs) * uplink) / 1000)));
  const restMs = ms - transferMs(outputBytes, uplink);
  const isCut = fixed.fuel === undefined && runningMs > restMs;
  return { ...wanted, outputBytes, fuel: isCut ? Math.min(wanted.fuel, Math.max(fuel, fuelOf(ladder, restMs))) : wanted.fuel };
}

/** An attempt with at least these limits, as far as the top allows. @param {Ladder} ladder @param {number} wanted fuel @returns {AttemptLimits} */
function rung(ladder, wanted, memory = 0, output = 0, isExact = false) {
  const { top, fixed, startPages } = ladder;
  const isNearTop = !isExact && LEAST_STEP * wanted > top.fuel; // a step that small would only waste time
  const fuel = Math.min(fixed.fuel ?? (isNearTop ? top.fuel : Math.ceil(wanted)), top.fuel);
  const least = fuel > LEAST_STEP * fuelOf(ladder, SHORT.ms) && !isExact ? LONG : SHORT;
  const pages = Math.ceil(Math.max(memory, startPages * PAGE_BYTES + SHORT.memory, least.memory) / PAGE_BYTES);
  return {
    fuel,
    memoryPages: fixed.memoryPages ?? Math.min(pages, top.memoryPages),
    outputBytes: fixed.outputBytes ?? Math.min(Math.max(output, least.output, least === LONG && !ladder.timeLeft ? ladder.ampleOutput ?? 0 : 0), top.outputBytes),
  };
}

/** @param {Ladder} ladder @param {Needs} [known] what the module needed last time @param {boolean} [isSameInput] */
export const firstRung = (ladder, known, isSameInput) =>
  inTime(ladder, wantedFirst(ladder, known, isSameInput), leastFuel(ladder), Math.max(SHORT.output, known && isSameInput ? known.outputBytes : 0));

/** @param {Ladder} ladder @param {Needs} [known] @param {boolean} [isSameInput] */
function wantedFirst(ladder, known, isSameInput) {
  const [shortFuel, fuel] = [fuelOf(ladder, SHORT.ms), leastFuel(ladder)];
  if (!known) return rung(ladder, fuel);
  // Processor time is limited to a multiple of what the fuel is worth, so a slow program needs spare fuel.
  const needed = Math.max(known.fuel, known.spent === undefined ? fuelOf(ladder, known.runMs) / 2 : 2 * known.spent);
  const memory = Math.max(known.memoryBytes, 2 * (known.tooLittleBytes ?? 0)); // a false hint is not paid for twice
  if (isSameInput) return rung(ladder, shortFuel + 1.25 * needed, memory, known.outputBytes, true); // runs repeat exactly
  return rung(ladder, Math.max(fuel, LEAST_STEP * needed), 2 * known.memoryBytes, 2 * known.outputBytes);
}

/** @param {Ladder} ladder @param {number} fuel */
function moreFuel(ladder, fuel) {
  const longFuel = fuelOf(ladder, LONG.ms);
  return LEAST_STEP * fuel <= longFuel && LEAST_STEP * longFuel <= ladder.top.fuel ? longFuel : ladder.top.fuel;
}

/**
 * The attempt after one that met a limit, or null if that limit is at its top.
 * @param {Ladder} ladder @param {AttemptLimits} tried @param {keyof AttemptLimits} met @param {Needs} needs
 */
export function rungAbove(ladder, tried, met, needs) {
  const { top } = ladder;
  const [fuel, had, output] = [tried.fuel, tried.memoryPages * PAGE_BYTES, tried.outputBytes];
  // A program that lacks memory may also spin until its fuel ends.
  const memory = met === "memoryPages" || needs.memoryBytes > had ? Math.max(LEAST_STEP * had, 1.25 * needs.memoryBytes) : had;
  if (tried[met] >= top[met]) return null;
  if (met === "memoryPages" && needs.memoryBytes > top.memoryPages * PAGE_BYTES) return null;
  const moreOutput = met === "outputBytes" ? top.outputBytes : output; // it was stopped at its first byte too many
  const above = inTime(ladder, rung(ladder, met === "fuel" ? moreFuel(ladder, fuel) : fuel, memory, moreOutput), fuel, output);
  return above[met] <= tried[met] || (met === "outputBytes" && above.outputBytes < needs.outputBytes) ? null : above;
}

/** The fuel of each attempt of a program that never ends. @param {Ladder} ladder @param {AttemptLimits} first */
export function fuelSteps(ladder, first) {
  const steps = [first.fuel];
  while (steps[steps.length - 1] < ladder.top.fuel) steps.push(moreFuel(ladder, steps[steps.length - 1]));
  return steps;
}
