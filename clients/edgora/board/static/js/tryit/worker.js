// The Edgora client for this page's key. It runs in a Web Worker, so that sealing a large photo never blocks the page.
//
// A slip is the page's record of one submission: its file, its progress and its result. Slips are stored with their
// pictures, because the client discards a result once it is paid for. Essential state is in the client's own journal.

import { CHECKS, connect, pageStorage, readPicture, toPng } from "../../edgora/page.js";
import { line } from "./line.js";
import { advise } from "./privacy.js";

const KEPT = 20; // number of recent slips that stay stored with their pictures
const RETRY_MS = 1_000;
// The number of completed steps (STEPS in slip.js) for each stage of a task.
const DONE = { stored: 1, ordered: 2, open: 2, assigned: 2, done: 3, verified: 4 };

const album = pageStorage("edgora-album");
const slips = new Map();
let ue = null;
let reach = null; // connects to the page's nodes
let prepared = null; // the last quoted job, which `send` submits
let asked = 0;

const page = line(self, {
  // Connect with the browser's stored key, or with a new key. `nodes` comes from /board.json.
  async start(nodes) {
    const urls = Object.fromEntries(nodes.map(({ index, url }) => [index, url]));
    reach = (settings) => connect(Object.values(urls), { urls, ...settings });
    while (!ue) {
      try {
        ue = await reach();
      } catch (error) {
        if (!error.passing) throw error;
        await new Promise((done) => { setTimeout(done, RETRY_MS); }); // meanwhile the banner reports the outage
      }
    }
    return { address: ue.address, development: ue.development, checks: CHECKS };
  },
  key: () => ue.key,
  // Switch to a saved key, starting with the next page load. The current key stays stored too.
  async restore(key) {
    await reach({ key });
  },
  balance: () => ue.balance(),
  deposit: (wei) => ue.deposit(wei, { request: (call) => page("wallet", call) }),
  standing: () => ue.standing(),
  leave: () => ue.leave(),
  withdraw: () => ue.withdraw(),
  // Read the file and return a price quote. `send` submits the job that was quoted last.
  async quote(job) {
    const turn = (asked += 1);
    const source = await sourceOf(job);
    const options = { args: job.args, fuelLimit: job.fuelLimit };
    const advice = job.place === "advised" ? advise(source?.data?.length ?? source?.size ?? 0, navigator.connection?.downlink) : { send: job.place !== "here", why: "" };
    if (!advice.send) {
      if (turn === asked) prepared = { job, source, options, here: true };
      return { here: true, why: advice.why };
    }
    const kernel = job.module ? new Uint8Array(await job.module.arrayBuffer()) : job.kernel;
    const agreed = await ue.quote(kernel, source, options);
    const { free } = await ue.balance();
    if (turn === asked) prepared = { job, kernel, source, options: { ...options, agreed } };
    return { ...agreed, why: advice.why, missing: ue.development || free >= agreed.maximum ? 0n : agreed.maximum - free };
  },
  async send() {
    const { job, kernel, source, options, here } = prepared;
    const slip = { kernel: job.kernel, name: job.name, beganMs: Date.now(), before: job.picture ? job.file : null };
    if (here) {
      compute(Object.assign(slip, { id: crypto.randomUUID(), local: true }), source, options);
    } else {
      const ticket = ue.submit(kernel, source, { ...options, remark: job.name });
      follow(ticket, Object.assign(slip, { id: ticket.id, parts: options.agreed.tasks }));
    }
    return slip.id;
  },
  // Send the page a slip for each of this key's submissions, and resume the unfinished ones.
  async recall() {
    const open = new Map((await ue.resume()).map((ticket) => [ticket.id, ticket]));
    const past = await ue.tasks();
    for (const { id, kernel, remark: name, beganMs, why, stage, tasks } of past) {
      const slip = { id, kernel, name, beganMs, tasks, ...await album.get(id) };
      if (slips.has(id)) continue;
      if (open.has(id)) follow(open.get(id), slip);
      else tell({ ...slip, ended: stage, error: why ? { detail: why } : slip.error });
    }
    for (const { id } of past.slice(KEPT)) await album.delete(id);
  },
});

