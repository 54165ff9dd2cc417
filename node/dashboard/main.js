// The page: its token, the address, and the view that the address names.

import { get, Refused, setToken, takeToken } from "./api.js";
import { listAlerts } from "./alerts.js";
import { h, link } from "./dom.js";
import { findView } from "./find.js";
import { morph } from "./morph.js";
import { Store } from "./store.js";
import { reveal } from "./text.js";
import { accountDetail, accounts } from "./view_accounts.js";
import { actors } from "./view_actors.js";
import { polls } from "./view_polls.js";
import { calls } from "./view_calls.js";
import { auctionDetail } from "./view_auction.js";
import { consensus } from "./view_consensus.js";
import { evidence, evidenceDetail } from "./view_evidence.js";
import { market, marketDetail, variableDetail } from "./view_market.js";
import { memory, spaceDetail } from "./view_memory.js";
import { invite } from "./view_invite.js";
import { jobDetail, jobs } from "./view_jobs.js";
import { entryDetail, network } from "./view_network.js";
import { overview } from "./view_overview.js";
import { taskDetail, tasks } from "./view_tasks.js";

const CORE = [["", "Overview", overview], ["jobs", "Jobs", jobs],
  ["memory", "Memory", memory], ["market", "Market", market], ["accounts", "Accounts", accounts], ["network", "Network", network]];
const EXTRAS = [["tasks", "Tasks", tasks], ["calls", "Calls", calls],
  ["actors", "Actors", actors], ["polls", "Polls", polls],
  ["consensus", "Consensus", consensus], ["evidence", "Evidence", evidence]];
const VIEWS = [...CORE, ...EXTRAS, ["invite", "Invite somebody", invite]];
const DETAILS = { job: jobDetail, task: taskDetail, auction: auctionDetail, account: accountDetail, market: marketDetail,
  variable: variableDetail, evidence: evidenceDetail, entry: entryDetail, space: spaceDetail, find: findView };
const PARENTS = { job: "jobs", task: "tasks", auction: "market", account: "accounts", variable: "market",
  entry: "network", space: "memory", invite: "" };

const content = document.getElementById("content");
const nav = document.getElementById("nav");
const chooser = document.getElementById("committee");
const finder = document.getElementById("find");
let store = null;
let drawing = 0;
let isDrawing = false;
let isStale = false;
let showsExtras = false;
let focusPath = [];

// Following this link would change the address, which names the view.
document.querySelector(".skip").addEventListener("click", (event) => {
  event.preventDefault();
  content.focus();
});
document.addEventListener("focusin", (event) => { focusPath = event.composedPath(); });

nav.addEventListener("click", (event) => {
  if (!event.target.matches("button")) return;
  showsExtras = !showsExtras;
  drawFrame(route()[0]);
});

function route() {
  return location.hash.replace(/^#\/?/, "").split("/");
}

function chooseView(name, argument) {
  const [, , view] = VIEWS.find(([path]) => path === name) ?? [];
  return (argument ? DETAILS[name] ?? view : view) ?? (() => missing());
}

function missing() {
  return [h("h1", {}, "Page not found"), h("p", {}, h("code", {}, location.hash), " ",
    link("", "Overview"))];
}

/**
 * Show the view that the address names. `entered`: "opened" or "walked" to it, else it only changed. A change waits
 * for the draw under way: on a busy node, changes come faster than a view's responses.
 */
async function draw(entered = null) {
  const [name, ...rest] = route();
  isStale = isDrawing && !entered;
  if (isStale && store.state !== "live") drawLink();
  if (isStale) return;
  const mine = ++drawing;
  isDrawing = true;
  let elements;
  try {
    elements = await chooseView(name, rest[0])(store, ...rest);
  } catch (error) {
    elements = [h("h1", {}, "This page cannot be shown"), h("p", { class: "bad" }, error.message),
      h("p", {}, error.problem?.remedy ?? "")];
  }
  if (mine !== drawing) return;
  isDrawing = false;
  if (isStale) queueMicrotask(draw);
  drawFrame(name);
  if (!entered) {
    morph(content, elements);
    return restoreFocus();
  }
  content.replaceChildren(...elements);
  document.title = `${content.querySelector("h1").textContent} – Econode`;
  if (entered !== "walked") return;
  content.focus({ preventScroll: true });
  scrollTo(0, 0);
}

/** If a change has removed the focused control, focus the button that has replaced it, or else the region around it. */
function restoreFocus() {
  if (document.activeElement !== document.body || focusPath[0]?.isConnected !== false) return;
  const around = focusPath.find((element) => element.isConnected);
  const successor = around.matches(".actions") ? around.querySelector("button") : null;
  (successor ?? around.closest("[tabindex]"))?.focus({ preventScroll: true });
}

function drawFrame(name) {
  const present = PARENTS[name] ?? name;
  const entry = ([path, title]) => h("a", { href: `#/${path}`, "aria-current": path === present ? "page" : null }, title);
  const isOnExtra = EXTRAS.some(([path]) => path === present);
  const isOpen = showsExtras || isOnExtra;
  const more = h("button", { type: "button", "aria-expanded": String(isOpen), disabled: isOnExtra }, "More");
  morph(nav, [...CORE.map(entry), more, ...(isOpen ? EXTRAS.map(entry) : [])]);
  drawLink();
}

function drawLink() {
  const status = document.getElementById("link");
  const state = reveal(store.state);
  if (status.textContent !== state) status.textContent = state;
  status.className = store.state === "live" ? "good" : "warn";
  morph(document.getElementById("alerts"), listAlerts(store).filter((alert) => alert.bad)
    .map((alert) => h("p", {}, alert.text, " ", link(alert.to, "more"))));
}

async function open(committee) {
  store?.stop();
  store = new Store(committee);
  await store.start();
  store.addEventListener("change", () => draw());
  const own = store.committees.filter((item) => ["member", "observer"].includes(item.role));
  chooser.replaceChildren(...own.map((item) => h("option", { value: item.name,
    selected: item.name === committee }, item.name)));
  chooser.parentElement.hidden = own.length < 2;
  document.body.classList.add("open");
  await draw("opened");
}

function askToken(reason) {
  document.body.classList.remove("open");
  const input = h("input", { id: "token", type: "password", autocomplete: "off", required: true });
  content.replaceChildren(h("h1", {}, "Enter the API token"),
    h("p", { class: reason ? "bad" : "soft" }, reason),
    h("form", { onsubmit: (event) => {
      event.preventDefault();
      setToken(input.value.trim());
      begin();
    } }, h("p", {}, h("label", { for: "token" }, "The content of the file api.token in the node's home: "),
      input, " ", h("button", {}, "Open")),
    h("p", { class: "soft" }, "Or print a URL that includes the token: ",
      h("code", {}, "econode dashboard"))));
  input.focus();
}

async function begin() {
  try {
    await get("/v1/peers");
    await open(chooser.value || "main");
  } catch (error) {
    askToken(error instanceof Refused && error.status === 401
      ? "The node did not accept the token." : error.message);
  }
}

chooser.addEventListener("change", () => open(chooser.value));
finder.addEventListener("submit", (event) => {
  event.preventDefault();
  const text = finder.elements.text.value.trim();
  if (text) location.hash = `#/find/${encodeURIComponent(text)}`;
  finder.reset();
});
window.addEventListener("redraw", () => draw());
window.addEventListener("hashchange", () => (takeToken() && store ? draw("walked") : begin()));
if (takeToken()) begin();
else askToken("");
