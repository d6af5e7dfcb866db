// The choice of the servers that may read a task, and the limit `servers` (docs/reference/trust_limits.md).
//
// A member is a validator or an admitted server. Any other server is a stranger: anybody with a stake may run many.

import { hex0x } from "../wire/bytes.js";

/** @import { Preferences } from "./orders.js" */
/** @import { Seller } from "./sellers.js" */
/** @import { Session } from "./session.js" */

/** @param {Session} session @param {any} server of a listing, where its signer and its admission are proven */
export const isMember = (session, { signer, admitted }) => admitted === true || session.trust.validators.some((address) => hex0x(address) === signer);

/** Whether the user may be unable to reach a server. @param {Session} session @param {any} server */
export const isUnnamedStranger = (session, server) => !isMember(session, server) && !session.nodes.includes(session.serverUrl(server) ?? "");

/** @param {Preferences} preferences */
export const isForMembers = ({ servers, verify, avoidsStrangers }) => Boolean(servers !== "any" || verify || avoidsStrangers);

/**
 * Whether a task's limit lets this server have its keys. Whatever seals an input or picks a server asks here.
 * @param {Session} session @param {any} server @param {Preferences} preferences
 */
export const mayRead = (session, server, preferences) => !isForMembers(preferences) || isMember(session, server);

/** Those that pass a test, or all if none does. @template T @param {T[]} all @param {(one: T) => unknown} test */
export const preferably = (all, test) => (all.some(test) ? all.filter(test) : all);

/** The servers whose adverts may shape a task's limits. Strangers could outnumber the members. @param {Session} session @param {Seller[]} sellers */
export const membersOrAll = (session, sellers) => preferably(sellers, ({ server }) => isMember(session, server));
