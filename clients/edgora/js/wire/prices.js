// The cost of a task: fuel, plus gas where gas is not free. Mirrors edgora.wire.units and edgora.wire.market.gas.

/**
 * @typedef {{gasPrice: number, genesis: {validators: unknown[]}}} GasTerms a consortium's gas price for users, and its
 *   genesis validators
 */

/** @typedef {{fuelLimit: number, price: number, flags?: number, long?: {finePrice: number, runs: number}}} Priced an offer's fields that set its cost */

const BATCH_GAS = 91_500; // the fixed gas of a settlement, shared by its tasks
const VALIDATOR_GAS = 3_100; // added for each validator beyond MIN_VALIDATORS
const MIN_VALIDATORS = 4;
const TASK_GAS = 12_424; // what each task adds
const FULL_BATCH_TASKS = 100;
const DEAR_COST = 1_050; // the most gas for 1,000 of the model that the single reserve covers
export const DEAR_GAS = 8; // the flag of an offer that reserves twice the gas

/** The cost of `units` of fuel or gas, in wei. @param {number} units @param {number} price gwei per million units */
export const costWei = (units, price) => 1000n * BigInt(units) * BigInt(price);

export const FINE_PER_WHOLE = 1000; // a fine price is in wei per fuel, a thousandth of a gwei per Mfuel

/** The cost of fuel at a fine price. It is paid in whole thousands. @param {number} fuel @param {number} finePrice */
export const fineCost = (fuel, finePrice) => costWei(Math.ceil(fuel / FINE_PER_WHOLE), finePrice);

/** The cost of one run that uses `fuel`. @param {Priced} offer @param {number} fuel */
export const runCost = ({ price, long }, fuel) => (long ? fineCost(fuel, long.finePrice) : costWei(fuel, price));

/** The most that executor and auditors can get together. @param {Priced} offer */
export const maxCost = (offer) => BigInt(offer.long?.runs ?? 1) * runCost(offer, offer.fuelLimit);

/** One task's share of the gas that settles a batch of `tasks` tasks. @param {number} tasks @param {GasTerms} trust */
const taskGas = (tasks, { genesis }) =>
  Math.ceil((BATCH_GAS + VALIDATOR_GAS * Math.max(0, genesis.validators.length - MIN_VALIDATORS)) / tasks) + TASK_GAS;

/** The flags with which an offer covers its gas. @param {number} cost `gas_cost` of /v1/info */
export const gasFlags = (cost) => (cost > DEAR_COST ? DEAR_GAS : 0);

/** The highest settlement cost of a task, in wei, which covers a batch that holds it alone. @param {GasTerms} trust @param {number} flags */
export const maxSettlementFee = (trust, flags = 0) => costWei(taskGas(1, trust) * (flags & DEAR_GAS ? 2 : 1), trust.gasPrice);

/** The least that a task must offer its servers, in wei: its settlement cost in a batch of 100. @param {GasTerms} trust */
export const minTaskPay = (trust) => costWei(taskGas(FULL_BATCH_TASKS, trust), trust.gasPrice);
