// The steps of a batch (execution 3) and the frame of an operation (execution 4). Steps that are
// missing here act only on records for which `state.mjs` throws Unsupported.
import * as accounts from './accounts.mjs';
import * as bids from './bids.mjs';
import { attempt } from './book.mjs';
import { digestOf } from './cbor.mjs';
import * as cells from './cells.mjs';
import { movePrices } from './markets.mjs';
import { checkSupported, openTasks } from './opening.mjs';
import { excuseOutage } from './outages.mjs';
import * as polls from './polls.mjs';
import { takeSnapshot } from './reputation.mjs';
import { openStatement } from './statements.mjs';
import * as tabs from './tabs.mjs';
import { forItems, isBidding, lastOf } from './tasks.mjs';
import { max, min, sha256, sorted, unsupportedIf, ZERO } from './values.mjs';
import * as work from './work.mjs';

// Responses are free unless they are refused (economy, "Fees").
const RESPONSES = { carry_ballots: polls.carryBallots, close_tab: tabs.closeTab,
  commit_bids: forItems('bids', bids.commitBid), reveal_bids: forItems('bids', bids.revealBid),
  commit_work: forItems('works', work.commitWork), reveal_work: forItems('works', work.revealWork),
  heartbeat: forItems('beats', work.heartbeat, { response: false }) };
const OPERATIONS = { ...RESPONSES, transfer: accounts.transfer, transfers: accounts.transfers,
  pay_all: accounts.payAll, bond: accounts.bond, unbond: accounts.unbond, offer: accounts.offer,
  write_cell: cells.writeCell, name_writer: cells.nameWriter, prepay: cells.prepay,
  fund_tab: tabs.fundTab, claim_tab: tabs.claimTab, open_tasks: openTasks,
  open_poll: polls.openPoll, name_voters: polls.nameVoters, withdraw_poll: polls.withdrawPoll,
  name_delegate: polls.nameDelegate };
const CLOSE = { bid_commit: bids.closeBidCommit, bid_reveal: bids.closeBidReveal,
  lease: work.closeLease, work_commit: work.closeWorkCommit, work_reveal: work.closeWorkReveal };

function findPurse(book, signer, type) {
  if (book.balance(signer, 'free') >= book.rules.operation_fee) return 'free';
  const bondMayPay = type in RESPONSES || type === 'unbond' || type === 'claim_tab';
  return bondMayPay && book.standingBond(signer) >= book.rules.operation_fee ? 'bonded' : null;
}

function runOperation(book, statement) {
  const { signer, nonce, body } = openStatement(book, 'operation', ['nonce', 'body'], statement);
  const [{ type }, operation] = [body, sha256(statement)];
  unsupportedIf(!Object.hasOwn(OPERATIONS, type), `the operation ${type}`);
  if (book.state.nonces.get(signer) !== nonce - 1n || !findPurse(book, signer, type)) return;
  book.state.nonces.set(signer, nonce);
  function chargeFee(target) {
    const [purse, fee] = [findPurse(book, signer, type), book.rules.operation_fee];
    book.pendingFee = purse && fee ? [signer, purse, ZERO, target, fee] : null;
  }
  if (!(type in RESPONSES)) chargeFee('treasury');
  book.refusedItems = [];
  const reason = attempt(() => OPERATIONS[type](book, signer, body, { nonce, operation }))
    ?? book.refusedItems[0]?.[1];
  if (reason) {
    if (type in RESPONSES) chargeFee('burned');
    const detail = book.refusedItems.map((item) => item.join(' ')).join('; ').slice(0, 512);
    book.emit('rejected', { operation, account: signer, reason, detail });
  }
  if (book.pendingFee) book.emit('charged', { operation });
}

function advance(book) {
  const task = book.state.tasks.find(({ stage, waiting }) => stage !== 'queued' && !waiting.length);
  if (!task) return;
  CLOSE[task.stage](book, task);
  advance(book);
}

// Steps 3, 4, 6 and 10. Of their deadlines, the follower knows only that an auction stalls.
function passDeadlines(book) {
  const [{ unbondings, cells, tabs, tasks }, isDue] = [book.state, (time) => time <= book.now];
  unsupportedIf(unbondings.some((row) => isDue(row.due_ms)), 'a withdrawal that is due');
  unsupportedIf(cells.some((cell) => cell.ends_ms && isDue(cell.ends_ms)), 'a cell that expires');
  unsupportedIf(tabs.some((tab) => isDue(tab.closes_ms || tab.ends_ms)), 'a tab that is due');
  for (const task of tasks.filter(({ due_ms }) => isDue(due_ms))) {
    const due_ms = min(task.stage_deadline_ms, lastOf(book, task));
    unsupportedIf(!isBidding(task) || isDue(due_ms), `a deadline that passes in ${task.stage}`);
    Object.assign(task, { stalled_by: task.waiting, due_ms });
  }
}

export const batchDigest = ({ time_ms, operations }) =>
  digestOf(['econode/batch', time_ms, operations.map((statement) => sha256(statement))]);

// Returns the batch's entry.
export function executeBatch(book, batch) {
  const [{ state }, formerTime] = [book, book.now];
  state.tasks.forEach(checkSupported);
  book.batch = { digest: batchDigest(batch), ballots: 0, hasReadBonds: false };
  state.position += 1n;
  excuseOutage(book, batch.time_ms);
  state.time_ms = max(formerTime, batch.time_ms);
  accounts.moveRoll(book, formerTime);
  polls.endDuePolls(book);
  movePrices(book);
  passDeadlines(book);
  for (const statement of batch.operations) {
    runOperation(book, statement);
    advance(book);
  }
  const queued = state.tasks.filter((task) => task.stage === 'queued');
  for (const task of sorted(queued, ({ capability }) => capability)) bids.openAuction(book, task);
  takeSnapshot(book);
  polls.endDuePolls(book);
  accounts.shareTreasury(book);
  accounts.recordRoll(book);
  return book.closeEntry();
}
