// Lets one operation move on to the next node for a retry, while the client's other operations stay at the nearest.

/**
 * Which node one operation asks first. It begins where the operation around it is, or else at the nearest.
 * @template {import("./nodes.js").Nodes} N
 */
export class Turns {
  /** @param {N} nodes */
  constructor(nodes) {
    /** @type {import("./nodes.js").Turn} */
    this.turn = { first: nodes.turn?.first };
    /** The view for the operation's requests. */
    this.session = nodes.view({ turn: this.turn });
  }

  /** The node that has answered in this turn, or else the one that is asked first. */
  get lastNode() {
    return this.turn.answered ?? this.session.firstNode;
  }

  /** Go on with the node after `lastNode`. */
  next() {
    const [last, next = last] = this.session.urlsInOrder(this.lastNode);
    this.goTo(next);
  }

  /** @param {string} [url] by default the nearest */
  goTo(url) {
    Object.assign(this.turn, { first: url, answered: undefined });
  }
}
