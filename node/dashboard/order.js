// Having a task done: its input and budget, then the plan with its price, and only then the payment.

import { attempt } from "./actions.js";
import { makeIdempotencyKey, post, put } from "./api.js";
import { isFunctions, versionedTitle } from "./capabilities.js";
import { credits, figures, foreign, h, lines, panel, redraw, words } from "./dom.js";
import { encodeProgram, EXAMPLE_SCRIPT, isScript } from "./scripts.js";

const SEAL_BYTES = 76; // what sealing adds to an input
const CHECKS = { exact: "others run it again, and must get the same bytes", judged: "a panel of agents scores the result",
  accepted: "you decide whether to pay the agent", votes: "several agents answer, and the majority wins" };

/** The form, and the plan of what it says: any change of the form takes that back. */
export function orderPanel(store) {
  const title = "Submit a task";
  if (!store.may("trade")) return panel(title, h("p", { class: "soft" }, "This needs a token that may trade."));
  if (!store.capabilities.length) return panel(title, h("p", { class: "soft" }, "No agent offers anything now."));
  if (!listOrderable(store).length) {
    return panel(title, h("p", { class: "soft" }, "The machines offer nothing that this form can send. Run a command with ",
      h("code", {}, "econode exec"), ", and Python functions with ", h("code", {}, "econode.Executor"), "."));
  }
  const plan = h("div", { role: "status", "data-keep": true });
  const chosen = findCapability(store, document.querySelector("[name=capability]")?.value);
  let wanted = null;
  const form = h("form", { class: "order", onsubmit: (event) => {
    event.preventDefault();
    const order = wanted = readOrder(form);
    attempt(event.submitter, plan, async () => {
      const shown = await describePlan(store, order);
      if (wanted === order) plan.replaceChildren(...shown);
    });
  }, oninput: () => {
    wanted = null;
    plan.replaceChildren();
  } },
  h("label", {}, "What ", h("select", { name: "capability", onchange: redraw }, listOrderable(store).map((item) =>
    h("option", { value: item.id, "data-key": item.id }, versionedTitle(item))))),
  describe(chosen),
  h("label", { class: "input" }, isScript(chosen.name) ? "Python script " : "Input ",
    h("textarea", { name: "text", rows: 4, spellcheck: "false", placeholder: findExample(chosen) })),
  h("label", {}, "or a file ", h("input", { name: "file", type: "file" })),
  h("label", { class: "check" }, h("input", { name: "sealed", type: "checkbox" }), " Encrypt: only the agents working on the task can read it"),
  h("label", {}, "Budget in credits ", h("input", { name: "budget", type: "number", min: 1,
    placeholder: "agents' price" })),
  h("label", {}, "Deadline in seconds ", h("input", { name: "seconds", type: "number", min: 1,
    placeholder: "automatic" })),
  h("button", {}, "Show the price"));
  return panel(title, form, plan);
}

function listOrderable(store) {
  return store.capabilities.filter((item) => !isFunctions(item.name));
}

function findCapability(store, id) {
  return store.capabilities.find((item) => item.id === id) ?? listOrderable(store)[0];
}

/** An input to begin with: of a specification, what follows "Example:" on its line. */
function findExample({ name, specification }) {
  return isScript(name) ? EXAMPLE_SCRIPT : specification.match(/^\s*Example(?: input)?:[ \t]*(\S.*)$/im)?.[1] ?? null;
}

/** What the seller says that the capability does, and how a program orders it. */
function describe(item) {
  const name = /^\w[\w.-]*$/.test(item.name) ? item.name : item.id;
  const fill = ({ target: { form } }) => {
    form.elements.text.value = findExample(item);
    form.dispatchEvent(new Event("input"));
  };
  const example = isScript(name) ? 'econode run script.py\nnode.run_script("print(6 * 7)")'
    : `econode task submit --capability ${name} --input input.txt --wait\nnode.run("${name}", "your input")`;
  return h("div", { class: "about", "data-key": item.id },
    h("div", { role: "region", tabindex: 0, "aria-label": "Specification" },
      lines(item.specification || "Its sellers have published no specification.")),
    isScript(name) ? h("p", {}, "Type a script, or choose its file: this page makes the JSON.") : null,
    h("p", { class: "soft" }, "For example, in a terminal and in Python:"), h("div", { class: "command" }, lines(example)),
    findExample(item) ? h("p", {}, h("button", { type: "button", onclick: fill }, "Fill in an example")) : null);
}

/** What the form says, under a key of its own: however often it is sent, it is paid once. */
function readOrder({ elements: { capability, text, file, sealed, budget, seconds } }) {
  const key = makeIdempotencyKey();
  return { key, capability: capability.value, input: file.files[0] ?? text.value, sealed: sealed.checked,
    budget: Number(budget.value) || null, duration_ms: Number(seconds.value) * 1000 || null };
}

/** What it would cost, and the button that pays. */
async function describePlan(store, order) {
  const at = { committee: store.committee };
  const { capability, duration_ms } = order;
  const input = await encodeProgram(findCapability(store, capability).name, order.input);
  const plan = await post("/v1/tasks/plan", at, JSON.stringify({ capability, budget: order.budget, duration_ms,
    count: 1, input_bytes: new Blob([input]).size + (order.sealed ? SEAL_BYTES : 0) }));
  const { budget } = plan; // what was shown is the most that is paid, whatever agents ask by then
  const start = async () => {
    const { digest } = await put("/v1/blobs", { sealed: order.sealed }, input);
    const body = JSON.stringify({ tasks: [{ capability, input: digest }], budget, duration_ms });
    const { tasks: [id] } = await post("/v1/tasks", at, body, order.key);
    location.hash = `#/task/${id}`;
  };
  const said = h("p", { role: "status" });
  return [figures([["available agents", plan.bidders.length],
    ["expected price", plan.price === null ? "not known yet" : credits(plan.price)],
    ...(plan.check_fee === null ? [] : [["fee per check", credits(plan.check_fee)]]),
    ["reserved until the task ends", credits(plan.escrow + plan.fees)], ["verification", CHECKS[plan.verification]]]),
  h("p", {}, `Unspent credits are returned. ${order.sealed
    ? "Agents that work on it can read the input, and nobody else." : "Members can read the input."}`),
  plan.obstacles.length
    ? h("p", { class: "bad" }, `It would be refused now: ${plan.obstacles.map(words).join(", ")}.`)
    : h("p", { class: "actions" }, h("button", { type: "button",
      onclick: (event) => attempt(event.target, said, start) }, "Pay and start")), said];
}
