// Number and time formats for the plots, and CSV output. Nothing here touches the DOM.

const plain = new Intl.NumberFormat("en", { maximumSignificantDigits: 5 });
const compact = new Intl.NumberFormat("en", { notation: "compact", maximumSignificantDigits: 4 });
const scientific = new Intl.NumberFormat("en", { notation: "scientific", maximumSignificantDigits: 4 });
const CLOCK_OPTIONS = { hour: "2-digit", minute: "2-digit", hourCycle: "h23" };
const minuteClock = new Intl.DateTimeFormat(undefined, CLOCK_OPTIONS);
const secondClock = new Intl.DateTimeFormat(undefined, { ...CLOCK_OPTIONS, second: "2-digit" });
const milliClock = new Intl.DateTimeFormat(undefined, { ...CLOCK_OPTIONS, second: "2-digit", fractionalSecondDigits: 3 });

// Format a number with four or five significant digits: 1,234 or 12.35K or 1.5E-7.
export function formatNumber(value) {
  const magnitude = Math.abs(value);
  if (magnitude >= 100_000) return compact.format(value);
  return magnitude !== 0 && magnitude < 0.001 ? scientific.format(value) : plain.format(value);
}

// Format a time in the viewer's time zone, precisely enough to tell apart times that are `stepMs` apart.
export function formatPlotTime(at, stepMs = 1000) {
  return (stepMs >= 60_000 ? minuteClock : stepMs >= 1000 ? secondClock : milliClock).format(at);
}

const NUMBER = /^-?[0-9]+(\.[0-9]+)?([eE][+-]?[0-9]+)?$/;

// Format one CSV cell (RFC 4180). Text that a spreadsheet would run as a formula gets a leading apostrophe, because
// names come from untrusted sources.
function csvCell(value) {
  if (value === null || value === undefined) return "";
  const text = String(value);
  const safe = /^[=+\-@\t\r]/.test(text) && !NUMBER.test(text) ? `'${text}` : text;
  return /[",\r\n]/.test(safe) ? `"${safe.replaceAll('"', '""')}"` : safe;
}

// Return a CSV document: the heading line, then the rows.
export function csvText(headings, rows) {
  return [headings, ...rows].map((row) => row.map(csvCell).join(",")).join("\r\n") + "\r\n";
}
