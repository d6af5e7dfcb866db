// The UE's client: it seals inputs, signs and pays for tasks, and verifies and decrypts results. README.md describes
// the interface.
//
// Start reading at flow.js. Files have the same names and responsibilities as in the Python client (../client).
// wire.js, shapes.js, sealing.js and certificates.js correspond to edgora.wire and edgora.crypto.

import { SHIPPED } from "./shipped.js";

export { connect } from "./client.js";
export { EdgoraError } from "./errors.js";
export { toPng } from "./png.js";
export { CHECKS } from "./ticket.js";

/** @type {typeof import("./types/index.d.ts").kernels} */
export const kernels = Object.values(SHIPPED).map(({ name, title, summary }) => ({ name, title, summary }));
