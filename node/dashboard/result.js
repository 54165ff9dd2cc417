// What came of a task: its result to read, to save and to pay, or why there is none.

import { getBytes, post } from "./api.js";
import { credits, h, inCommittee, redraw, saver, told, wide } from "./dom.js";
import { attempt } from "./actions.js";
import { describeRun } from "./scripts.js";

const SHOWN_BYTES_MAX = 16 * 1024;
let last = {};

/** `found` is a task; null while there is nothing to say. */
export function resultPanel(store, found) {
  if (found.state === "failed") {
    return wide("Why it failed", h("p", { class: "bad" }, told(found.reason || "No agent took it.")));
  }
  if (!found.output) return null;
  const load = () => getBytes(`/v1/tasks/${found.id}/result`, { committee: store.committee });
  const unshown = found.items
    ? [`Each of its ${credits(found.items)} items has its own result. For the first: `,
      h("code", {}, `econode task result ${found.id.slice(0, 8)}.0${inCommittee(store)}`)]
    : found.output_bytes > SHOWN_BYTES_MAX && "The result is too long to show here.";
  return wide("Result", unshown ? h("p", {}, unshown)
    : h("div", { class: "command", tabindex: 0, role: "region", "aria-label": "Result" },
      read(found, load).map((line) => h("div", {}, line || h("br")))),
  h("p", {}, saver(`${found.id.slice(0, 8)}.result`, load)),
  found.state === "delivered" && found.requester === store.status.peer_id && store.mayActOn(found) ? judge(store, found) : null);
}

/** The lines of a task's result, which is fetched once and shown as soon as it is there. */
function read({ output, capability }, load) {
  if (last.output !== output) {
    const mine = last = { output, lines: ["…"] };
    load().then((bytes) => readLines(bytes, capability), (error) => [error.message]).then((lines) => {
      mine.lines = lines;
      redraw();
    });
  }
  return last.lines;
}

function readLines(bytes, capability) {
  try {
    const text = describeRun(capability, new TextDecoder("utf-8", { fatal: true }).decode(bytes));
    return text.replaceAll("\t", "    ").replace(/\r?\n$/, "").split(/\r?\n/);
  } catch {
    return ["The result is not text: save it to a file."];
  }
}

/** Nobody else checks such a result. */
function judge(store, found) {
  const said = h("p", { role: "status" });
  const answer = (paid_ppm) => (event) => attempt(event.target, said, () =>
    post(`/v1/tasks/${found.id}/answer`, { committee: store.committee, judged: found.items ?? 1 },
      JSON.stringify({ paid_ppm })));
  return h("div", { "data-keep": true, "data-key": "judge" },
    h("p", {}, `Decide whether to pay the price of ${credits(found.price)}. If you do not answer, it is paid. If ` +
      "you reject the result, the price is burned: nobody gets it."),
    h("p", { class: "actions" }, h("button", { type: "button", onclick: answer(1_000_000) }, "Pay for it"),
      h("button", { type: "button", onclick: answer(0) }, "Reject it")), said);
}
