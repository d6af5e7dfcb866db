// Sizes, times and money as people write and read them.

import { refused } from "./errors.js";

export const PAGE_BYTES = 65_536; // of WebAssembly memory

/** Parse a number of bytes, or a size such as "1.5GB" or "512 MiB". @param {number | string} size @param {string} field */
export function parseBytes(size, field) {
  const match = /^(\d{1,15}(?:\.\d+)?) ?(?:([kmgt])(i?))?b?$/.exec(String(size).trim().toLowerCase());
  if (!match) throw refused(`'${size}' is not a size`, { field, fix: "write it as 1GB, 512MiB or a number of bytes" });
  const [, number, prefix, binary] = match;
  return Math.round(Number(number) * (binary ? 1024 : 1000) ** (prefix ? "kmgt".indexOf(prefix) + 1 : 0));
}

const threeDigits = (/** @type {number} */ number) => (number >= 100 ? Math.round(number) : Number(number.toPrecision(3))).toLocaleString("en-US");

/** Limits are mostly whole binary units, and are shown as such. @param {number} count */
export function formatBytes(count) {
  const binary = [3, 2].find((each) => count && !(count % 1024 ** each));
  if (binary) return `${formatCount(count / 1024 ** binary)} ${"  MG"[binary]}iB`;
  const power = [3, 2, 1].find((each) => count >= 1000 ** each);
  return power ? `${threeDigits(count / 1000 ** power)} ${" kMG"[power]}B` : `${count} bytes`;
}

/** Write `value` divided by 10 to the power of `places`, with as many decimals as it needs. @param {bigint} value @param {number} places */
export function formatDecimal(value, places) {
  const unit = 10n ** BigInt(places);
  const decimals = String(value % unit).padStart(places, "0").replace(/0+$/, "");
  return `${formatCount(value / unit)}${decimals ? `.${decimals}` : ""}`;
}

/** In the unit that keeps it short. It is rounded up to four digits, so a maximum stays one. @param {bigint} exact wei */
export function formatMoney(exact) {
  const step = 10n ** BigInt(Math.max(0, String(exact).length - 4));
  const wei = ((exact + step - 1n) / step) * step;
  return wei >= 10n ** 14n ? `${formatDecimal(wei, 18)} ether` : wei >= 10n ** 6n ? `${formatDecimal(wei, 9)} gwei` : `${formatCount(wei)} wei`;
}

/** @param {number} ms */
export function formatMs(ms) {
  if (ms >= 7_200_000) return `${threeDigits(ms / 3_600_000)} h`;
  if (ms >= 120_000) return `${threeDigits(ms / 60_000)} min`;
  return ms >= 1000 ? `${threeDigits(ms / 1000)} s` : `${Math.max(0, Math.round(ms))} ms`;
}

/** @param {number | bigint} count */
export const formatCount = (count) => count.toLocaleString("en-US");
