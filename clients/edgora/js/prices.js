// The cost of a task: fuel, plus gas where gas is not free. Mirrors edgora.wire.units and edgora.wire.gas.

/**
 * @typedef {{gasPrice: number, genesis: {validators: unknown[]}}} Priced a consortium's gas price for users, and its
 *   genesis validators
 */

/** The cost of `units` of fuel or gas, in wei. @param {number} units @param {number} price gwei per million units */
export const amount = (units, price) => 1000n * BigInt(units) * BigInt(price);

/** One task's share of the gas that settles a batch of `tasks` tasks. @param {number} tasks @param {Priced} trust */
const taskGas = (tasks, { genesis }) => Math.ceil((91_500 + 3_100 * Math.max(0, genesis.validators.length - 4)) / tasks) + 12_424;

/** The highest settlement cost of a task, in wei: the cost when it is alone in its batch. @param {Priced} trust */
export const maxSettlementFee = (trust) => amount(taskGas(1, trust), trust.gasPrice);

/** The least that a task must offer its servers, in wei: its settlement cost in a full batch. @param {Priced} trust */
export const minPayment = (trust) => amount(taskGas(100, trust), trust.gasPrice);
