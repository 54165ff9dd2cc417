// The book: a committee's state, and the facts, moves and pending fee of the present batch
// (execution 1). An account exists if `state.nonces` has it.
import { digestOf, encode, merkleRoot } from './cbor.mjs';
import { count, intern, max, Refusal, refuseIf, sha256, sum, unsupportedIf, ZERO }
  from './values.mjs';

export const lock = (account, amount) => [account, 'free', account, 'locked', amount];
export const unlock = (account, amount) => [account, 'locked', account, 'free', amount];
export const relock = (key, from, to) => to > from ? lock(key, to - from) : unlock(key, from - to);

// Returns the reason for which the action was refused, if it was.
export function attempt(action) {
  try { action(); } catch (error) {
    if (error instanceof Refusal) return error.message;
    throw error;
  }
}

export class Book {
  facts = [];
  pendingFee = null;
  refusedItems = []; // [index, reason], of the present operation

  constructor(genesis, state, head) {
    unsupportedIf(genesis.semantics !== 8n, `version ${genesis.semantics ?? 1} of the rules`);
    const [epoch, , members] = state.epochs.at(-1);
    unsupportedIf(epoch !== 0n, 'epochs after the first');
    Object.assign(this, { state, head, members, rules: genesis.parameters });
    this.network = digestOf(genesis);
    this.committee = intern(sha256('econode/committee', this.network, 'main').subarray(0, 16));
    const [n, f] = [count(members), (count(members) - 1n) / 3n];
    Object.assign(this, { n, f, q: (n + f) / 2n + 1n, t: max(2n, f + 1n) });
  }

  get now() { return this.state.time_ms; }
  exists(account) { return this.state.nonces.has(account); }
  isMember(account) { return this.members.includes(account); }
  balance(account, bucket) { return this.state.balances.get(account)?.[bucket] ?? 0n; }
  feeFrom(bucket) { return this.pendingFee?.[1] === bucket ? this.pendingFee[4] : 0n; }
  idOf(word, ...parts) { return digestOf([word, this.network, this.committee, ...parts]); }

  standingBond(account) {
    const leaving = this.state.unbondings.filter((row) => row.account === account);
    return this.balance(account, 'bonded') - sum(leaving.map((row) => row.amount));
  }

  needCredits(signer, amount) {
    refuseIf(this.balance(signer, 'free') < amount + this.feeFrom('free'), 'insufficient_credits');
  }

  addCredits(account, bucket, amount) {
    const [{ balances, nonces }, total] = [this.state, this.balance(account, bucket) + amount];
    balances.set(account, { ...balances.get(account), [bucket]: total });
    if (account !== ZERO && !nonces.has(account)) nonces.set(account, 0n);
  }

  emit(kind, fields, listedMoves = []) {
    const moves = [this.pendingFee, ...listedMoves].filter((move) => move?.[4]);
    this.pendingFee = null;
    for (const [source, sourceBucket, target, targetBucket, amount] of moves) {
      this.addCredits(source, sourceBucket, sourceBucket === 'minted' ? amount : -amount);
      this.addCredits(target, targetBucket, amount);
    }
    this.facts.push(encode({ kind, ...fields, moves }));
  }

  emitFor({ id, round }, kind, fields, moves) {
    this.emit(kind, { task: id, round, ...fields }, moves);
  }

  // Runs the items of an operation (execution 4), and tells whether all were accepted.
  runItems(items, action, { stopAtRefusal = false } = {}) {
    for (const [index, item] of items.entries()) {
      const reason = attempt(() => action(item));
      if (reason) this.refusedItems.push([index, reason]);
      if (reason && stopAtRefusal) break;
    }
    return this.refusedItems.length === 0;
  }

  // The facts so far become the next entry of the log (protocol 9).
  closeEntry() {
    const items = this.facts.splice(0);
    const header = { author: this.committee, position: this.state.position, previous: this.head,
      time_ms: this.now, root: merkleRoot(items) };
    this.head = digestOf(header);
    return { header, items };
  }
}
