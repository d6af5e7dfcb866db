// Exact comparisons of amounts in wei, and their conversion to Numbers for plots.

const WEI_PER_GWEI = 1_000_000_000;

// Convert wei to gwei as a Number, for plotting. The exact amount belongs in the plot's CSV.
export function weiToGwei(wei) {
  return wei === null || wei === undefined ? undefined : Number(BigInt(wei)) / WEI_PER_GWEI;
}

// Format part / whole as a percentage with two decimals, or return null if `whole` is 0. The value is truncated, not
// rounded, so that nearly all never shows as 100 %.
export function formatPercent(part, whole) {
  const base = BigInt(whole);
  if (base === 0n) return null;
  const hundredths = (BigInt(part) * 10_000n) / base;
  return `${hundredths / 100n}.${String(hundredths % 100n).padStart(2, "0")} %`;
}

// Format how far `value` is above `greedyValue`: "+2.50 %", "equal", "-0.10 %".
export function formatGainOverGreedy(value, greedyValue) {
  const [amount, base] = [BigInt(value), BigInt(greedyValue)];
  if (amount === base) return "equal";
  if (base === 0n) return "greedy: nothing";
  const difference = amount - base;
  return `${difference < 0n ? "-" : "+"}${formatPercent(difference < 0n ? -difference : difference, base)}`;
}