// Return a job's input: a picture as pixels, with its longer side scaled to `side` if set, or any other file unchanged.
async function sourceOf({ file, picture, side }) {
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

function tell(slip) {
  slips.set(slip.id, slip);
  page("slip", slip);
}

async function keep(slip) {
  tell(slip);
  await album.set(slip.id, slip).catch(() => {}); // if storage is full, the slip lasts until the page closes
}

// Run the kernel on this device. The same WASM module gives the same bytes as on a server, and nothing is sent.
async function compute(slip, source, options) {
  tell(slip);
  const beganMs = performance.now();
  try {
    slip.result = { ...await fileOf(await ue.computeHere(slip.kernel, source, options), slip), tookMs: performance.now() - beganMs };
    slip.ended = "here";
  } catch (error) {
    fail(slip, error);
  }
  tell(slip);
}

const fail = (slip, error) =>
  Object.assign(slip, { ended: "refused", error: { detail: error.detail ?? error.message, fix: error.passing ? "Load this page again to go on." : error.fix } });

async function follow(ticket, slip) {
  Object.assign(slip, { done: slip.done ?? 0, story: slip.story ?? [], ended: null, error: null });
  const heard = listen(ticket, slip);
  try {
    await keep(slip);
    slip.result = await resultOf(await ticket.result(), slip);
    slip.done = 4;
    await keep(slip);
    const { state } = await ticket.settled();
    await heard;
    Object.assign(slip, { done: 5, ended: state.toLowerCase() });
  } catch (error) {
    if (!slip.result) fail(slip, error); // with a result, only the state of the payment is unknown
  }
  await keep(slip);
}

// Record the events of a ticket's tasks in its slip, and send each update to the page.
async function listen(ticket, slip) {
  const done = new Map();
  for await (const { stage, sentence, task } of ticket.events) {
    if (!sentence) continue;
    const last = slip.story.at(-1);
    if (last?.stage === stage && last.task === task) last.sentence = sentence;
    else slip.story.push({ atMs: Date.now(), stage, task, sentence });
    if (task && DONE[stage]) done.set(task, Math.max(DONE[stage], done.get(task) ?? 0));
    const steps = [...done.values()];
    slip.back = steps.filter((step) => step === DONE.verified).length;
    slip.done = Math.max(slip.done, steps.length === slip.parts ? Math.min(...steps) : steps.length ? 2 : DONE[stage] ?? 0);
    slip.tasks = [...ticket.tasks];
    tell(slip);
  }
}

// Convert a client result to the form in which a slip holds it.
const resultOf = async (result, slip) => {
  const { log, code, cost, executors, tasks, checks, proof } = result;
  return { ...await fileOf(result, slip), code, log, cost, executors, tasks, proof, checks: Object.keys(checks) };
};

// Wrap an output as a file to save, with a text preview if the output is JSON or text.
async function fileOf({ output, picture, value }, { name, kernel }) {
  const named = (content, type, suffix) => ({
    file: new Blob([content], { type }), fileName: `${name.replace(/\.[^.]*$/, "") || "result"}-${kernel || "own"}${suffix}`,
  });
  if (picture) return { ...named(await toPng(picture), "image/png", ".png"), picture: true };
  if (!value) return { ...named(output, "application/octet-stream", ".bin"), text: readable(output) };
  const text = JSON.stringify(value, (_, each) => (typeof each === "bigint" ? String(each) : each), 2);
  return { ...named(text, "application/json", ".json"), text };
}

// Decode the first 4,000 bytes as text. Return null if they are not UTF-8 or contain control characters.
function readable(octets) {
  try {
    const text = new TextDecoder("utf-8", { fatal: true }).decode(octets.subarray(0, 4_000), { stream: octets.length > 4_000 });
    return /[\0-\x08\x0e-\x1f]/.test(text) ? null : text;
  } catch {
    return null;
  }
}
