// Pictures in the kernels' raster format: width, height and channels (each u32, little endian), then one byte per
// sample, gray or RGB.
//
// This module does not decode image files. The page's canvas does that, or the caller supplies pixels.

import { base64, concat } from "../wire/bytes.js";
import { badEncoding, refused, tooLarge } from "../wire/errors.js";
import { callLimits, getManifest } from "./manifest.js";

/** @import { Octets } from "../wire/bytes.js" */
/** @import { Picture, Pixels } from "../types/index.d.ts" */

const HEADER_OCTETS = 12;
const MAX_TASK_SAMPLES = 16 * 1024 * 1024 - 1024; // a task's input of 16 MiB, less room for the arguments
const MAX_TILED_SAMPLES = 3 * 80_000_000; // of a whole picture, however many strips it takes: 80 megapixels of RGB
const MAX_STRIP_FUEL = 300_000_000; // per strip; the servers of the shipped scenarios can audit this much fuel in time

/** @param {unknown} value @returns {value is Pixels} */
export const arePixels = (value) => typeof value === "object" && value !== null && "width" in value && "height" in value && "data" in value;

/**
 * Convert pixels to a Picture. RGBA pixels are composited over white.
 * @param {Pixels} pixels
 * @returns {Picture}
 */
export function toPicture({ width, height, data }) {
  const pixelCount = width * height;
  const channels = data.length / pixelCount;
  if (![1, 3, 4].includes(channels)) {
    throw refused(`${data.length} bytes are not a picture of ${width} x ${height}`, { field: "FILE", fix: "give 1, 3 or 4 bytes a pixel" });
  }
  if (pixelCount * Math.min(channels, 3) > MAX_TILED_SAMPLES) {
    throw tooLarge(`the picture is ${width} x ${height}: ${pixelCount * Math.min(channels, 3)} samples; at most ${MAX_TILED_SAMPLES} fit`, {
      field: "FILE", fix: "scale it down first",
    });
  }
  if (channels !== 4) return { width, height, channels: channels === 1 ? 1 : 3, data: new Uint8Array(data) };
  const samples = new Uint8Array(3 * pixelCount);
  for (let from = 0, to = 0; to < samples.length; from += 4) {
    const alpha = data[from + 3];
    for (let channel = 0; channel < 3; channel += 1, to += 1) {
      samples[to] = alpha === 255 ? data[from + channel] : overWhite(data[from + channel], alpha);
    }
  }
  return { width, height, channels: 3, data: samples };
}

/**
 * Composite one sample over white. It rounds as Pillow does, so that every client sends identical bytes.
 * @param {number} value
 * @param {number} alpha
 */
function overWhite(value, alpha) {
  const sum = 128 * (value * alpha + 255 * (255 - alpha) + 128);
  return (((sum >> 8) + sum) >> 8) >> 7; // divides by 255, then by 128
}

/** Parse a raster, such as the output of an image kernel. @param {Octets} octets @returns {Picture} */
export function readRaster(octets) {
  if (octets.length < HEADER_OCTETS) throw badEncoding("the raster has no header");
  const view = new DataView(octets.buffer, octets.byteOffset);
  const [width, height, channels] = [view.getUint32(0, true), view.getUint32(4, true), view.getUint32(8, true)];
  if ((channels !== 1 && channels !== 3) || !width || !height || width * height * channels + HEADER_OCTETS !== octets.length) {
    throw badEncoding(`${octets.length} bytes are not a raster of ${width} x ${height} x ${channels}`);
  }
  return { width, height, channels, data: octets.subarray(HEADER_OCTETS) };
}

/** Encode a picture in the raster format. @param {Picture} picture */
export function writeRaster({ width, height, channels, data }) {
  // All supported JavaScript engines are little endian.
  return concat(new Uint8Array(Uint32Array.of(width, height, channels).buffer), data);
}

/** @param {Picture} picture @param {number} top @param {number} bottom @returns {Picture} */
const sliceRows = ({ width, channels, data }, top, bottom) => ({
  width, height: bottom - top, channels, data: data.subarray(top * width * channels, bottom * width * channels),
});

