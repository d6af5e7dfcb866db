// Lossless JSON parsing. Integers too large for a Number, such as an offer's 64-bit nonce, become decimal strings.

// Strings and numbers are matched whole, so a run of digits inside either one is left unchanged.
const TOKEN = /"(?:[^"\\]|\\.)*"|-?\d+(?:\.\d+)?(?:[eE][-+]?\d+)?/g;
const LONG_INTEGER = /^-?\d{16,}$/;

export function parseLosslessJson(text) {
  return JSON.parse(text.replace(TOKEN, (token) => (LONG_INTEGER.test(token) && !Number.isSafeInteger(Number(token)) ? `"${token}"` : token)));
}
