// What runs the user's own programs. It is imported on first use, so that a page with kernels alone loads less.

export { makePlan, orderOf } from "./plans.js";
export { readProgram } from "./program.js";
export { chooseHolder, climb, fileBringer } from "./runs.js";
