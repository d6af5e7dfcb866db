// The client's errors. Their codes and fields match edgora.wire.errors, so a page can handle errors from nodes
// and from this client in the same way.

/**
 * @typedef {object} ErrorDetails
 * @property {string | null} [field] the input that caused the error
 * @property {string | null} [fix] what the user can do about it
 * @property {string | null} [rule] the ledger rule that refused the request, such as VOUCHER_SHORT
 * @property {number | null} [retryAfterS]
 */

export class EdgoraError extends Error {
  /**
   * @param {string} code
   * @param {string} detail one sentence that says what is wrong, including the offending value
   * @param {ErrorDetails} [details]
   */
  constructor(code, detail, { field = null, fix = null, rule = null, retryAfterS = null } = {}) {
    super(detail);
    this.name = "EdgoraError";
    this.code = code;
    this.detail = detail;
    this.field = field;
    this.fix = fix;
    this.rule = rule;
    this.retryAfterS = retryAfterS;
  }

  /**
   * Whether the error is transient: a retry may succeed later or at another node. All other errors are final refusals.
   */
  get passing() {
    return ["unavailable", "unknown", "too_many"].includes(this.code);
  }
}

/** A node gave no answer, or none that can be read. */
export class NoAnswer extends EdgoraError {
  /** @param {string} detail @param {string} [fix] */
  constructor(detail, fix) {
    super("unavailable", detail, { field: "node", fix });
  }
}

/** The consortium's rules are too old for new tasks. Only its operators can change that, so the client does not wait. */
export class OldRules extends EdgoraError {
  /** @param {number} version @param {number} needed */
  constructor(version, needed) {
    super("unavailable", `this consortium follows version ${version} of the rules, and new tasks need version ${needed}`, {
      field: "rules", fix: "try again once its operators have upgraded their nodes",
    });
  }

  get passing() {
    return false;
  }
}

/** Too few validators answer each other. */
export class NoQuorum extends EdgoraError {
  /** @param {string} detail */
  constructor(detail) {
    super("unavailable", detail, { field: "consensus", fix: "start the silent nodes again; `edgora status` shows each of them" });
  }
}

/** @typedef {(detail: string, details?: ErrorDetails) => EdgoraError} MakeError */

/** @type {MakeError} A request that is wrong as it stands. */
export const refused = (detail, details) => new EdgoraError("bad_request", detail, details);

/** @type {MakeError} Malformed data. */
export const badEncoding = (detail, details) => new EdgoraError("bad_encoding", detail, details);

/** @type {MakeError} */
export const tooLarge = (detail, details) => new EdgoraError("too_large", detail, details);

/** @type {MakeError} */
export const unavailable = (detail, details) => new EdgoraError("unavailable", detail, details);

/** @type {MakeError} A node claimed something without valid proof. */
export const untrusted = (detail, details) => new EdgoraError("untrusted", detail, details);

/** @type {MakeError} Timeout; outcome unknown. */
export const outcomeUnknown = (detail, details) => new EdgoraError("unknown", detail, details);

/** Whether the error is final: a retry would not help. @param {unknown} error @returns {error is EdgoraError} */
export const isRefusal = (error) => error instanceof EdgoraError && !error.passing;

/** @param {unknown} error @returns {error is EdgoraError} */
export const isTransient = (error) => error instanceof EdgoraError && error.passing;
