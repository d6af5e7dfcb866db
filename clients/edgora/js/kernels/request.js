// Turns a user's request into orders, each of which becomes a task: a single order, or one per strip of a large picture.

import { concat, utf8 } from "../wire/bytes.js";
import { refused } from "../wire/errors.js";
import { buildCall, toBigInts, decodeValue } from "./calls.js";
import { kernelWasm, callLimits, packArguments, getManifest, takesPicture } from "./manifest.js";
import { prepareModule } from "./modules.js";
import { arePixels, toPicture, readRaster, cutStrip, chooseStrips, writeRaster } from "./images.js";
import { encode } from "../wire/shapes.js";
import { TaskInput } from "../wire/structures.js";

/** @import { Octets } from "../wire/bytes.js" */
/** @import { Values } from "./manifest.js" */
/** @import { Order } from "../account/orders.js" */
/** @import { Strips } from "./images.js" */
/** @import { Options, Picture, Settings, InputFile } from "../types/index.d.ts" */

/**
 * @typedef {object} Request what the user submitted; the client's journal stores it until there is a result
 * @property {string} kernel "" for the user's own module
 * @property {Octets | null} module
 * @property {Octets} input the raw pixels (a raster, see images.js) for an image kernel; otherwise the file's bytes
 * @property {Record<string, string | number | bigint> | string | (string | number)[]} args by name for a kernel; a text or a list for the user's own module
 * @property {number} [fuelLimit]
 * @property {number} [outputOctets]
 * @property {number} [memoryPages]
 */

/**
 * @typedef {{count: number, build: (number: number) => Order, strips: Strips | null}} OrderList the orders of one request,
 *   numbered from 0 and built on demand; `strips` is null unless a picture takes several tasks
 */

const PROGRAM_OPTIONS = /** @type {const} */ (["files", "publicFiles", "env", "seed", "seconds", "memory"]);
const DEFAULT_OUTPUT_OCTETS = 1_048_576; // for the user's own module

/** @param {InputFile} file @returns {Promise<Octets>} */
async function readOctets(file) {
  if (typeof file === "string") return utf8(file);
  if (file instanceof Blob) return new Uint8Array(await file.arrayBuffer());
  if (file instanceof ArrayBuffer) return new Uint8Array(file);
  if (file instanceof Uint8Array) return concat(file);
  throw refused(`this kernel takes a file, not ${Array.isArray(file) ? "a list" : "a picture"}`, { field: "FILE" });
}

/**
 * Read the user's file into a request that the journal can store.
 * @param {string | Octets} kernel a bundled kernel's name, or the user's own WASM module
 * @param {InputFile | undefined} file
 * @param {Options} options
 * @param {Settings["readPicture"]} readPicture
 * @returns {Promise<Request>}
 */
export async function readRequest(kernel, file, { args = {}, fuelLimit, outputOctets, memoryPages }, readPicture) {
  const callOptions = { args, fuelLimit, outputOctets, memoryPages };
  if (typeof kernel !== "string") return { kernel: "", module: kernel, input: await readOctets(file ?? ""), ...callOptions };
  if (!takesPicture(kernel)) return { kernel, module: null, input: await readOctets(file ?? ""), ...callOptions };
  if (!arePixels(file)) {
    if (!file) throw refused(`${kernel} needs a picture`, { field: "FILE" });
    if (!readPicture) {
      throw refused("pictures are not decoded here", {
        field: "FILE", fix: "give pixels: {width, height, data}, with 1, 3 or 4 bytes each",
      });
    }
    file = await readPicture(file instanceof Blob ? file : new Blob([await readOctets(file)]));
  }
  return { kernel, module: null, input: writeRaster(toPicture(file)), ...callOptions };
}

/**
 * Whether a module runs as a program. With a fuel limit and none of a program's options, it is one task on the classic
 * runtime, which consortia of every version take.
 * @param {string | Octets} kernel @param {Options} options
 */
export function isProgram(kernel, options) {
  const option = PROGRAM_OPTIONS.find((name) => options[name] !== undefined);
  if (typeof kernel !== "string") return option !== undefined || options.fuelLimit === undefined;
  if (option) throw refused(`${option} is for a module of your own, not for the kernel ${kernel}`, { field: option, fix: "leave it out" });
  return false;
}

