// Ready models: a photo to labels or boxes, and texts to vectors. This is imported on first use.

export { checkOptions, modelProgram } from "./calls.js";
export { Model, openModel } from "./model.js";
