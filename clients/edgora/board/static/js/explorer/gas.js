// What an Ethereum transaction's gas has cost, or would cost where it is free.

import { formatInteger, money } from "../dom.js";

// `payer` ends the sentence for a fee that was paid.
export function gasFee({ gas_used, gas_fee }, payer) {
  if (!gas_fee) return null;
  if (BigInt(gas_fee)) return [money(gas_fee), `, paid by ${payer}`];
  return `none, because gas is free on this chain. At 1 gwei for a unit of gas, it would be ${formatInteger(gas_used)} gwei.`;
}
