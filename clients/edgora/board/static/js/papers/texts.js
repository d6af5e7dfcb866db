// What the page says about the five papers and their solvers. Another paper gets its page too, with its own description.

// In the order in which they act on a task. `question`, `verdict` and `measured` are the README's words, to which a test holds them.
export const PAPERS = new Map(Object.entries({
  privacy: {
    title: "Mine on the phone, or on a server?", source: "Nguyen, Pathirana, Ding and Seneviratne, 2019",
    question: "When should a phone let a server do its blockchain work, without revealing where it is?",
    verdict: "It does not hide the phone.",
    measured: "In our own test, a server that knows the method guesses the phone's signal quality, which hints at its place, 97 % of the time; chance is 50 %",
  },
  tcr: {
    title: "The most trust for its cost", source: "Qian, Liu and Zhao, 2024",
    question: "How should phones share servers and radio, to get the most resources for their delay and energy?",
    verdict: "It works.",
    measured: "It scores 13 % higher than an optimiser that may not choose each phone's server, or how much the phone sends",
  },
  dpe: {
    title: "The most data for time and energy", source: "Qian and Zhao, 2025",
    question: "How much work should each phone send, and where, to process the most data for its time and energy?",
    verdict: "It works, narrowly.",
    measured: "It is 3 % more efficient than an optimiser that may not choose each phone's server, or how much the phone sends",
  },
  mta: {
    title: "Which server runs which task?", source: "Wang, Hu, Xu and Jiang, 2022",
    question: "Which server should run each task, so that the servers earn most?",
    verdict: "A small gain, but not from learning.",
    measured: "It earns 3.5 % more than giving each task to the server that earns most from it. Random variations of that rule do as well",
  },
  baas: {
    title: "Who gets tasks and hash power?", source: "Nguyen, Pathirana, Ding and Seneviratne, 2020",
    question: "Which users should servers serve, and how should they share the work of making blocks, to earn most?",
    verdict: "No gain.",
    measured: "It scores 87 out of 100, and the simpler Q-learning does as well, with 88",
  },
}));

const SOLVERS = new Map(Object.entries({
  "qlearning-explore": "Q-learning (exploring)", ddqn: "double DQN (shared weights)", dqn: "DQN (shared weights)",
  qlearning: "Q-learning", dashf: "DASHF", daur: "DAUR", DRLO: "deep Q-network", RLO: "Q-learning",
  greedy: "the paper's greedy", priced: "Edgora's solver", exact: "exact optimum", VI: "value iteration", blind: "blind to the channel", myopic: "best for this slot", EO: "always send", NO: "never send",
  gucaa: "greedy, equal shares", rucaa: "random, equal shares", aauco: "best servers, equal shares", gucro: "greedy, best shares",
}));

// Return the words for a policy such as "tcr:dashf". The solvers of a user's `paper` keep their own names.
export function solverName(policy, paper) {
  const solver = policy.replace(/^[\w-]+:/, "");
  if (paper && !PAPERS.has(paper)) return solver;
  if (solver !== policy && !PAPERS.has(policy.split(":")[0])) return policy; // a user's class, whatever it is called
  return SOLVERS.get(solver) ?? policy.replace(/^(baas|privacy):/, "");
}

// Return what is said about each paper, by name. `questions` has a sentence for each of the user's own, from /board.json.
export const knownPapers = (questions = {}) =>
  new Map([...PAPERS, ...Object.entries(questions).map(([name, question]) => [name, { question }])]);

// A run compares by another measure or baseline than the verdict does. So a card names its baseline in plain words,
// and says how far the figure bears on the verdict. `method` matches the names of the paper's own algorithm.
const UNOPTIMISED = { baselines: { gucaa: "equal shares without any optimising" }, caveat: "The verdict has a tougher baseline." };
export const LIVE = new Map(Object.entries({
  privacy: { method: /^DRLO$/, baselines: { RLO: "the simpler Q-learning" }, caveat: "This score does not measure hiding." },
  tcr: { method: /^dashf/, ...UNOPTIMISED },
  dpe: { method: /^daur/, ...UNOPTIMISED },
  mta: { method: /^qlearning/, baselines: { greedy: "giving each task to the server that earns most" }, caveat: "A lead need not come from learning." },
  baas: { method: /^d?dqn$/, baselines: { qlearning: "the simpler Q-learning" }, caveat: "Over many runs, they tie." },
}));

// What a visitor must know to read a decision of each kind.
const NOTES = {
  round: "Utility is what the servers earn above their lowest prices. Latency is what the market expects. Exploring Q-learning tries a random server nine times in ten, as the paper's Algorithm 3 says.",
  plan: "The plan gives each phone a server, a share of its work to send, and a speed there. A task keeps to its server only if the scenario makes plans binding, and the task's page says what held. Fuel counts instructions. Values are as planned, by our reconstruction of the paper's model, in which its algorithm loads the servers evenly.",
  grants: "The winner of a race may send the next payment to Ethereum. The value is the reputation that the winner is expected to have. With shared weights, one network decides for each server.",
  slot: "The reward is privacy minus cost, for this slot alone. A policy may accept less now, so that less work waits later. The baseline has a buffer of its own; your try gets the deciding one's. Privacy follows the paper's equation 8, with the new data in place of the buffer. It does not measure what a server can guess.",
};

const OWN_NOTES = new Map([["tcr", "For DASHF, sending, computing and returning add up to one delay, and the phone computes its own part meanwhile."]]);

// Return the note below a decision of one of the five papers.
export const noteOn = ({ paper, kind }) => [NOTES[kind], OWN_NOTES.get(paper)].filter(Boolean).join(" ");

// Why a paper's own algorithm need not beat its baseline, by the kind of decision.
export const WHY_NO_GAIN = new Map(Object.entries({
  "mta:qlearning round": "It learns anew in each round, and rounds are small.",
  "mta:qlearning-explore round": "It learns anew in each round, and rounds are small.",
  "baas:ddqn grants": "The baseline has learned the same race.",
  "baas:ddqn round": "The baseline has learned the same task.",
  "privacy:DRLO slot": "Both have learned, and single slots vary widely.",
  "tcr:dashf plan": "Its method finds only a local optimum.",
  "dpe:daur plan": "Its method finds only a local optimum.",
}));

export const KINDS = new Map(Object.entries({ round: "round", plan: "plan", grants: "mining race", slot: "time slot" }));
