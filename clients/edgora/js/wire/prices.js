// The cost of a task: fuel, plus gas where gas is not free. Mirrors edgora.wire.units and edgora.wire.market.gas.

/**
 * @typedef {{gasPrice: number, genesis: {validators: unknown[]}}} GasTerms a consortium's gas price for users, and its
 *   genesis validators
 */

const BATCH_GAS = 91_500; // the fixed gas of a settlement, shared by its tasks
const VALIDATOR_GAS = 3_100; // added for each validator beyond MIN_VALIDATORS
const MIN_VALIDATORS = 4;
const TASK_GAS = 12_424; // what each task adds
const FULL_BATCH_TASKS = 100;

/** The cost of `units` of fuel or gas, in wei. @param {number} units @param {number} price gwei per million units */
export const costWei = (units, price) => 1000n * BigInt(units) * BigInt(price);

/** One task's share of the gas that settles a batch of `tasks` tasks. @param {number} tasks @param {GasTerms} trust */
const taskGas = (tasks, { genesis }) =>
  Math.ceil((BATCH_GAS + VALIDATOR_GAS * Math.max(0, genesis.validators.length - MIN_VALIDATORS)) / tasks) + TASK_GAS;

/** The highest settlement cost of a task, in wei: the cost when it is alone in its batch. @param {GasTerms} trust */
export const maxSettlementFee = (trust) => costWei(taskGas(1, trust), trust.gasPrice);

/** The least that a task must offer its servers, in wei: its settlement cost in a full batch. @param {GasTerms} trust */
export const minTaskPay = (trust) => costWei(taskGas(FULL_BATCH_TASKS, trust), trust.gasPrice);
