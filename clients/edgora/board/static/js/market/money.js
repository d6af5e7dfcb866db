// Exact comparisons of amounts in wei, and their conversion to Numbers for plots.

const GWEI = 1_000_000_000;

// Convert wei to gwei as a Number, for plotting. The exact amount belongs in the plot's CSV.
export function asGwei(dec) {
  return dec === null || dec === undefined ? undefined : Number(BigInt(dec)) / GWEI;
}

// Format part / whole as a percentage with two decimals, or return null if `whole` is 0. The value is truncated, not
// rounded, so that nearly all never shows as 100 %.
export function percent(part, whole) {
  const base = BigInt(whole);
  if (base === 0n) return null;
  const hundredths = (BigInt(part) * 10_000n) / base;
  return `${hundredths / 100n}.${String(hundredths % 100n).padStart(2, "0")} %`;
}

// Format how far `value` is above `other`, which is greedy's value: "+2.50 %", "equal", "-0.10 %".
export function above(value, other) {
  const [mine, base] = [BigInt(value), BigInt(other)];
  if (mine === base) return "equal";
  if (base === 0n) return "greedy: nothing";
  const difference = mine - base;
  return `${difference < 0n ? "-" : "+"}${percent(difference < 0n ? -difference : difference, base)}`;
}
