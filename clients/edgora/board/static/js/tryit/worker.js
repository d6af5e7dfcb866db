// The Edgora client for this page's key. It runs in a Web Worker, so that sealing a large photo never blocks the page.
//
// A slip is the page's record of one submission: its file, its progress and its result. Slips are stored with their
// pictures, because the client discards a result once it is paid for. Essential state is in the client's own journal.

import { CHECKS, connect, pageStorage, readPicture, toPng } from "../../edgora/page.js";
import { connectRpc } from "./rpc.js";
import { advise } from "./privacy.js";

const MAX_STORED_SLIPS = 20; // number of recent slips that stay stored with their pictures
const RETRY_MS = 1_000;
// The number of completed steps (STEPS in slip.js) for each stage of a task.
const STEPS_DONE = { stored: 1, ordered: 2, open: 2, assigned: 2, done: 3, verified: 4 };

const slipStore = pageStorage("edgora-album");
const slips = new Map();
let ue = null;
let connectWith = null; // connects to the page's nodes
let prepared = null; // the last quoted job, which `send` submits
let quoteCount = 0;

const callPage = connectRpc(self, {
  // Connect with the browser's stored key, or with a new key. `nodes` comes from /board.json.
  async start(nodes) {
    const urls = Object.fromEntries(nodes.map(({ index, url }) => [index, url]));
    connectWith = (settings) => connect(Object.values(urls), { urls, ...settings });
    while (!ue) {
      try {
        ue = await connectWith();
      } catch (error) {
        if (!error.passing) throw error;
        await new Promise((resolve) => { setTimeout(resolve, RETRY_MS); }); // meanwhile the banner reports the outage
      }
    }
    return { address: ue.address, development: ue.development, checks: CHECKS };
  },
  key: () => ue.key,
  // Switch to a saved key, starting with the next page load. The current key stays stored too.
  async restore(key) {
    await connectWith({ key });
  },
  balance: () => ue.balance(),
  deposit: (wei) => ue.deposit(wei, { request: (call) => callPage("wallet", call) }),
  standing: () => ue.standing(),
  leave: () => ue.leave(),
  withdraw: () => ue.withdraw(),
  // Read the file and return a price quote. `send` submits the job that was quoted last.
  async quote(job) {
    quoteCount += 1;
    const quoteNumber = quoteCount;
    const source = await readInput(job);
    const options = { args: job.args, fuelLimit: job.fuelLimit };
    const advice = job.place === "advised" ? advise(source?.data?.length ?? source?.size ?? 0, navigator.connection?.downlink) : { send: job.place !== "here", why: "" };
    if (!advice.send) {
      if (quoteNumber === quoteCount) prepared = { job, source, options, here: true };
      return { here: true, why: advice.why };
    }
    const kernel = job.module ? new Uint8Array(await job.module.arrayBuffer()) : job.kernel;
    const agreed = await ue.quote(kernel, source, options);
    const { free } = await ue.balance();
    if (quoteNumber === quoteCount) prepared = { job, kernel, source, options: { ...options, agreed } };
    return { ...agreed, why: advice.why, missing: ue.development || free >= agreed.maximum ? 0n : agreed.maximum - free };
  },
  async send() {
    const { job, kernel, source, options, here } = prepared;
    const slip = { kernel: job.kernel, name: job.name, beganMs: Date.now(), before: job.picture ? job.file : null };
    if (here) {
      computeLocally(Object.assign(slip, { id: crypto.randomUUID(), local: true }), source, options);
    } else {
      const ticket = ue.submit(kernel, source, { ...options, remark: job.name });
      follow(ticket, Object.assign(slip, { id: ticket.id, parts: options.agreed.tasks }));
    }
    return slip.id;
  },
  // Send the page a slip for each of this key's submissions, and resume the unfinished ones.
  async loadSlips() {
    const openTickets = new Map((await ue.resume()).map((ticket) => [ticket.id, ticket]));
    const submissions = await ue.tasks();
    for (const { id, kernel, remark: name, beganMs, why, stage, tasks } of submissions) {
      const slip = { id, kernel, name, beganMs, tasks, ...await slipStore.get(id) };
      if (slips.has(id)) continue;
      if (openTickets.has(id)) follow(openTickets.get(id), slip);
      else publish({ ...slip, ended: stage, error: why ? { detail: why } : slip.error });
    }
    for (const { id } of submissions.slice(MAX_STORED_SLIPS)) await slipStore.delete(id);
  },
});

