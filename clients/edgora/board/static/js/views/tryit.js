// The "Try it" view: the page seals a picture, a server processes it for pay, and the page verifies the result's proof.

import { append, h } from "../dom.js";
import { Account } from "../tryit/account.js";
import { Chooser } from "../tryit/choose.js";
import { getClient } from "../tryit/proxy.js";
import { SlipCard } from "../tryit/slip.js";

export function mount(root, platform) {
  append(root, h("h1", {}, "Try it"));
  if (!isSecureContext) {
    append(root, h("p", {}, "Browsers make keys on secure pages only. Open this page by https, or on the machine that serves it."));
    return null;
  }
  const client = getClient(platform);
  const cards = new Map();
  const list = h("section", { class: "slips", "aria-label": "Your tasks" });
  const account = new Account(platform, client);
  const chooser = new Chooser(platform, client, account, (id) => {
    cards.get(id)?.element.focus({ preventScroll: true });
    cards.get(id)?.element.scrollIntoView();
  });
  const onDrag = (event) => {
    event.preventDefault();
    root.classList.toggle("dropping", event.type === "dragover");
    if (event.type === "drop" && event.dataTransfer.files.length) chooser.setFile(event.dataTransfer.files[0]);
  };
  for (const type of ["dragover", "dragleave", "drop"]) root.addEventListener(type, onDrag);
  append(root, h("p", { class: "muted" }, "Your picture goes out sealed. A server computes it, and this page checks the proof."), chooser.element, list, account.element);

  let unsubscribe = null;
  let unmounted = false;
  client.ready.then(({ checks }) => {
    if (unmounted) return;
    account.refresh();
    unsubscribe = client.listen((slip) => {
      if (slip.ended) account.refresh();
      if (cards.has(slip.id)) return cards.get(slip.id).show(slip);
      const card = new SlipCard(slip, checks, (file) => chooser.setFile(file));
      cards.set(slip.id, card);
      const olderCard = [...list.children].find((other) => Number(other.dataset.began) < slip.beganMs);
      card.element.dataset.began = slip.beganMs;
      list.insertBefore(card.element, olderCard ?? null);
    });
  });
  const onVisibilityChange = () => { if (!document.hidden) client.loadSlips(); };
  document.addEventListener("visibilitychange", onVisibilityChange);
  return () => {
    unmounted = true;
    document.removeEventListener("visibilitychange", onVisibilityChange);
    unsubscribe?.();
    chooser.dispose();
    for (const card of cards.values()) card.dispose();
    for (const type of ["dragover", "dragleave", "drop"]) root.removeEventListener(type, onDrag);
    root.classList.remove("dropping");
  };
}
