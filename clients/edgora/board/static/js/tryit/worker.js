// The Edgora client for this page's key. It runs in a Web Worker, so that sealing a large photo never blocks the page.
//
// The page keeps a record of each submission: its file, its progress and its result. Records are stored with their
// pictures, because the client discards a result once it is paid for. Essential state is in the client's own journal.
// The fields of a record are described in submission-card.js.

import { CHECKS, connect, pageStorage, readPicture, toPng } from "../../edgora/page.js";
import { connectRpc, serializeError } from "./rpc.js";

const MAX_STORED_SUBMISSIONS = 20; // number of recent submissions that stay stored with their pictures
const RETRY_MS = 1_000;
// The number of completed steps (STEPS in submission-card.js) for each stage of a task.
const STEPS_DONE = { stored: 1, ordered: 2, open: 2, assigned: 2, running: 2, done: 3, verified: 4 };
const ALL_STEPS = 5;
const FRAME_LABELS = 3;
const PREVIEW_OCTETS = 4_000;

const submissionStore = pageStorage("edgora-album");
const submissions = new Map();
const turns = new Map(); // for each turn of a conversation, the closes of its channels
let ue = null; // the connected client
let connectWith = null; // connects to the page's nodes
let lastQuoted = null; // the last quoted job, which `send` submits
let quoteCount = 0;
let cameraChannel = null;
let frameTerms = null; // the model and the quote that the camera's frames keep to

const modelOf = (task) => ue.model(new URL(`../../../models/${task}`, import.meta.url));

const callPage = connectRpc(self, {
  // Connect with the browser's stored key, or with a new key. `nodes` comes from /board.json.
  async start(nodes) {
    const urls = Object.fromEntries(nodes.map(({ index, url }) => [index, url]));
    connectWith = (settings) => connect(Object.values(urls), { urls, ...settings });
    while (!ue) {
      try {
        ue = await connectWith();
      } catch (error) {
        if (!error.passing) throw error; // `passing` marks a transient failure
        await new Promise((resolve) => { setTimeout(resolve, RETRY_MS); }); // meanwhile the banner reports the outage
      }
    }
    return { address: ue.address, development: ue.development, checks: CHECKS, paysGas: ue.session.trust.gasPrice > 0 };
  },
  key: () => ue.key,
  // Switch to a saved key, starting with the next page load. The current key stays stored too.
  async restore(key) {
    await connectWith({ key });
  },
  balance: () => ue.balance(),
  chainId: () => `0x${ue.session.trust.genesis.chainId.toString(16)}`,
  deposit: (wei) => ue.deposit(wei, { request: (call) => callPage("wallet", call) }),
  exitStatus: () => ue.standing(),
  requestExit: () => ue.leave(),
  withdraw: () => ue.withdraw(),
  card: async (task) => (await modelOf(task)).card,
  // Read the file and return a price quote. `job.place` says who computes: "server", "here", or "advised" for whichever is
  // quicker. A job with `pixels` stands for all frames of the camera.
  async quote(job) {
    quoteCount += 1;
    const quoteNumber = quoteCount; // quotes may overlap, and only the newest may set `lastQuoted`
    // A picked file only names a place on the disk. Its card must still show it after it was moved or edited.
    if (job.picture && job.file) job.file = await copyOf(job.file);
    const input = job.pixels ?? job.texts ?? await readInput(job);
    const options = { args: job.args, fuelLimit: job.fuelLimit };
    const inputBytes = input?.data?.length ?? input?.size ?? 0;
    const mbits = navigator.connection?.downlink;
    const stayHere = (why) => {
      if (quoteNumber === quoteCount) lastQuoted = { job, input, options, here: true };
      return { here: true, why };
    };
    let advice = { send: job.place !== "here", why: "" };
    if (!advice.send) return stayHere(advice.why);
    const kernel = job.model ? await modelOf(job.model) : job.module ? new Uint8Array(await job.module.arrayBuffer()) : job.kernel;
    const agreed = await ue.quote(kernel, input, options);
    if (job.place === "advised") {
      const { adviseByTime, measureSlowness } = await import("./advice.js");
      advice = adviseByTime({ inputBytes, ...agreed }, await measureSlowness(ue), mbits);
      if (!advice.send) return stayHere(advice.why);
    }
    const { free } = await ue.balance();
    if (job.pixels) frameTerms = { kernel, agreed };
    else if (quoteNumber === quoteCount) lastQuoted = { job, kernel, input, options: { ...options, agreed } };
    // `missing` is the wei that the deposit lacks. In development, a faucet supplies it.
    return { ...agreed, why: advice.why, missing: ue.development || free >= agreed.maximum ? 0n : agreed.maximum - free };
  },
  // A frame is checked like any task, but leaves no submission.
  async sendFrame(pixels) {
    const { kernel, agreed } = frameTerms;
    cameraChannel ??= ue.channel(kernel, { maxPrice: agreed.price, top: FRAME_LABELS });
    const { code, reason, labels, boxes, cost } = await (await cameraChannel).call(pixels);
    if (!["OK", "CANCELLED"].includes(code)) throw new Error(`The run ended with ${code}: ${reason}`);
    return { labels, boxes, cost };
  },
  async closeCamera() {
    const closing = cameraChannel;
    cameraChannel = null;
    await (await closing)?.close();
  },
  // Each call has a channel of its own, so that it is checked at once.
  async generate(turn, skill, input) {
    const channel = await ue.channel(skill);
    return channel.call({ ...input, onText: (text) => callPage("text", turn, text) }).finally(() => {
      const closed = channel.close();
      closed.catch(() => {}); // `certifyTurn` reports it
      turns.set(turn, [...turns.get(turn) ?? [], closed]);
    });
  },
  certifyTurn: (turn) => Promise.all(turns.get(turn)),
  async send() {
    const { job, kernel, input, options, here } = lastQuoted;
    const submission = { kernel: job.kernel, name: job.name, beganMs: Date.now(), before: job.picture ? job.file : null, texts: job.texts };
    if (here) {
      computeLocally(Object.assign(submission, { id: crypto.randomUUID(), local: true }), input, options);
    } else {
      const ticket = ue.submit(kernel, input, { ...options, remark: job.name });
      followTicket(ticket, Object.assign(submission, { id: ticket.id, parts: options.agreed.tasks }));
    }
    return submission.id;
  },
  // Send the page each of this key's submissions, and resume the unfinished ones.
  async loadSubmissions() {
    const openTickets = new Map((await ue.resume()).map((ticket) => [ticket.id, ticket]));
    const journalEntries = await ue.tasks();
    for (const { id, kernel, remark: name, beganMs, why, stage, tasks } of journalEntries) {
      const submission = { id, kernel, name, beganMs, ...await submissionStore.get(id) };
      submission.tasks = [...new Set([...submission.tasks ?? [], ...tasks])]; // the journal may know a later repeat
      if (submissions.has(id)) continue;
      if (openTickets.has(id)) {
        followTicket(openTickets.get(id), submission);
        continue;
      }
      if (why && why !== submission.error?.detail) submission.error = { detail: why };
      publish(Object.assign(submission, { ended: stage }, why ? {} : { tasks, error: null }));
      if (why) lookUpEnds(submission);
    }
    for (const { id } of journalEntries.slice(MAX_STORED_SUBMISSIONS)) await submissionStore.delete(id);
  },
});

