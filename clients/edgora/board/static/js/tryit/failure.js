// The words for a failure: what happened, whether anything was paid, and what to do on this page.
//
// The client writes its errors for programmers, who have a terminal. The page keeps such a text as the cause.

import { capitalize, formatCount, formatMoney } from "../dom.js";

const FOR_A_TERMINAL = /`edgora status`|(^|\s)--\w/;
const LOST = "the task ended without a result";
const TRY_LATER = "try again in a minute";
// The ledger's reasons that blame the work, so that another task would end alike.
const LASTING = ["BAD_INPUT", "BAD_MODULE", "NOT_REPEATABLE"];

const fixOnThisPage = (fix) => (FOR_A_TERMINAL.test(fix ?? "") ? TRY_LATER : fix);

// Return an error's message, followed by the advice on how to fix it if there is any.
export const errorText = ({ message, fix }) => [message, fixOnThisPage(fix)].filter(Boolean).join(": ");

// Return {what, paid, advice, cause} for a submission that has an `error`. `cause` is null if `what` has it.
export function explainFailure({ error, local, ends }) {
  const cause = `${capitalize(error.detail)}.`;
  const paid = local ? "Nothing was sent or paid." : paidText(ends);
  const told = (what, advice) => ({ what, paid, advice: `${capitalize(advice)}.`, cause: what === cause ? null : cause });
  if (error.passing) return told("The platform is busy, or does not answer.", "load this page again: it goes on where it was, and sends nothing twice");
  const isLost = error.detail.startsWith(LOST); // otherwise, the reasons of earlier attempts say nothing about this error
  if (isLost && ends?.some(({ reason }) => LASTING.includes(reason))) return told("The servers cannot compute it.", "choose another file or program");
  if (isLost) return told("No server finished it. They may be busy.", `${TRY_LATER}, or with a smaller input`);
  if (error.rule) return told("The platform did not take it.", fixOnThisPage(error.fix) ?? TRY_LATER);
  return told(cause, fixOnThisPage(error.fix) ?? "try again");
}

function paidText(ends) {
  if (!ends) return "What it has cost is not known yet.";
  const spent = ends.reduce((sum, { cost }) => sum + (cost ?? 0n), 0n);
  const open = ends.filter(({ cost }) => cost === null).length;
  if (!spent && !open) return "You paid nothing.";
  return [spent && `What was computed costs ${formatMoney(spent)}.`,
    open && `${formatCount(open, "task")} may still be computed and paid, within the price that you saw.`].filter(Boolean).join(" ");
}
