// Buttons that change something on the node.

import { foreign, h } from "./dom.js";

/** Do what a button is for, once at a time; `place` says why it could not be done. */
export async function attempt(button, place, action) {
  const hadFocus = document.activeElement === button;
  button.disabled = true;
  try {
    await action();
  } catch (error) {
    place.replaceChildren(h("span", { class: "bad" }, foreign(error.message), " ",
      foreign(error.problem?.remedy)));
  }
  button.disabled = false;
  if (hadFocus && document.activeElement === document.body) button.focus({ preventScroll: true });
}

/** A button that runs `action`, after the answer yes to `question` if there is one. `subject` is the id of what it acts on. */
export function actionButton(label, action, { subject = "", question = null } = {}) {
  const outcome = h("span", { role: "status" });
  const onclick = (event) => {
    // The second half of a double click may hit the button that has replaced the first one.
    if (event.detail > 1) return;
    if (question && !confirm(question)) return;
    outcome.replaceChildren();
    attempt(event.currentTarget, outcome, action);
  };
  return h("span", { "data-keep": true, "data-key": `${label}/${subject}` },
    h("button", { type: "button", onclick }, label), " ", outcome);
}