async function copyOf(file) {
  try {
    return new File([await file.arrayBuffer()], file.name, { type: file.type });
  } catch {
    throw new Error("the file cannot be read: choose it again");
  }
}

// Return a job's input: a picture as pixels, scaled to `size` if that is set, or any other file unchanged.
async function readInput({ file, picture, size }) {
  if (!picture) return file ?? undefined;
  const image = size && await createImageBitmap(file, { imageOrientation: "from-image" }).catch(() => null);
  if (!image) return readPicture(file); // it also tells what is wrong with a file
  const canvas = new OffscreenCanvas(size.width, size.height);
  const context = canvas.getContext("2d");
  context.imageSmoothingQuality = "high";
  context.drawImage(image, 0, 0, canvas.width, canvas.height);
  image.close();
  return context.getImageData(0, 0, canvas.width, canvas.height);
}

function publish(submission) {
  submissions.set(submission.id, submission);
  callPage("submission", submission);
}

async function publishAndStore(submission) {
  publish(submission);
  await submissionStore.set(submission.id, submission).catch(() => {}); // if storage is full, the submission lasts until the page closes
}

// Run the kernel on this device. The same WASM module gives the same bytes as on a server, and nothing is sent.
async function computeLocally(submission, input, options) {
  publish(submission);
  const beganMs = performance.now();
  try {
    submission.result = { ...await outputFile(await ue.computeHere(submission.kernel, input, options), submission), tookMs: performance.now() - beganMs };
    submission.ended = "here";
  } catch (error) {
    markFailed(submission, error);
  }
  publish(submission);
}

const UNFINISHED = ["OPEN", "ASSIGNED", "DONE"];
const [MOST_LOOKUPS, LOOKUP_STEP_MS] = [30, 1_000]; // each pause is a step longer, so they end after some seven minutes

const markFailed = (submission, error) => Object.assign(submission, { ended: "refused", error: serializeError(error) });

