// The state's encoding (operations 4). In memory, records have named fields, pairs are Maps, the
// `tables` are taken apart, and a task includes its rows of `pacings` and `readings`.
import { decode, encode, same } from './cbor.mjs';
import { compare, cut, intern, join, rowsOf, toBytes, unsupportedIf, ZERO } from './values.mjs';

const listed = (value) => (value instanceof Map ? rowsOf(value) : value);
const layout = (text, fields = text.split(/\s+/)) => ({
  read: (row) => Object.fromEntries(fields.map((field, index) => [field, row[index]])),
  write: (record) => fields.map((name) => record[name]).map(listed),
});
const TASK = layout(`number id requester capability input input_bytes budget opened_ms deadline_ms
  escrow deposit verification terms draws_max bond_min pool round failures excluded stage
  stage_deadline_ms queued_ms overdue due_ms waiting inventories invited bids seed executor price
  awarded_ms lease_ms committed_ms beat_ms progress_ppm answer_ppm holders verifiers works`);
const PACING = layout(`id semantics declined is_deserted busy checks_ms beats rejections packs spot
  quotes stalled_by opening`);
const BID = layout('bidder commitment price');
const WORK = layout('party commitment output output_bytes score');
const READING = layout('rate fixed quote agreed run_us is_guessed billed');
const PROFILE = layout('capabilities quotes slots paused banned resources buyers');
const LISTS = Object.entries({
  cells: layout('owner name value revision holder ends_ms deposit'),
  tabs: layout('buyer seller number cover paid total ends_ms closes_ms'),
  polls: layout('id opener terms opened_ms ends_ms deposit keys weights choices'),
  markets: layout('capability price interval in_force awarded buckets off_since halted_until'),
  unbondings: layout('due_ms account nonce amount'),
});
const PAIRS = ['delegates', 'carried'];
const ASCENDING = ['balances', 'cells', 'writers', 'markets', 'unbondings'];
const REQUIRED_LISTS = `balances accounts nonces agents tasks queued pools auctions unbondings
  proposals formed borders markets bidders variables`.split(/\s+/);
// Records on which some step of a batch would act in a way that the follower does not know.
const FOREIGN = `auctions proposals variables bidders consents switches votes closed strikes rates
  amending allowances seating queued pools away refusals newcomers clocks excuses`.split(/\s+/);

export const blankTask = () => ({ pool: null, round: 0n, failures: 0n, excluded: [], waiting: [],
  stage: 'queued', overdue: false, inventories: [], invited: new Map(), bids: [], seed: ZERO,
  executor: null, price: 0n, awarded_ms: 0n, lease_ms: 0n, committed_ms: null, beat_ms: 0n,
  progress_ppm: 0n, answer_ppm: null, holders: [], verifiers: [], works: [], semantics: 8n,
  declined: [], is_deserted: false, busy: [], checks_ms: 0n, beats: new Map(), rejections: [],
  packs: [], spot: [[], [], [], [], [], join([])], quotes: new Map(), stalled_by: [],
  readings: new Map() });

const writeTable = (rows, width) => Array.from({ length: width }, (_, column) =>
  join(rows.map((row) => (column ? toBytes(row[column], 8) : row[0]))));
const readTable = ([keys, ...columns]) => cut(keys, 32).map((key, row) =>
  [intern(key), ...columns.map((column) => column.readBigInt64BE(8 * row))]);

// The index of the value among the distinct ones, to which it is added if it is new.
function indexAmong(distinct, value) {
  const index = distinct.findIndex((other) => same(other, value));
  return BigInt(index < 0 ? distinct.push(value) - 1 : index);
}

function writeChanges(changes) {
  const offers = [];
  const rows = rowsOf(changes).map(([key, [bond, list]]) => [key, bond, indexAmong(offers, list)]);
  return [writeTable(rows, 3), offers];
}
const readChanges = ([table, offers]) =>
  new Map(readTable(table).map(([key, bond, index]) => [key, [bond, offers[index]]]));

