// The "Try it" view: the page seals a picture, a server processes it for pay, and the page verifies the result's proof.

import { append, h } from "../dom.js";
import { AccountPanel } from "../tryit/account.js";
import { TaskForm } from "../tryit/task-form.js";
import { getClient } from "../tryit/client-proxy.js";
import { SubmissionCard } from "../tryit/submission-card.js";

const MODELS_LOOK_MS = 250;

export function mount(root, platform) {
  append(root, h("h1", {}, "Try it"));
  if (!isSecureContext) {
    append(root, h("p", {}, "Browsers make keys on secure pages only. Open this page by https, or on the machine that serves it."));
    return null;
  }
  const client = getClient(platform);
  const cards = new Map();
  const list = h("section", { class: "slips", "aria-label": "Your tasks" });
  const account = new AccountPanel(platform, client);
  const form = new TaskForm(platform, client, account, (sentId) => {
    cards.get(sentId)?.element.focus({ preventScroll: true });
    cards.get(sentId)?.element.scrollIntoView();
  });
  const onDrag = (event) => {
    event.preventDefault();
    root.classList.toggle("dropping", event.type === "dragover");
    if (event.type === "drop" && event.dataTransfer.files.length) form.setFile(event.dataTransfer.files[0]);
  };
  for (const type of ["dragover", "dragleave", "drop"]) root.addEventListener(type, onDrag);
  append(root, h("p", { class: "muted" }, "Your picture goes out sealed. A server computes it, and this page checks the proof."), form.element, list, account.element);

  let unsubscribe = null;
  let unmounted = false;
  let talk = null;
  const looking = setInterval(async () => { // servers may load their models after the page has
    const skills = ["chat", "transcribe"].filter((skill) => platform.info?.runtimes.some(({ name }) => name.startsWith("native/") && name.endsWith(`/${skill}`)));
    if (!skills.length) return;
    const { TalkPanel } = await import("../talk/panel.js");
    if (unmounted) return;
    if (!talk) root.querySelector("h1").after((talk = new TalkPanel(client, () => account.refresh())).element);
    talk.offer(skills);
  }, MODELS_LOOK_MS);
  client.ready.then(({ checks }) => {
    if (unmounted) return;
    account.refresh();
    unsubscribe = client.subscribe((submission) => {
      if (submission.ended) account.refresh();
      if (cards.has(submission.id)) return cards.get(submission.id).show(submission);
      const card = new SubmissionCard(submission, checks, (file, kernel) => form.refill(file, kernel));
      cards.set(submission.id, card);
      const olderCard = [...list.children].find((other) => Number(other.dataset.began) < submission.beganMs);
      card.element.dataset.began = submission.beganMs;
      list.insertBefore(card.element, olderCard ?? null);
    });
  });
  const onVisibilityChange = () => { if (!document.hidden) client.loadSubmissions(); }; // another tab may have added some
  document.addEventListener("visibilitychange", onVisibilityChange);
  return () => {
    unmounted = true;
    clearInterval(looking);
    talk?.release();
    document.removeEventListener("visibilitychange", onVisibilityChange);
    unsubscribe?.();
    form.dispose();
    for (const card of cards.values()) card.dispose();
    for (const type of ["dragover", "dragleave", "drop"]) root.removeEventListener(type, onDrag);
    root.classList.remove("dropping");
  };
}
