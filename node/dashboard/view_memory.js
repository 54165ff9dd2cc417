// Memory: the spaces of notes that this node holds, with their members, quotas and conflicts.
// Notes are others' text, and are only ever set as text.

import { get } from "./api.js";
import { account, credits, figures, foreign, h, link, table, wide } from "./dom.js";

const ROWS = 20;
const CHARS_SHOWN = 400;

export async function memory() {
  const { spaces } = await get("/v1/spaces");
  return [h("h1", {}, "Memory"), h("div", { class: "grid" },
    wide("Spaces", table("Spaces", [
      ["name", (row) => link(`space/${encodeURIComponent(row.name)}`, row.name)], ["kind", (row) => row.kind],
      ["role", (row) => row.role], ["members", (row) => credits(row.members.length), true],
      ["notes", (row) => credits(row.notes), true], ["yet to arrive", (row) => credits(row.missing), true],
      ["conflicts", (row) => h("span", { class: row.conflicts ? "warn" : null }, credits(row.conflicts)), true],
    ], spaces, "none that this token may read", (row) => row.name)))];
}

export async function spaceDetail(_, name, asked = "") {
  const space = decodeURIComponent(name);
  const question = decodeURIComponent(asked);
  const [found, conflicts, { documents }, hits] = await Promise.all([
    get("/v1/spaces/show", { space }), get("/v1/memory/notes", { space, conflicts: true, limit: ROWS }),
    get("/v1/documents", { space, limit: ROWS }),
    get(question ? "/v1/memory/search" : "/v1/memory/notes", { space, q: question || null, limit: ROWS })]);
  return [h("h1", {}, "Space ", foreign(found.name)), h("div", { class: "grid" },
    wide("State", figures([["kind", found.kind], ["keeper", account(found.keeper)], ["this node", found.role],
      ["notes", credits(found.notes)], ["yet to arrive", credits(found.missing)],
      ["roster", found.current ? "current" : h("span", { class: "warn" }, "awaited")]])),
    wide("Notes", searchForm(space, question),
      noteTable(question ? "The best matches" : `The first ${ROWS} notes`, hits.notes, "none")),
    wide("Conflicts", noteTable(`Up to ${ROWS} notes that disagree with another`, conflicts.notes, "none")),
    wide("Members", table("Each account's role, and its share of its quota", [
      ["account", (row) => account(row.account)], ["role", (row) => row.role], ["regard", (row) => row.regard],
      ["connected", (row) => (row.connected ? "yes" : "no")],
      ["notes", (row) => quota(row.notes, found.notes_max), true],
      ["bytes", (row) => quota(row.used_bytes, found.bytes_max), true],
    ], found.members, "none", (row) => row.account)),
    wide("Documents", table(`Up to ${ROWS} shared documents`, [["name", foreign]], documents, "none")))];
}

function searchForm(space, question) {
  const search = (event) => {
    event.preventDefault();
    const text = event.target.elements.question.value.trim();
    location.hash = `#/space/${encodeURIComponent(space)}/${encodeURIComponent(text)}`;
  };
  return h("form", { onsubmit: search, "data-keep": true, "data-key": `search/${space}` },
    h("p", {}, h("label", { for: "question" }, "Question: "),
      h("input", { id: "question", name: "question", type: "search", value: question }), " ",
      h("button", {}, "Search notes")));
}

function noteTable(caption, notes, empty) {
  return table(caption, [
    ["id", (row) => h("code", {}, row.id.slice(0, 12))], ["key", (row) => foreign(row.key)],
    ["text", (row) => foreign(shorten(row.text || JSON.stringify(row.value)))],
    ["author", (row) => account(row.author)],
    ["trust", (row) => h("span", { class: row.trusted ? null : "warn" }, row.trusted ? "trusted" : "untrusted")],
    ["source", source],
  ], notes, empty, (row) => row.id);
}

function source(note) {
  if (note.task) return `${note.proven ? "proven by" : "cites"} task ${note.task.id.slice(0, 8)}`;
  return note.source ? ["claimed: ", foreign(shorten(note.source))] : null;
}

function shorten(text) {
  const characters = [...text];
  return characters.length > CHARS_SHOWN ? `${characters.slice(0, CHARS_SHOWN).join("")}…` : text;
}

function quota(used, most) {
  return h("span", { class: used >= 0.9 * most ? "warn" : null }, `${credits(used)} of ${credits(most)}`);
}
