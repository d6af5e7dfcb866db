// The texts of the fault panel: node states, the effects of each action, and faults that other nodes detected. No DOM.

export const NODE_STATES = {
  up: { mark: "●", tone: "good", description: "up" },
  paused: { mark: "❚❚", tone: "warn", description: "paused: it stands still" },
  killed: { mark: "✕", tone: "bad", description: "killed: its processes are gone" },
  cut: { mark: "⇹", tone: "warn", description: "cut off from the other nodes" },
};

// The ways to make a node lie. `state` describes the lying node; `effect` goes into the confirmation dialog.
export const LIES = {
  equivocate: {
    name: "Equivocate", state: "proposes another block to each node",
    effect: "Whenever it is the primary, it proposes a different block to each of the others for one height. Each votes for the one it got, so none gets a quorum; after a timeout the others move to the next primary. Its two signatures convict it for good: its stake goes, and it gets no more work.",
  },
  false_allocation: {
    name: "False allocation", state: "proposes false plans",
    effect: "In every round it orders a plan that claims twice its worth, and one that the rules forbid. Every node recomputes both, refuses them, and the reason stands in the round's event.",
  },
  false_result: {
    name: "False result", state: "files false results",
    effect: "Whatever it runs, for a user or as an auditor, comes out with a wrong byte, sealed and signed as usual. Only another run can tell: where a task is audited the user does not pay, and the liar does.",
  },
  false_seal: {
    name: "False seal", state: "seals results that it did not compute",
    effect: "Whatever it runs is computed and digested as it should be, but other bytes are sealed to the user, who cannot open them. Whoever runs the task again seals the same bytes as every honest server, and so finds the lie.",
  },
  false_slow: {
    name: "False slowness", state: "claims that its runs were slow",
    effect: "Its results are right, but it says that each run of a program took all the processor time that was allowed, which would earn it more. Others run such a task again and time it, and their time counts.",
  },
  lost_chunk: {
    name: "Lost chunk", state: "has lost a chunk of every file",
    effect: "It answers that the first chunk of every file is missing. Servers and users fetch that chunk from another server that has it.",
  },
  wrong_chunk: {
    name: "Wrong chunk", state: "serves a wrong chunk of every file",
    effect: "It serves the first chunk of every file with a wrong byte. Servers and users see that from its hash, drop it, and fetch it from another server that has it.",
  },
  full_mid_upload: {
    name: "Full disk", state: "has a full disk in mid-upload",
    effect: "It takes the first two chunks of an upload and then says that its disk is full. The user pays nothing for that, and uploads to another server.",
  },
};

const ACTION_TEXTS = {
  kill: (index) => `Node ${index} ends as in a crash: its REST, its votes and what it was running are gone. Its disk stays.`,
  pause: (index) => `Node ${index} stands still as a stopped process does: connections stay open, and nothing comes out of them.`,
  cut: (index) => `Node ${index} loses all connections to the other nodes. It keeps running, but can order nothing.`,
  heal: (index) => `Node ${index} becomes a correct node again, over the disk that it has, and catches up with the others.`,
};

export const ACTION_NAMES = { kill: "Kill", pause: "Pause", cut: "Cut off", lie: "Make it lie", heal: "Heal" };

// Return the confirmation dialog's paragraphs, which say what an action will do.
export function describeAction(index, action, lie, nodes) {
  const effect = action === "lie" ? `Node ${index} lies under its own key. ${LIES[lie].effect}` : ACTION_TEXTS[action](index);
  return [effect, quorumForecast(index, action, nodes)];
}

// Say how many nodes will be faulty after the action, and whether the rest still form a quorum.
function quorumForecast(index, action, nodes) {
  const n = nodes.length;
  const f = Math.floor((n - 1) / 3); // the number of faulty nodes that PBFT tolerates
  const quorum = Math.floor((n + f) / 2) + 1;
  const faultyAfter = nodes.map((node) => (node.index === index ? action !== "heal" : isFaulty(node)));
  const faultyCount = faultyAfter.filter(Boolean).length;
  if (faultyCount === 0) return `Then all ${n} nodes are correct.`;
  const opening = `Then ${faultyCount} of ${n} ${faultyCount === 1 ? "is" : "are"} faulty`;
  if (faultyCount <= f) return `${opening}: the ${n - faultyCount} others are enough for the ${quorum} votes that a block needs, so work goes on.`;
  return `${opening}, more than the ${f} that ${n} nodes tolerate: while fewer than ${quorum} vote alike nothing can be ordered. Nothing is lost; it goes on when one is healed.`;
}

export function isFaulty(node) {
  return node.state !== "up" || node.lie !== null;
}

export function stateText(node) {
  const lie = node.lie === null ? "" : `${LIES[node.lie].state}`;
  const { description } = NODE_STATES[node.state];
  if (!lie) return description;
  return node.state === "up" ? `up, and lying: ${lie}` : `${description}; it was lying: ${lie}`;
}

const DISPUTE_CODES = new Set(["LOST_DISPUTE", "NO_VERDICT", "NO_KEY", "STOP_REFUTED"]);
const nodeList = (indexes) => `node${indexes.length === 1 ? "" : "s"} ${indexes.join(", ")}`;

// Describe a ledger event that points to a fault, as {text, task}. Return null for any other event.
export function describeFault(event) {
  const { data } = event;
  switch (event.type) {
    case "ProposalRefused":
      if (data.reason.code === "DUPLICATE_PLAN") return null; // two honest servers may propose the same plan
      return { text: `round ${data.round}: the plan "${data.policy}" of node ${data.server} was refused: ${data.reason.sentence}` };
    case "Verdict": // of an audit; `agreeing` and `against` list the nodes that ran the task
      if (!data.against.length) return null;
      return {
        task: data.offer_id,
        text: `run again, ${nodeList(data.agreeing)} agree, and ${nodeList(data.against)} filed something else: the result ${data.upheld ? "stands" : "is void"}`,
      };
    case "TaskEnded":
      return DISPUTE_CODES.has(data.reason.code) ? { task: data.offer_id, text: `ended without pay: ${data.reason.sentence}` } : null;
    case "TaskReopened":
      return { task: data.offer_id, text: `open again: ${data.reason.sentence}` };
    case "SlowRunJudged":
      return data.refuted ? { task: data.offer_id, text: "its server said that the run was slow, and the auditors found that it is not" } : null;
    case "AuditMissed":
      return { task: data.offer_id, text: `node ${data.auditor} did not answer as an auditor` };
    default:
      return null;
  }
}
