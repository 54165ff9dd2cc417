// Invitations: a form that makes one, and those made so far. The secret line of an invitation is fetched only on a
// click, and is kept nowhere but in the element that shows it.

import { actionButton, attempt } from "./actions.js";
import { get, makeIdempotencyKey, post, remove } from "./api.js";
import { credits, h, panel, redraw, state, table, time } from "./dom.js";

const DAY_MS = 86_400_000;
const DAYS_USUAL = 7;
const DAYS_MAX = 30;
/** Nothing was paid after these. Under the same key the node would repeat them, although their cause may be gone. */
const UNPAID_REFUSALS = ["insufficient-credits", "too-many-invitations", "no-contact"];

export async function invite(store) {
  const heading = h("h1", {}, "Invite somebody");
  if (!store.may("owner")) return [heading, h("p", {}, "Inviting needs the owner's token: ", h("code", {}, "econode dashboard"))];
  const [own, invitations] = await Promise.all([get("/v1/overview"), listInvitations()]);
  return [heading,
    panel("Invitation", h("p", {}, `An invitation gives the newcomer some of your ${credits(own.free)} free credits, which ` +
      "your node pays at once. If it expires unused or you revoke it, they return, less a fee."),
    h("div", { "data-keep": true, "data-key": "invitation" }, invitationForm(own), h("div", { id: "secret", tabindex: -1 })),
    h("p", { class: "soft" }, "For another machine of your own: ", h("code", {}, "econode invite --mine"))),
    panel("Your invitations", table("Invitations", [
      ["invitation", (row) => [h("code", {}, row.id.slice(0, 8)), row.machines ? " for your own machines" : null]],
      ["state", (row) => state(row.state)], ["credits", (row) => credits(row.credits), true],
      ["made", (row) => time(row.created_ms)], ["expires", (row) => (row.state === "open" ? time(row.expires_ms) : null)],
      ["", (row) => (row.state === "open" ? invitationButtons(row) : null)],
    ], invitations, "None yet.", (row) => row.id))];
}

async function listInvitations() {
  const invitations = [];
  let cursor = null;
  do {
    const page = await get("/v1/invitations", { cursor });
    invitations.push(...page.invitations);
    cursor = page.next;
  } while (cursor);
  return invitations.reverse();
}

function invitationForm(own) {
  const gift = h("input", { type: "number", required: true, min: 1, max: Number.MAX_SAFE_INTEGER, value: own.invitation_credits });
  const days = h("input", { type: "number", required: true, min: 1, max: DAYS_MAX, value: DAYS_USUAL });
  const seat = h("input", { type: "checkbox", checked: own.invitation_seat });
  const outcome = h("p", { role: "status" });
  // The key outlives a lost response, so that the next click gets the same invitation and pays nothing more.
  let key = makeIdempotencyKey();
  const renewKey = () => { key = makeIdempotencyKey(); };
  const create = async () => {
    const order = { credits: gift.valueAsNumber, duration_ms: days.valueAsNumber * DAY_MS, seat: seat.checked };
    const { id } = await post("/v1/invitations", {}, JSON.stringify(order), key).catch((error) => {
      if (UNPAID_REFUSALS.some((code) => error.problem?.type?.endsWith(code))) renewKey();
      throw error;
    });
    await showSecret(id);
    renewKey();
    redraw();
  };
  const onsubmit = (event) => {
    event.preventDefault();
    outcome.replaceChildren();
    attempt(event.submitter, outcome, create);
  };
  const ignoreSecondClick = (event) => event.detail > 1 && event.preventDefault();
  return h("form", { onsubmit, oninput: renewKey },
    h("p", { class: "order" }, h("label", {}, "Credits to give ", gift), h("label", {}, "Days until it expires ", days)),
    own.invitation_seat ? h("p", {}, h("label", {}, seat, " Consent to a seat in the committee, which keeps the accounts, " +
      "if the newcomer's machine stays on")) : null,
    h("button", { onclick: ignoreSecondClick }, "Pay and invite"), outcome);
}

function invitationButtons({ id }) {
  const revoke = async () => {
    await remove(`/v1/invitations/${id}`);
    if (document.getElementById("secret")?.dataset.invitation === id) hideSecret();
    redraw();
  };
  return [actionButton("Show", () => showSecret(id), { subject: id }),
    actionButton("Revoke", revoke, { subject: id, question: "Revoke this invitation? Nobody can join with it afterwards." })];
}

/** Show the command that joins with this invitation. The style sheet hides the form meanwhile. */
async function showSecret(id) {
  const { line, invitation } = await get(`/v1/invitations/${id}`);
  const place = document.getElementById("secret");
  if (!place) return; // the owner has gone to another view
  const command = h("p", { class: "command" }, `econode join ${invitation.machines ? "--mine " : ""}${line}`);
  const copied = h("span", { class: "good", role: "status" });
  const copy = async () => {
    getSelection().selectAllChildren(command);
    if (!navigator.clipboard) throw new Error("This browser copies only on HTTPS or localhost: copy the selected text.");
    await navigator.clipboard.writeText(command.textContent);
    copied.textContent = "Copied.";
  };
  const warning = invitation.machines ? "Keep this command to yourself. Whoever joins by it can run code as you."
    : `Send this command to one person, as you would a password. Whoever has it can take the ${credits(invitation.credits)} credits.`;
  place.dataset.invitation = id;
  place.replaceChildren(h("p", {}, h("b", {}, warning)), command,
    h("p", { class: "actions" }, actionButton("Copy", copy), actionButton("Hide", hideSecret), copied));
  place.focus();
}

function hideSecret() {
  document.getElementById("secret").replaceChildren();
}
