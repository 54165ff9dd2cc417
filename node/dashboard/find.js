// The search field: an id or its first digits, a PeerId or its end, a name, or an entry's position.

import { get } from "./api.js";
import { credits, foreign, getNames, h, link, shortPeer } from "./dom.js";

const LETTERS_MIN = 4;
const JOBS_SEARCHED = 1000;
const CLAIMED_NAME = /^~\S+ +(?=…|\.{3})/;
const KINDS = /^(task|auction|account|entry|offence|variable|market of) +/i;
const CUT = /^(…|\.{3})|(…|\.{3})$/g;

/**
 * What `wanted` may mean: [[route, what to call it]]. Names are found as this page writes them, too:
 * "…EDbQ3n", "~bob …EDbQ3n", "Task 3f9a01bc", "entry 1,234", "count 1".
 */
export async function find(store, wanted) {
  const found = [];
  const text = wanted.replace(KINDS, "").replace(CLAIMED_NAME, "").replace(CUT, "");
  const number = /^\d[\d,]{0,19}$/.test(text) ? Number(text.replaceAll(",", "")) : null;
  if (number !== null && number <= store.status.position) {
    found.push([`entry/${number}`, `entry ${credits(number)}`]);
  }
  const { chosen, heard } = getNames();
  const isCalled = (name) => name?.toLowerCase() === text.replace(/^~/, "").toLowerCase();
  for (const peer of Object.keys({ ...chosen, ...heard })) {
    if (isCalled(chosen[peer]) || isCalled(heard[peer])) found.push([`account/${peer}`, ["account ", shortPeer(peer)]]);
  }
  for (const item of store.auctions) {
    if (item.title === wanted) found.push([`auction/${item.id}`, ["auction of ", foreign(item.title)]]);
  }
  for (const item of store.markets) {
    const isNamed = [item.name, store.nameCapability(item.capability)].some((name) => [wanted, text].includes(name));
    if (isNamed || (text.length >= LETTERS_MIN && item.capability.startsWith(text))) {
      found.push([`market/${item.capability}`, ["market of ", foreign(store.nameCapability(item.capability))]]);
    }
  }
  for (const job of (await get("/v1/jobs", { limit: JOBS_SEARCHED })).jobs) {
    if (job.name.toLowerCase().includes(wanted.toLowerCase()) || (text.length >= LETTERS_MIN && job.id.startsWith(text))) {
      found.push([`job/${job.id}`, ["job ", foreign(job.name), ` ${job.id.slice(0, 8)}`]]);
    }
  }
  if (text.length < LETTERS_MIN) return found;
  for (const item of store.evidence) {
    if (item.id.startsWith(text)) found.push([`evidence/${item.id}`, `offence ${item.id.slice(0, 8)}`]);
  }
  const answer = await get("/v1/history/find", { committee: store.committee, text });
  for (const { kind, id } of answer.found) {
    const short = kind === "account" ? shortPeer(id) : kind === "variable" ? id : id.slice(0, 16);
    found.push([`${kind}/${encodeURIComponent(id)}`, [`${kind} `, foreign(short)]]);
  }
  return found;
}

/** The page of what was found; a single finding is opened at once. */
export async function findView(store, text) {
  const wanted = decodeURIComponent(text);
  const found = await find(store, wanted);
  if (found.length === 1) {
    location.replace(`#/${found[0][0]}`);
    return [h("h1", {}, "Found")];
  }
  return [h("h1", {}, "Results for “", foreign(wanted), "”"), found.length
    ? h("ul", {}, found.map(([route, words]) => h("li", {}, link(route, words))))
    : h("p", {}, "Nothing in this committee. Search for the first four or more digits of an id, a PeerId or its end, a " +
      "name, a part of a job's name, or the number of an entry.")];
}
