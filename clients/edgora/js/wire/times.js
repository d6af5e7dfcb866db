// How long a run is expected to take, and how long it may take. Mirrors edgora.wire.market.times, which has the reasons.
//
// `runMs` is an offer's limit on processor time, or 0 if it has none. `cores` is a server's share of cores in
// thousandths, or 0 if it is paced. `params` are the market's, as GET /v1/info has them.

export const MAX_RUN_MS = 600_000;
const ORDINARY_SPREAD = 4;
const BASE_MS = 250;
const LONG_MS = 2_000;
const COMPILED_BYTES_PER_MS = 100;
const AUDIT_RUNS = 3;
const AUDIT_BYTES_PER_MS = 2_000;
const MAX_STRETCH = 64;
const WHOLE_CORE = 1_000;

/** @param {number} value @param {number} divisor */
export const ceilDiv = (value, divisor) => Math.ceil(value / divisor);

/** @param {number} bytes @param {number} uplink bytes per second */
export const transferMs = (bytes, uplink) => ceilDiv(1000 * bytes, uplink);

/** The time of a run at the advertised speed. @param {number} fuel @param {number} runMs @param {number} speed @param {number} cores */
export const promisedMs = (fuel, runMs, speed, cores) => Math.min(ceilDiv(1000 * fuel, speed), (cores && runMs) || Infinity);

/** The processor time after which a run is stopped. @param {number} fuel @param {number} runMs @param {number} speed */
export const budgetMs = (fuel, runMs, speed) => Math.min(runMs || MAX_RUN_MS, BASE_MS + ceilDiv(1000 * ORDINARY_SPREAD * fuel, speed));

/**
 * Whether a run's time, which was worth `spent` fuel, is clearly worth more than its fuel.
 * @param {number} fuel @param {number} spent @param {number} speed
 */
export const isSlow = (fuel, spent, speed) => spent > 2 * fuel + Math.floor((BASE_MS * speed) / (1000 * ORDINARY_SPREAD));

/**
 * The time in which a server that is as busy as it can be compiles the module and uses the run's whole budget.
 * @param {number} fuel @param {number} runMs @param {number} moduleBytes @param {{speed: number, slots: number}} advert @param {number} cores
 */
export function allowedMs(fuel, runMs, moduleBytes, { speed, slots }, cores) {
  const compileMs = Math.floor(moduleBytes / COMPILED_BYTES_PER_MS);
  const runTimeMs = promisedMs(fuel, runMs, speed, cores);
  if (!cores) return compileMs + runTimeMs;
  const sharers = runTimeMs > LONG_MS ? 2 * ceilDiv(cores, WHOLE_CORE) : slots;
  const stretch = Math.min(Math.max(2 * cores, sharers * WHOLE_CORE), MAX_STRETCH * cores);
  return compileMs * Math.min(ceilDiv(WHOLE_CORE, cores), MAX_STRETCH) + Math.floor((budgetMs(fuel, runMs, speed) * stretch) / cores);
}

/** The longest time that an auditor gets. @param {any} params @param {number} runMs @param {number} fileBytes */
export const auditMaxMs = (params, runMs, fileBytes) =>
  Math.max(params.audit_max_ms, AUDIT_RUNS * runMs, runMs + Math.floor(fileBytes / AUDIT_BYTES_PER_MS));

/** The longest time from a task's deadline until it is payable. @param {any} params @param {number} runMs @param {number} fileBytes */
export const payableAfterMs = (params, runMs, fileBytes) =>
  params.file_ms + 2 * (params.draw_ms + auditMaxMs(params, runMs, fileBytes)) + params.batch_ms;
