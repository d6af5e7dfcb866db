// The client's one error class. Its codes and fields match edgora.wire.errors, so a page can handle errors from nodes
// and from this client in the same way.

/**
 * @typedef {object} Particulars
 * @property {string | null} [field] the input that caused the error
 * @property {string | null} [fix] what the user can do about it
 * @property {string | null} [rule] the ledger rule that refused the request, such as VOUCHER_SHORT
 * @property {number | null} [retryAfterS]
 */

export class EdgoraError extends Error {
  /**
   * @param {string} code
   * @param {string} detail one sentence that says what is wrong, including the offending value
   * @param {Particulars} [particulars]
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

/** @type {(detail: string, particulars?: Particulars) => EdgoraError} */
export const refused = (detail, particulars) => new EdgoraError("bad_request", detail, particulars);

/** @type {(detail: string, particulars?: Particulars) => EdgoraError} Malformed data. */
export const badEncoding = (detail, particulars) => new EdgoraError("bad_encoding", detail, particulars);

/** @type {(detail: string, particulars?: Particulars) => EdgoraError} */
export const tooLarge = (detail, particulars) => new EdgoraError("too_large", detail, particulars);

/** @type {(detail: string, particulars?: Particulars) => EdgoraError} */
export const unavailable = (detail, particulars) => new EdgoraError("unavailable", detail, particulars);

/** @type {(detail: string, particulars?: Particulars) => EdgoraError} Unproven claim of a node. */
export const untrusted = (detail, particulars) => new EdgoraError("untrusted", detail, particulars);

/** @type {(detail: string, particulars?: Particulars) => EdgoraError} Timeout; outcome unknown. */
export const unknown = (detail, particulars) => new EdgoraError("unknown", detail, particulars);

/** @param {unknown} error @returns {error is EdgoraError} */
export const isRefusal = (error) => error instanceof EdgoraError && !error.passing;

/** @param {unknown} error @returns {error is EdgoraError} */
export const isPassing = (error) => error instanceof EdgoraError && error.passing;
