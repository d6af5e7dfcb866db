// The phases of a task in the city, and the few states that the map draws for them.
//
// Phases are finer than the ledger's states where a task moves: an OPEN task that was just sealed and uploaded, or an
// ASSIGNED task on its way to the executor. Each state has its own shape, so colour is never the only cue. A shape is an
// SVG path within 8 units of 0,0; `solid` fills it, `bold` thickens its line, and `tone` names its colour in city.css.

export const STATES = [
  { state: "waiting", shape: "M-4.5-6.5h9l-9 13h9z", tone: "wait" },
  { state: "running", shape: "M-3.5-6 6.5 0-3.5 6z", tone: "run", solid: true },
  { state: "done", shape: "M-6 0l4 4.5M-2 4.5l8-9.5", tone: "good", bold: true },
  { state: "unpaid", shape: "M-5.5-5.5 5.5 5.5M5.5-5.5-5.5 5.5", tone: "bad", bold: true },
];
const [WAITING, RUNNING, DONE, UNPAID] = STATES;

const PHASES = [
  { name: "sealed", description: "sealed input on its way to the source", ...WAITING },
  { name: "ordered", description: "on the ledger, waits for a round", ...WAITING },
  { name: "allocated", description: "a round gave it to a server", ...WAITING },
  { name: "forwarded", description: "source forwards it to the executor", ...WAITING },
  { name: "running", description: "runs on its executor", ...RUNNING },
  { name: "filed", description: "result filed, audit not decided", ...DONE },
  { name: "final", description: "result final, waits for its batch", ...DONE },
  { name: "certified", description: "batch certified, waits for the chain", ...DONE },
  { name: "paid", description: "paid on the chain", ...DONE },
  { name: "ended", description: "ended without pay", ...UNPAID },
];

export const PHASE_BY_NAME = Object.fromEntries(PHASES.map((phase) => [phase.name, phase]));
export const END_PHASES = new Set(["paid", "ended"]);

// Return the CSS classes of a token, the small shape that stands for a task in this phase.
export const tokenClasses = ({ tone, solid = false, bold = false }) => `token tone-${tone}${solid ? " solid" : ""}${bold ? " bold" : ""}`;

// The phase shown for each ledger state. Used for tasks whose events are older than the page's history.
export const PHASE_BY_STATE = {
  OPEN: "ordered", ASSIGNED: "running", DONE: "filed", FINAL: "final", CERTIFIED: "certified", SETTLED: "paid",
};

// The ledger's task states, indexed by the number that events carry (wire.market.TaskState).
export const TASK_STATES = [
  "OPEN", "ASSIGNED", "DONE", "FINAL", "CERTIFIED", "SETTLED", "EXPIRED", "CANCELLED", "LATE", "FAILED", "DISPUTED",
  "UNPAYABLE", "REFUNDED",
];
