// Elements, numbers and names as the page writes them. Text is only ever set as text.

import { retitle } from "./capabilities.js";
import { reveal, runsLeft } from "./text.js";

const COLUMNS_ON_PHONE = 3;
const QUOTED_COMMAND = /`((?:econode |--)[^`]*)`/;
const [ROWS_ON_PHONE, ROWS_ON_DESK] = [10, 100];
const phone = matchMedia("(max-width: 40rem)");
const pagesShown = new Map();
let names = { chosen: {}, heard: {} };

export function h(name, attributes = {}, ...children) {
  return build(document.createElement(name), attributes, children);
}

export function s(name, attributes = {}, ...children) {
  return build(document.createElementNS("http://www.w3.org/2000/svg", name), attributes, children);
}

function build(element, attributes, children) {
  for (const [key, value] of Object.entries(attributes)) {
    if (value === null || value === undefined || value === false) continue;
    if (key.startsWith("on")) element.addEventListener(key.slice(2), value);
    else element.setAttribute(key, value === true ? "" : key === "aria-label" ? reveal(value) : value);
  }
  element.append(...children.flat(4).filter((child) => child !== null && child !== undefined)
    .map((child) => (child instanceof Node ? child : write(String(child), element))));
  return element;
}

function write(text, parent) {
  const shown = reveal(text);
  const isPlain = parent.nodeName === "BDI" || parent.nodeName === "OPTION" || parent instanceof SVGElement;
  return isPlain || !runsLeft(shown) ? shown : foreign(shown);
}

/** A text that others wrote, where ours stands beside it: whatever its direction, ours keeps its place. */
export function foreign(text) {
  return text === null || text === undefined ? null : h("bdi", {}, text);
}

/** Several such texts. */
export function foreignList(texts, separator = ", ") {
  return texts.map((text, index) => [index ? separator : "", foreign(text)]);
}

/** A text of several lines, as an element for each. */
export function lines(text) {
  return text.replaceAll("\t", "    ").trimEnd().split(/\r?\n/).map((line) => h("div", {}, line || h("br")));
}

/** A caption that only names its table, or says the title again, is left to screen readers. */
export function panel(title, ...children) {
  const element = h("section", { class: "panel" }, h("h2", {}, title), ...children);
  for (const caption of element.querySelectorAll("caption")) {
    if (!/\s/.test(caption.textContent) || caption.textContent === title) caption.className = "unseen";
  }
  return element;
}

export function wide(title, ...children) {
  const element = panel(title, ...children);
  element.classList.add("wide");
  return element;
}

/** Names and values side by side. */
export function figures(pairs) {
  return h("dl", { class: "figures" },
    pairs.map(([name, value]) => h("div", {}, h("dt", {}, name), h("dd", {}, value ?? "–"))));
}

/**
 * A table; a column is [title, row -> cell, is it a number]. `key` names a row, so that it stays the
 * same element while others come and go. On a phone the rows of a wide one become cards. A long one
 * shows a page of rows, and a button for the next.
 */
export function table(caption, columns, rows, empty = "nothing yet", key = () => null) {
  if (!rows.length) return h("p", { class: "soft" }, empty);
  const kind = (column) => (column[2] ? "number" : null);
  const cell = (column, row) => {
    const value = column[1](row) ?? null;
    return h("td", { class: kind(column), "data-title": column[0], "data-none": value === null },
      value ?? (column[0] ? "–" : ""));
  };
  const list = [location.hash, ...columns.map((column) => column[0])].join();
  const count = (phone.matches ? ROWS_ON_PHONE : ROWS_ON_DESK) * (pagesShown.get(list) ?? 1);
  const more = () => {
    pagesShown.set(list, (pagesShown.get(list) ?? 1) + 1);
    redraw();
  };
  return h("div", { class: "scroll", tabindex: 0, role: "region", "aria-label": caption },
    h("table", { class: columns.length > COLUMNS_ON_PHONE ? "cards" : null }, h("caption", {}, caption),
      h("thead", {}, h("tr", {},
        columns.map((column) => h("th", { scope: "col", class: kind(column) }, column[0])))),
      h("tbody", {}, rows.slice(0, count).map((row) => h("tr", { "data-key": key(row) },
        columns.map((column) => cell(column, row)))))),
    rows.length > count ? h("p", { class: "actions" }, h("button", { type: "button", onclick: more, "data-key": list },
      `Show more (${credits(rows.length - count)} left)`)) : null);
}

/** Have the present view drawn again. */
export function redraw() {
  dispatchEvent(new Event("redraw"));
}

export function link(route, text) {
  return h("a", { href: `#/${route}`, class: /[\d…]|^[a-f]{8}$/.test(text) ? "id" : null }, text);
}

