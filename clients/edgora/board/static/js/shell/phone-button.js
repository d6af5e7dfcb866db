// The "Open on a phone" button. Its dialog shows a QR code and explains the phone's certificate warning.

import { h, setChildren } from "../dom.js";

// `phones` is {url, code} from /board.json, or null if phone access is off. `code` is the QR code as a data: URL.
export function mountPhoneButton(container, phones) {
  if (!phones) return;
  const dialog = h("dialog", { class: "phone", "aria-label": "Open on a phone" });
  const show = () => {
    setChildren(dialog,
      h("h2", {}, "Open on a phone"),
      h("img", { src: phones.code, alt: "code to scan with the phone's camera" }),
      h("p", {}, h("code", {}, phones.url)),
      h("p", {}, "Scan the code. The phone must be in the same network as this machine."),
      h("p", {}, "It warns that the connection is not private, because this machine signed its certificate itself. Go on:"),
      h("ul", {},
        h("li", {}, `Android: “Advanced”, “Proceed to ${new URL(phones.url).hostname}”`),
        h("li", {}, "iPhone: “Show Details”, “visit this website”")),
      h("button", { type: "button", onclick: () => dialog.close() }, "Close"));
    dialog.showModal();
  };
  container.prepend(h("button", { type: "button", class: "quiet phone-open", onclick: show }, "Open on a phone"), dialog);
}
