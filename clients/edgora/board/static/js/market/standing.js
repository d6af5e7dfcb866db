// Whether a server gets work: a label that fits a table's cell, and the reason.

// Return {label, cause}. `cause` is empty if nothing hinders the server.
export function standingOf({ id, live, bonded, advert, hindrance: code, hindrance_trouble: hindrance }, platform) {
  // The ledger only knows that a server has withdrawn, so its own status tells why. A capacity of 1 only keeps a source live.
  const own = advert && advert.capacity <= 1 ? statusOf(id, platform) : null;
  const cause = (own?.troubles.sales_trouble ?? hindrance)?.cause ?? "";
  if (!bonded) return { label: "not bonded", cause };
  // The ledger counts a dead server as live until its advert expires.
  if (platform.statuses.get(id)?.ok === false) return { label: "no answer", cause: `it does not answer this page${cause && `, and ${cause}`}` };
  if (!live) return { label: advert ? "not live" : "no advert", cause };
  return { label: !cause ? "live" : code?.startsWith("LAST_") ? "comes last" : "not selling", cause };
}

export const statusOf = (id, platform) => [...platform.statuses.values()].find(({ status }) => status?.server === id)?.status;
