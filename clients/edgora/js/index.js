// The UE's client: it seals inputs, signs and pays for tasks, and verifies and decrypts results. README.md describes
// the interface.
//
// Start reading at flow.js. The layout follows the Python client (../client). A new operation is a function that takes
// the session, plus a method in client.js and its declaration in types/index.d.ts. The modules import only each other
// and vendor/; node.js alone may import from Node.js.
//
//   interface    index, page, node (the entry points); client, ticket, errors
//   orders       request, kernels, manifest, shipped, modules, images, png, local
//   a task       flow, orders, prices, offers, inputs, transactions, watch, delivery, journal
//   money        funding, exits
//   nodes        session, nodes, hedging, transport
//   verifying    trust, certificates, proofs, region
//   formats      wire, shapes, msgpack, bytes (as edgora.wire); wallet, sealing, hashing (as edgora.crypto)

import { SHIPPED } from "./shipped.js";

export { connect } from "./client.js";
export { EdgoraError } from "./errors.js";
export { toPng } from "./png.js";
export { CHECKS } from "./ticket.js";

/** @type {typeof import("./types/index.d.ts").kernels} */
export const kernels = Object.values(SHIPPED).map(({ name, title, summary }) => ({ name, title, summary }));