// Return a job's input: a picture as pixels, with its longer side scaled to `side` if set, or any other file unchanged.
async function readInput({ file, picture, side }) {
  if (!picture) return file ?? undefined;
  if (!side) return readPicture(file);
  const image = await createImageBitmap(file, { imageOrientation: "from-image" });
  const scale = side / Math.max(image.width, image.height);
  const canvas = new OffscreenCanvas(Math.round(image.width * scale), Math.round(image.height * scale));
  const context = canvas.getContext("2d");
  context.imageSmoothingQuality = "high";
  context.drawImage(image, 0, 0, canvas.width, canvas.height);
  image.close();
  return context.getImageData(0, 0, canvas.width, canvas.height);
}

function publish(slip) {
  slips.set(slip.id, slip);
  callPage("slip", slip);
}

async function publishAndStore(slip) {
  publish(slip);
  await slipStore.set(slip.id, slip).catch(() => {}); // if storage is full, the slip lasts until the page closes
}

// Run the kernel on this device. The same WASM module gives the same bytes as on a server, and nothing is sent.
async function computeLocally(slip, source, options) {
  publish(slip);
  const beganMs = performance.now();
  try {
    slip.result = { ...await outputFile(await ue.computeHere(slip.kernel, source, options), slip), tookMs: performance.now() - beganMs };
    slip.ended = "here";
  } catch (error) {
    markFailed(slip, error);
  }
  publish(slip);
}

const markFailed = (slip, error) =>
  Object.assign(slip, { ended: "refused", error: { detail: error.detail ?? error.message, fix: error.passing ? "Load this page again to go on." : error.fix } });

async function follow(ticket, slip) {
  Object.assign(slip, { done: slip.done ?? 0, story: slip.story ?? [], ended: null, error: null });
  const recording = recordEvents(ticket, slip);
  try {
    await publishAndStore(slip);
    slip.result = await slipResult(await ticket.result(), slip);
    slip.done = 4;
    await publishAndStore(slip);
    const { state } = await ticket.settled();
    await recording;
    Object.assign(slip, { done: 5, ended: state.toLowerCase() });
  } catch (error) {
    if (!slip.result) markFailed(slip, error); // with a result, only the state of the payment is unknown
  }
  await publishAndStore(slip);
}

// Record the events of a ticket's tasks in its slip, and send each update to the page.
async function recordEvents(ticket, slip) {
  const stepsByTask = new Map();
  for await (const { stage, sentence, task } of ticket.events) {
    if (!sentence) continue;
    const last = slip.story.at(-1);
    if (last?.stage === stage && last.task === task) last.sentence = sentence;
    else slip.story.push({ atMs: Date.now(), stage, task, sentence });
    if (task && STEPS_DONE[stage]) stepsByTask.set(task, Math.max(STEPS_DONE[stage], stepsByTask.get(task) ?? 0));
    const steps = [...stepsByTask.values()];
    slip.back = steps.filter((step) => step === STEPS_DONE.verified).length;
    let stepsDone = STEPS_DONE[stage] ?? 0;
    if (steps.length === slip.parts) stepsDone = Math.min(...steps); // the slowest part counts
    else if (steps.length) stepsDone = STEPS_DONE.ordered;
    slip.done = Math.max(slip.done, stepsDone);
    slip.tasks = [...ticket.tasks];
    publish(slip);
  }
}

// Convert a client result to the form in which a slip holds it.
const slipResult = async (result, slip) => {
  const { log, code, cost, executors, tasks, checks, proof } = result;
  return { ...await outputFile(result, slip), code, log, cost, executors, tasks, proof, checks: Object.keys(checks) };
};

// Wrap an output as a file to save, with a text preview if the output is JSON or text.
async function outputFile({ output, picture, value }, { name, kernel }) {
  const makeFile = (content, type, suffix) => ({
    file: new Blob([content], { type }), fileName: `${name.replace(/\.[^.]*$/, "") || "result"}-${kernel || "own"}${suffix}`,
  });
  if (picture) return { ...makeFile(await toPng(picture), "image/png", ".png"), picture: true };
  if (!value) return { ...makeFile(output, "application/octet-stream", ".bin"), text: textPreview(output) };
  const text = JSON.stringify(value, (_, item) => (typeof item === "bigint" ? String(item) : item), 2);
  return { ...makeFile(text, "application/json", ".json"), text };
}

// Decode the first 4,000 bytes as text. Return null if they are not UTF-8 or contain control characters.
function textPreview(octets) {
  try {
    const text = new TextDecoder("utf-8", { fatal: true }).decode(octets.subarray(0, 4_000), { stream: octets.length > 4_000 });
    return /[\0-\x08\x0e-\x1f]/.test(text) ? null : text;
  } catch {
    return null;
  }
}
