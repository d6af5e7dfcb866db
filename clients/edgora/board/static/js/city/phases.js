// The phases of a task in the city. Each has a name, a description and its own shape, so colour is never the only cue.
//
// Phases are finer than the ledger's states where a task moves: an OPEN task that was just sealed and uploaded, or an
// ASSIGNED task on its way to the executor. A shape is an SVG path within 8 units of 0,0; `solid` fills it, `bold`
// thickens its line, and `tone` names its colour in city.css.

export const PHASES = [
  { name: "sealed", description: "sealed input on its way to the source", shape: "M-5-1h10v7h-10zM-3-1v-2.5a3 3 0 0 1 6 0v2.5", tone: "move" },
  { name: "ordered", description: "on the ledger, waits for a round", shape: "M6 0a6 6 0 1 1-12 0a6 6 0 1 1 12 0z", tone: "wait" },
  { name: "allocated", description: "a round gave it to a server", shape: "M0-7.5 7.5 0 0 7.5-7.5 0z", tone: "move" },
  { name: "forwarded", description: "source forwards it to the executor", shape: "M-6-6.5 7.5 0-6 6.5-2.5 0z", tone: "move", solid: true },
  { name: "running", description: "runs on its executor", shape: "M-3.5-6 6.5 0-3.5 6z", tone: "run", solid: true },
  { name: "filed", description: "result filed, audit not decided", shape: "M-5.5-5.5h11v11h-11z", tone: "run", solid: true },
  { name: "final", description: "result final, waits for its batch", shape: "M-3.2-6.5h6.4l5.3 6.5-5.3 6.5h-6.4l-5.3-6.5z", tone: "wait" },
  { name: "certified", description: "batch certified, waits for the chain", shape: "M6.5 0a6.5 6.5 0 1 1-13 0a6.5 6.5 0 1 1 13 0zM-3 0l2.2 2.4 4-4.6", tone: "good" },
  { name: "paid", description: "paid on the chain", shape: "M6.5 0a6.5 6.5 0 1 1-13 0a6.5 6.5 0 1 1 13 0zM-3-1.6h6M-3 1.6h6", tone: "good", bold: true },
  { name: "ended", description: "ended without pay", shape: "M-5.5-5.5 5.5 5.5M5.5-5.5-5.5 5.5", tone: "bad", bold: true },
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