/** Whether the request is for an image kernel, and so can be split into several tasks. @param {Request} request */
export const isImageRequest = ({ kernel }) => takesPicture(kernel);

/** @param {string} kernel @param {Values} values @param {Octets} data @returns {Order} */
function kernelOrder(kernel, values, data) {
  const manifest = getManifest(kernel);
  const plaintext = encode(TaskInput, { args: packArguments(manifest, values), data });
  return { label: kernel, module: kernelWasm(kernel), plaintext, ...callLimits(manifest, values, data.length) };
}

/**
 * Return the orders for a request. Throws if the file or the options do not suit the kernel.
 * @param {Request} request
 * @param {number} [maxFuel] the fuel limit of one task; a picture is split to fit it
 * @returns {OrderList}
 */
export function prepareOrders(request, maxFuel) {
  const { kernel, module, input, args, fuelLimit } = request;
  if (module) return { count: 1, build: () => ownModuleOrder(request, module), strips: null };
  getManifest(kernel); // throws if the kernel is unknown
  if (typeof args === "string" || Array.isArray(args)) {
    throw refused(`${kernel} takes its arguments by name`, { field: "args", fix: "give them as {name: value}" });
  }
  const options = toBigInts(args);
  const withFuelLimit = (/** @type {Order} */ order) => ({ ...order, fuelLimit: fuelLimit ?? order.fuelLimit });
  if (!takesPicture(kernel)) {
    const { values, data } = buildCall(kernel, input, options);
    const order = withFuelLimit(kernelOrder(kernel, values, data));
    return { count: 1, build: () => order, strips: null };
  }
  const picture = readRaster(input);
  const reservedName = ["channels", "height", "width"].find((name) => name in options);
  if (reservedName) throw refused(`${reservedName} follows from the picture`, { field: reservedName });
  const shorterSide = Math.min(picture.width, picture.height);
  const radius = getManifest(kernel).arguments.find(({ name }) => name === "radius");
  if (radius) {
    if (radius.default !== undefined) options.radius ??= BigInt(Math.min(radius.default, shorterSide - 1));
    if (options.radius >= shorterSide) {
      throw refused(`radius ${options.radius} needs a picture larger than that on both sides`, { field: "radius" });
    }
  }
  /** @param {Picture} part */
  const pictureOrder = ({ width, height, channels, data }) =>
    kernelOrder(kernel, { width: BigInt(width), height: BigInt(height), channels: BigInt(channels), ...options }, data);
  const strips = chooseStrips(kernel, picture, options, maxFuel);
  const build = (/** @type {number} */ number) => withFuelLimit(pictureOrder(cutStrip(picture, strips, number)));
  return { count: strips.count, build, strips: strips.count > 1 ? strips : null };
}

/** The arguments of the user's own module. @param {Request["args"]} args a list, or a text of words */
export function argumentList(args) {
  if (typeof args === "string") return args.split(/\s+/).filter(Boolean);
  if (Array.isArray(args)) return args.map(String);
  if (Object.keys(args).length) throw refused("a module of one's own takes its arguments as a list or as one text", { field: "args" });
  return [];
}

/** A single run on the classic runtime, for a module with a given fuel limit. @param {Request} request @param {Octets} wasm @returns {Order} */
function ownModuleOrder({ args, input, fuelLimit = 0, outputOctets = DEFAULT_OUTPUT_OCTETS, memoryPages }, wasm) {
  const packedArgs = argumentList(args).join("\0");
  const plaintext = encode(TaskInput, { args: utf8(packedArgs), data: input });
  return { label: "", plaintext, fuelLimit, outputOctets, ...prepareModule(wasm, memoryPages) };
}

/**
 * Decode an output: {picture} for an image kernel, {value} for other kernels, {} for the user's own module.
 * @param {string} kernel
 * @param {Octets} output
 */
export const decodeOutput = (kernel, output) =>
  kernel === "" ? {} : takesPicture(kernel) && !getManifest(kernel).fields?.length ? { picture: readRaster(output) } : { value: decodeValue(kernel, output) };