// Ask what each task of a failed submission costs, until all have ended. Some parts may have been computed, and others
// may still be. A node that does not know a task may only lag, so that counts only after the ledger's refusal.
async function lookUpEnds(submission) {
  const endOf = async (task) => {
    try {
      const { state, cost, settling, reason } = await ue.session.get(`/v1/tasks/${task}`);
      return [{ task, cost: UNFINISHED.includes(state) ? null : BigInt(cost) + BigInt(settling ?? 0), reason: reason?.code }];
    } catch (error) {
      return error.code === "not_found" && submission.error?.rule ? [] : [{ task, cost: null }];
    }
  };
  const isKnown = () => submission.ends?.every(({ cost }) => cost !== null);
  for (let round = 0; round < MOST_LOOKUPS && !isKnown(); round += 1) {
    await new Promise((resolve) => { setTimeout(resolve, round * LOOKUP_STEP_MS); });
    submission.ends = (await Promise.all((submission.tasks ?? []).map(endOf))).flat();
    await publishAndStore(submission);
  }
}

async function followTicket(ticket, submission) {
  Object.assign(submission, { done: submission.done ?? 0, story: submission.story ?? [], ended: null, error: null, ends: null });
  const recording = recordEvents(ticket, submission);
  try {
    await publishAndStore(submission);
    submission.result = await submissionResult(await ticket.result(), submission);
    submission.done = STEPS_DONE.verified;
    await publishAndStore(submission);
    const { state, amount, settling } = await ticket.settled();
    await recording;
    Object.assign(submission, { done: ALL_STEPS, ended: state.toLowerCase(), paid: { amount, settling } });
  } catch (error) {
    if (!submission.result) markFailed(submission, error); // with a result, only the state of the payment is unknown
  }
  if (submission.error && !submission.error.passing) {
    // The card offers to send it again, so neither its other parts nor a reload may go on with this one.
    publish(submission);
    await ticket.cancel().catch(() => {});
  }
  submission.tasks = [...ticket.tasks];
  await publishAndStore(submission);
  if (submission.error) await lookUpEnds(submission);
}

// Record the events of a ticket's tasks in its submission, and send each update to the page.
async function recordEvents(ticket, submission) {
  const stepsByTask = new Map();
  for await (const { stage, sentence, task } of ticket.events) {
    if (!sentence) continue;
    const last = submission.story.at(-1);
    if (last?.stage === stage && last.task === task) last.sentence = sentence;
    else submission.story.push({ atMs: Date.now(), stage, task, sentence });
    if (task && STEPS_DONE[stage]) stepsByTask.set(task, Math.max(STEPS_DONE[stage], stepsByTask.get(task) ?? 0));
    const steps = [...stepsByTask.values()].sort((a, b) => b - a).slice(0, submission.parts); // a lost task stays behind its repeat
    submission.back = steps.filter((step) => step === STEPS_DONE.verified).length;
    let stepsDone = STEPS_DONE[stage] ?? 0;
    if (steps.length === submission.parts) stepsDone = Math.min(...steps); // the slowest part counts
    else if (steps.length) stepsDone = STEPS_DONE.ordered;
    submission.done = Math.max(submission.done, stepsDone);
    publish(submission);
  }
}

// Convert a client result to the form in which a submission holds it.
const submissionResult = async (result, submission) => {
  const { log, code, reason, fix, files = [], cost, maxSettling, executors, tasks, checks, proof, runtime, labels, boxes, vectors } = result;
  const written = [...files].map(([path, content]) => ({ path, file: new Blob([content]) }));
  const found = (labels || boxes || vectors) && { labels, boxes, likeness: vectors && likeness(submission.texts ?? [], vectors), runtime };
  const value = result.value ?? labels ?? boxes ?? vectors?.map((vector) => [...vector]);
  return { ...await outputFile({ ...result, value }, submission), found, code, reason, fix, written, log, cost, maxSettling, executors, tasks, proof, checks: Object.keys(checks) };
};

// Compare each further text with the first, by the cosine of their vectors.
function likeness([first, ...others], vectors) {
  const dot = (one, other) => one.reduce((sum, value, at) => sum + value * other[at], 0);
  const cosine = (vector) => dot(vectors[0], vector) / Math.sqrt(dot(vectors[0], vectors[0]) * dot(vector, vector)) || 0;
  return { first, rows: others.map((label, index) => ({ label, score: cosine(vectors[index + 1]) })).sort((a, b) => b.score - a.score) };
}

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

// Decode the first PREVIEW_OCTETS bytes as text. Return null if they are not UTF-8 or contain control characters.
function textPreview(octets) {
  try {
    const text = new TextDecoder("utf-8", { fatal: true }).decode(octets.subarray(0, PREVIEW_OCTETS), { stream: octets.length > PREVIEW_OCTETS });
    return /[\0-\x08\x0e-\x1f]/.test(text) ? null : text;
  } catch {
    return null;
  }
}
