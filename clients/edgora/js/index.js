// The UE's client: it seals inputs, signs and pays for tasks, and verifies and decrypts results. README.md describes
// the interface.
//
// Start reading at tasks/flow.js. The folders follow the Python client's (../client), and each imports only those to its
// right: the entry points, client and ticket → models → programs → kernels, tasks → files → account → network → keys → wire. A new operation is a
// function that takes the session, plus a method in client.js and its declaration in types/index.d.ts. The modules
// import only each other and vendor/; node.js alone may import from Node.js.

import { SHIPPED } from "./kernels/shipped.js";

export { connect } from "./client.js";
export { EdgoraError } from "./wire/errors.js";
export { toPng } from "./kernels/png.js";
export { CHECKS } from "./ticket.js";

/** @type {typeof import("./types/index.d.ts").kernels} */
export const kernels = Object.values(SHIPPED).map(({ name, title, summary }) => ({ name, title, summary }));