/**
 * The split of a picture into horizontal strips, or tiles, one task each. Each includes the neighbouring rows that the
 * kernel reads, so the merged result is byte-identical to the result of a single call.
 * @typedef {{width: number, height: number, halo: number, count: number}} Strips `halo` is the number of rows that the
 *   kernel reads above and below a row
 */

/**
 * Work out how many strips the picture needs to stay within the size and fuel limits of a task.
 * @param {string} kernel
 * @param {Picture} picture
 * @param {Record<string, bigint>} options
 * @param {number} [maxFuel] the fuel limit of one task
 * @returns {Strips}
 */
export function chooseStrips(kernel, { width, height, channels }, options, maxFuel = MAX_STRIP_FUEL) {
  const halo = Number(options.radius ?? 1n); // sobel has no radius, and reads one row
  if (!getManifest(kernel).splittable) return { width, height, halo, count: 1 };
  // Estimate the fuel per row from a short strip.
  const probeRows = Math.min(height, 2 * halo + 64);
  const values = { ...options, width: BigInt(width), height: BigInt(probeRows), channels: BigInt(channels) };
  const fuelPerRow = Math.ceil(callLimits(getManifest(kernel), values, probeRows * width * channels).fuelLimit / probeRows);
  const maxRows = Math.min(Math.floor(MAX_TASK_SAMPLES / (width * channels)), Math.floor(Math.min(maxFuel, MAX_STRIP_FUEL) / fuelPerRow));
  if (maxRows < height && maxRows <= 2 * halo) {
    throw tooLarge(`a row of ${width} pixels is too long for tiles`, { field: "FILE", fix: "scale it down first" });
  }
  return { width, height, halo, count: maxRows >= height ? 1 : Math.ceil(height / (maxRows - 2 * halo)) };
}

/**
 * Return the rows that a strip computes, [from, to), and the rows that it reads, [top, bottom).
 * @param {Strips} strips
 * @param {number} number
 */
function stripBounds({ height, halo, count }, number) {
  const [from, to] = [number, number + 1].map((cut) => Math.floor((height * cut) / count));
  return { from, to, top: Math.max(from - halo, 0), bottom: Math.min(to + halo, height) };
}

/** @param {Picture} picture @param {Strips} strips @param {number} number */
export function cutStrip(picture, strips, number) {
  const { top, bottom } = stripBounds(strips, number);
  return sliceRows(picture, top, bottom);
}

/**
 * Parse a strip's output. Return it with the range of its rows, [start, end), that belongs in the merged picture.
 * @param {Strips} strips
 * @param {number} number
 * @param {Octets} output
 */
function parseStrip(strips, number, output) {
  const part = readRaster(output);
  const { from, to, top, bottom } = stripBounds(strips, number);
  if (part.width !== strips.width || part.height !== bottom - top) {
    throw badEncoding(`tile ${number + 1} is ${part.width} x ${part.height}, not ${strips.width} x ${bottom - top}`);
  }
  return { part, start: from - top, end: to - top };
}

/**
 * Merge the outputs of the strips, given in order, into one raster.
 * @param {Strips} strips
 * @param {Octets[]} outputs
 */
export function mergeStrips(strips, outputs) {
  const parts = outputs.map((output, number) => {
    const { part, start, end } = parseStrip(strips, number, output);
    return sliceRows(part, start, end);
  });
  const { width, height } = strips;
  return writeRaster({ width, height, channels: parts[0].channels, data: concat(...parts.map(({ data }) => data)) });
}

/**
 * Return what ties a strip's certified output to the merged picture: its row count there, and its halo rows in base64.
 * @param {Strips} strips
 * @param {number} number
 * @param {Octets} output
 */
export function describeStrip(strips, number, output) {
  const { part, start, end } = parseStrip(strips, number, output);
  return { rows: end - start, above: base64(sliceRows(part, 0, start).data), below: base64(sliceRows(part, end, part.height).data) };
}
