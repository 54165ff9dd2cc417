// Polls, ballots and delegates (execution 6).
import { lock, relock, unlock } from './book.mjs';
import { same } from './cbor.mjs';
import { isSigned } from './statements.mjs';
import { count, cut, intern, join, max, MILLION, min, refuseIf, sha256, sorted, sum, toBytes, toInt,
  union, without, ZERO } from './values.mjs';

const NO_BALLOT = 255;
const votersOf = (poll) => cut(poll.keys, 32).map(intern);
const isWhole = (poll) => count(poll.choices) >= poll.terms.voters;
export const dueOf = (poll) =>
  (isWhole(poll) ? poll.ends_ms : min(poll.ends_ms, poll.opened_ms + 600_000n));
const isDue = ({ now }, poll) => now >= dueOf(poll);
const ballotsOf = (poll) => count(without([...poll.choices], NO_BALLOT));

function findPoll(book, id, pollster) {
  const poll = book.state.polls.find((other) => other.id === id);
  refuseIf(!poll || isDue(book, poll), 'unknown_poll');
  refuseIf(pollster && pollster !== poll.opener, 'not_pollster');
  return poll;
}

function checkVoters(book, poll, voters) {
  const all = [...votersOf(poll), ...voters];
  refuseIf(!same(all, union(all)) || count(all) > poll.terms.voters, 'wrong_voters');
  refuseIf(!voters.every((voter) => book.exists(voter)), 'unknown_account');
}

function enrol(book, poll, allVoters) {
  for (const voters of cut(allVoters, 256)) {
    const weights = voters.map((voter) => (poll.terms.voters ? 1n : book.standingBond(voter)));
    poll.keys = join([poll.keys, ...voters]);
    poll.weights = join([poll.weights, ...weights.map((weight) => toBytes(weight, 8))]);
    poll.choices = join([poll.choices, voters.map(() => NO_BALLOT)]);
    book.emit('voters_enrolled', { poll: poll.id, voters, weights });
  }
}

export function openPoll(book, opener, { terms, duration_ms, voters }, { nonce }) {
  const { state, rules, now } = book;
  const poll = { id: book.idOf('econode/poll', opener, nonce), opener, terms, opened_ms: now,
    ends_ms: now + duration_ms, keys: join([]), weights: join([]), choices: join([]) };
  refuseIf(new Set(terms.options).size < terms.options.length, 'options_repeat');
  checkVoters(book, poll, voters);
  if (terms.voters === 0n) {
    book.needCredits(opener, 1000n);
    refuseIf(book.batch.hasReadBonds, 'polls_busy');
    book.batch.hasReadBonds = true;
  }
  const first = terms.voters ? voters : sorted(state.nonces.keys())
    .filter((key) => book.standingBond(key) >= max(1n, rules.bond_min));
  const size = terms.voters || count(first);
  refuseIf(size === 0n || size > 10_000n, 'wrong_voters');
  poll.deposit = 1000n + 16n * size;
  refuseIf(sum([...state.polls, poll].map((each) => each.deposit)) > 2_000_000n, 'too_many_polls');
  const cost = size / 8n * rules.operation_fee;
  book.needCredits(opener, poll.deposit + cost);
  state.polls.push(poll);
  book.emit('poll_opened', { poll: poll.id, opener, terms, ends_ms: poll.ends_ms },
    [lock(opener, poll.deposit), [opener, 'free', ZERO, 'treasury', cost]]);
  enrol(book, poll, first);
}

export function nameVoters(book, signer, body) {
  const poll = findPoll(book, body.poll, signer);
  checkVoters(book, poll, body.voters);
  enrol(book, poll, body.voters);
}

export function withdrawPoll(book, signer, body) {
  const poll = findPoll(book, body.poll, signer);
  refuseIf(ballotsOf(poll), 'poll_has_ballots');
  endPoll(book, poll, true);
}

export function carryBallots(book, signer, body) {
  const poll = findPoll(book, body.poll);
  refuseIf(!isWhole(poll), 'voters_missing');
  const [enrolled, voters, choices] = [votersOf(poll), [], []];
  const isClean = book.runItems(body.ballots, ([voter, choice, signature]) => {
    const index = enrolled.indexOf(voter);
    if (index >= 0 && poll.choices[index] !== NO_BALLOT) return;
    refuseIf(++book.batch.ballots > 2048, 'polls_busy');
    refuseIf(index < 0, 'not_a_voter');
    refuseIf(!isSigned(book, 'ballot', voter, join([poll.id, [Number(choice)]]), signature)
      || choice >= count(poll.terms.options), 'invalid_ballot');
    poll.choices = Buffer.from(poll.choices).fill(Number(choice), index, index + 1);
    voters.push(voter);
    choices.push(choice);
  }, { stopAtRefusal: true });
  if (voters.length) book.emit('ballots_counted', { poll: poll.id, voters, choices });
  else if (isClean) book.refusedItems.push([0, 'ballot_counted']);
  if (!poll.choices.includes(NO_BALLOT)) poll.ends_ms = book.now;
}

function endPoll(book, poll, withdrawn) {
  const { opener, terms } = poll;
  const [voters, weights] = [votersOf(poll), cut(poll.weights, 8).map(toInt)];
  const choices = voters.map((voter, index) => (poll.choices[index] !== NO_BALLOT
    ? poll.choices[index] : poll.choices[voters.indexOf(book.state.delegates.get(voter))]));
  const tally = terms.options.map((_, at) => sum(weights.filter((_, i) => choices[i] === at)));
  const [best, voted, weight, ballots] = [max(...tally), sum(tally), sum(weights), ballotsOf(poll)];
  const leader = tally.indexOf(best);
  const wins = best * MILLION >= voted * terms.threshold_ppm
    && voted * MILLION >= weight * terms.turnout_ppm && !tally.includes(best, leader + 1);
  book.state.polls = without(book.state.polls, poll);
  book.emit('poll_ended', { poll: poll.id, opener, terms, roll: sha256(poll.keys), weight, ballots,
    voters: count(voters), delegated: count(without(choices, NO_BALLOT, undefined)) - ballots,
    winner: wins ? BigInt(leader) : null, withdrawn, tally }, [unlock(opener, poll.deposit)]);
}

export const endDuePolls = (book) =>
  book.state.polls.filter((poll) => isDue(book, poll)).forEach((poll) => endPoll(book, poll));

export function nameDelegate(book, account, { delegate }) {
  const [{ delegates }, former] = [book.state, book.state.delegates.get(account) ?? null];
  refuseIf(delegate === account || delegate === former, 'same_delegate');
  refuseIf(delegate && !book.exists(delegate), 'unknown_account');
  refuseIf(!former && delegates.size >= 100_000, 'too_many_polls');
  if (!former) book.needCredits(account, 64n);
  if (delegate) delegates.set(account, delegate);
  else delegates.delete(account);
  const move = relock(account, former ? 64n : 0n, delegate ? 64n : 0n);
  book.emit('delegate_named', { account, delegate }, [move]);
}