function readTask(record, row) {
  const own = (name) => record[name]?.find(([id]) => id === TASK.read(row).id);
  const task = { ...TASK.read(row), ...PACING.read(own('pacings')) };
  for (const name of ['invited', 'beats', 'quotes']) task[name] = new Map(task[name]);
  unsupportedIf(task.rejections.length || /^extra/.test(task.stage), 'rejected or escalated work');
  const readings = new Map(own('readings')?.[1].map(([key, r]) => [key, READING.read(r)]));
  return { ...task, readings, bids: task.bids.map(BID.read), works: task.works.map(WORK.read) };
}

function readState({ tables: [accounts, agents, profiles, scores, ratings], ...record }) {
  const state = { writers: [], cell_revision: 0n, ...record, ratings };
  for (const name of FOREIGN) unsupportedIf(record[name]?.length, `a state with ${name}`);
  for (const [name, { read }] of LISTS) state[name] = (record[name] ?? []).map(read);
  for (const name of PAIRS) state[name] = new Map(record[name]);
  const rows = readTable(accounts);
  state.balances = new Map(rows.map(([key, free, bonded]) => [key, { free, bonded }]));
  for (const [key, bucket, amount] of record.balances) {
    state.balances.set(key, { ...state.balances.get(key), [bucket]: amount });
  }
  state.nonces = new Map(rows.map(([key, , , nonce]) => [key, nonce]));
  state.agents = new Map(readTable(agents).map(([key, index]) =>
    [key, PROFILE.read(decode(profiles[index]))]));
  unsupportedIf(profiles.some((row) => decode(row).includes(true)), 'a paused or banned agent');
  state.scores = new Map(readTable(scores).map(([key, ...score]) => [key, score]));
  state.roll = record.roll?.map(readChanges) ?? [new Map(), new Map()];
  state.tasks = record.tasks.map((row) => readTask(record, row));
  return state;
}
export const decodeState = (bytes) => readState(decode(bytes));

export const emptyState = (time_ms, members) => readState({
  ...Object.fromEntries(REQUIRED_LISTS.map((name) => [name, []])),
  version: 4n, position: 0n, opened_count: 0n, time_ms, snapshot_ms: time_ms,
  epochs: [[0n, 0n, members]], reputation: [0n, 0n, []],
  tables: [writeTable([], 4), writeTable([], 2), [], writeTable([], 4), join([])],
});

export function encodeState({ scores, ratings, ...state }) {
  const [{ tasks, balances }, profiles] = [state, []];
  const accounts = rowsOf(state.nonces).map(([key, nonce]) =>
    [key, balances.get(key).free ?? 0n, balances.get(key).bonded ?? 0n, nonce]);
  const agents = rowsOf(state.agents).map(([key, profile]) =>
    [key, indexAmong(profiles, encode(PROFILE.write(profile)))]);
  const record = {
    ...state, accounts: [], nonces: [], agents: [],
    balances: [...balances].flatMap(([key, credits]) => Object.entries(credits)
      .filter(([bucket, amount]) => amount && bucket !== 'free' && bucket !== 'bonded')
      .map((balance) => [key, ...balance])),
    tables: [writeTable(accounts, 4), writeTable(agents, 2), profiles,
      writeTable(rowsOf(scores).map((row) => row.flat()), 4), ratings],
    roll: state.roll.some((changes) => changes.size) ? state.roll.map(writeChanges) : undefined,
    tasks: tasks.map((task) =>
      TASK.write({ ...task, bids: task.bids.map(BID.write), works: task.works.map(WORK.write) })),
    readings: tasks.filter(({ readings }) => readings.size).map(({ id, readings }) =>
      [id, rowsOf(readings).map(([key, reading]) => [key, READING.write(reading)])]),
    pacings: tasks.map(PACING.write), cell_revision: state.cell_revision || undefined,
  };
  for (const name of PAIRS) record[name] = rowsOf(state[name]);
  for (const [name, { write }] of LISTS) record[name] = state[name].map(write);
  for (const name of ASCENDING) record[name].sort(compare);
  return encode(Object.fromEntries(Object.entries(record).filter(([name, value]) =>
    value?.length !== 0 || REQUIRED_LISTS.includes(name))));
}
