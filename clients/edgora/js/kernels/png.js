// Encodes a picture as PNG (ISO/IEC 15948), using the JavaScript engine's built-in deflate.

import { bigEndian, concat, utf8 } from "../wire/bytes.js";

const CRC_TABLE = Uint32Array.from({ length: 256 }, (_, octet) => {
  let value = octet;
  for (let bit = 0; bit < 8; bit += 1) value = value & 1 ? 0xedb88320 ^ (value >>> 1) : value >>> 1;
  return value;
});

/** @param {string} type @param {Uint8Array} content */
function chunk(type, content) {
  const body = concat(utf8(type), content);
  let crc = 0xffffffff;
  for (const octet of body) crc = CRC_TABLE[(crc ^ octet) & 0xff] ^ (crc >>> 8);
  return concat(bigEndian(content.length, 4), body, bigEndian((crc ^ 0xffffffff) >>> 0, 4));
}

/** @type {typeof import("../types/index.d.ts").toPng} */
export async function toPng({ width, height, channels, data }) {
  const stride = width * channels;
  const lines = new Uint8Array(height * (stride + 1)); // each line begins with its filter: none
  for (let y = 0; y < height; y += 1) lines.set(data.subarray(y * stride, (y + 1) * stride), y * (stride + 1) + 1);
  const compressed = await new Response(new Blob([lines]).stream().pipeThrough(new CompressionStream("deflate"))).arrayBuffer();
  // 8 bits per sample; colour type gray (0) or RGB (2); the standard compression and filters; no interlacing.
  const header = concat(bigEndian(width, 4), bigEndian(height, 4), Uint8Array.of(8, channels === 1 ? 0 : 2, 0, 0, 0));
  const signature = Uint8Array.of(0x89, 0x50, 0x4e, 0x47, 0x0d, 0x0a, 0x1a, 0x0a);
  return concat(signature, chunk("IHDR", header), chunk("IDAT", new Uint8Array(compressed)), chunk("IEND", new Uint8Array()));
}