/** What a command needs to mean the committee that is shown: its id, which no shell takes apart. */
export function inCommittee({ committee, status }) {
  return committee === "main" ? "" : ` --committee ${status.committee}`;
}

/** `found` is the response of /v1/names. */
export function setNames(found) {
  names = found;
}

export function getNames() {
  return names;
}

/**
 * The owner's name for a peer. Else the end of its PeerId, whose beginning is the same for all Ed25519 keys,
 * after what the peer calls itself.
 */
export function shortPeer(peer) {
  if (!peer?.startsWith("12D3")) return peer;
  return names.chosen[peer] ?? `${names.heard[peer] ? `~${names.heard[peer]} ` : ""}…${peer.slice(-8)}`;
}

/** A text of the node, such as the reason of a failure, with names for its PeerIds and capabilities, and its commands as code. */
export function told(text) {
  if (!text) return foreign(text);
  const parts = retitle(text).replace(/\b12D3KooW\w{44}\b/g, shortPeer).split(QUOTED_COMMAND);
  return foreign(parts.map((part, index) => (index % 2 ? h("code", {}, part) : part)));
}

export function account(peer) {
  return peer ? link(`account/${peer}`, shortPeer(peer)) : null;
}

export function task(id) {
  return id ? link(`task/${id}`, id.slice(0, 8)) : null;
}

export function auction(id) {
  return id ? link(`auction/${id}`, id.slice(0, 8)) : null;
}

export function entry(position) {
  return link(`entry/${position}`, credits(position));
}

/** The words of a name_with_underscores. */
export function words(name) {
  return name?.replaceAll("_", " ");
}

/** Credits with two decimals. Halves are rounded up, as on the command line. */
export function cost(amount) {
  return (Math.round(Math.round(amount * 1e6) / 1e4) / 100).toFixed(2);
}

export function credits(amount) {
  return amount === null || amount === undefined ? null : amount.toLocaleString("en");
}

/** A number with its noun, as in "1 member" and "2 members". */
export function counted(count, noun) {
  return `${credits(count)} ${noun}${count === 1 ? "" : "s"}`;
}

export function score(ppm) {
  return ppm === null || ppm === undefined ? null : (ppm / 1e6).toFixed(3);
}

export function percent(ppm) {
  return ppm === null || ppm === undefined ? null : `${Math.round(ppm / 1e4)}\u00a0%`;
}

/** A price that need not be whole. */
export function price(amount) {
  return amount?.toLocaleString("en", amount < 1 ? { maximumSignificantDigits: 2 } : { maximumFractionDigits: amount < 100 ? 2 : 0 }) ?? null;
}

/** With the day, unless that is today. */
export function time(ms) {
  if (!ms) return null;
  const at = new Date(ms);
  const day = at.toDateString() === new Date().toDateString() ? ""
    : `${at.toLocaleDateString("en", { month: "short", day: "numeric" })}, `;
  return day + at.toLocaleTimeString([], { hour12: false }).replace(/\p{Cf}/gu, "");
}

export function duration(ms) {
  if (ms === null || ms === undefined) return null;
  if (ms < 10000) return `${ms} ms`;
  const [size, unit] = UNITS.find(([least]) => ms >= 2 * least);
  return `${credits(Math.round(ms / size))} ${unit}`;
}

const UNITS = [[86_400_000, "days"], [3_600_000, "h"], [60_000, "min"], [1000, "s"]];

const STATES = { preparing: "busy", frozen: "warn", unfetched: "warn",
  running: "busy", open: "busy", stopped: "warn", settled: "good", done: "good", sold: "good", accepted: "good", failed: "bad", byzantine: "bad",
  poor: "warn", stopping: "warn", excellent: "good", satisfactory: "good", met: "good", missed: "bad", halted: "warn", banned: "bad",
  punished: "good", seen: "warn", ordered: "warn", sealed: "", online: "good", offline: "soft", blocked: "bad", used: "good",
  won: "good", avoided: "warn", forked: "bad" };

export function state(text) {
  return text ? h("span", { class: `tag ${STATES[text] ?? ""}` }, text) : null;
}

/** Offer bytes as a file. */
export function download(name, bytes) {
  const url = URL.createObjectURL(new Blob([bytes]));
  h("a", { href: url, download: name }).click();
  URL.revokeObjectURL(url);
}

/** A button that saves the bytes that `load` gives; beside it, why it could not. */
export function saver(name, load) {
  const said = h("span", { class: "bad", role: "status" });
  const save = async () => {
    said.textContent = "";
    try {
      download(name, await load());
    } catch (error) {
      said.textContent = reveal(` ${error.message}`);
    }
  };
  return h("span", { "data-keep": true, "data-key": name },
    h("button", { type: "button", onclick: save }, "Save"), said);
}
