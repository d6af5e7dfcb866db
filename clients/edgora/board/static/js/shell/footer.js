// The page footer: the ledger's height, the time of its last block, the viewer's time and the node's status.

import { append, formatClockSeconds, formatInteger, formatUtc, h, setText, TIME_ZONE } from "../dom.js";

export function mountFooter(platform, container) {
  const height = h("b", { id: "foot-height" }, "not known");
  const ledgerTime = h("time", { id: "foot-ledger-time" }, "not known");
  const viewerTime = h("time", { id: "foot-your-time" }, "");
  const sentence = h("span", { id: "foot-sentence", class: "foot-sentence" }, "");
  const docs = h("a", { rel: "noreferrer" }, "REST API");
  append(container,
    h("span", {}, "height ", height), h("span", {}, "last block ", ledgerTime),
    h("span", {}, "you ", viewerTime, ` ${TIME_ZONE}`), docs, sentence);
  const tick = () => {
    const status = platform.statuses.get(platform.node.index).status;
    if (status) {
      setText(height, formatInteger(status.committed_height));
      setText(ledgerTime, formatUtc(status.header_time_ms));
      ledgerTime.dateTime = new Date(status.header_time_ms).toISOString();
      setText(sentence, status.sentence.replace(/; since \d+ ms$/, ""));
    }
    const address = `${platform.config.nodes.find(({ index }) => index === platform.node.index)?.url}/docs`;
    if (docs.getAttribute("href") !== address) docs.setAttribute("href", address);
    const now = Date.now();
    setText(viewerTime, formatClockSeconds(now));
    viewerTime.dateTime = new Date(now).toISOString();
  };
  platform.on("status", tick);
  setInterval(tick, 1_000);
  tick();
}
