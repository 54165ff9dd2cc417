// Deadlines stand still during an outage (execution 3, "Outages").
import { dueOf } from './polls.mjs';
import { max, min } from './values.mjs';

function postponeTask(task, delay) {
  const fields = ['deadline_ms', 'stage_deadline_ms', 'queued_ms', 'due_ms'];
  if (task.stage === 'lease') fields.push('lease_ms');
  if (task.checks_ms) fields.push('checks_ms');
  for (const field of fields) task[field] += delay;
  for (const [party, time] of task.beats) task.beats.set(party, time + delay);
}

export function excuseOutage(book, time) {
  const { tasks, unbondings, tabs, polls } = book.state;
  const deadlines = [...[...tasks, ...unbondings].map((each) => each.due_ms),
    ...tabs.map((tab) => tab.closes_ms || tab.ends_ms), ...polls.map(dueOf)];
  if (!deadlines.length) return;
  const left = max(0n, deadlines.reduce((a, b) => min(a, b)) - book.now);
  const gap = time - book.now;
  if (gap <= min(min(left, max(left / 2n, 4_000n)), 3_600_000n) + 6_000n) return;
  for (const task of tasks) postponeTask(task, gap + min(gap, 60_000n));
  for (const row of unbondings) row.due_ms += gap;
  for (const tab of tabs) {
    tab.ends_ms += gap;
    if (tab.closes_ms) tab.closes_ms += gap;
  }
  for (const poll of polls) {
    poll.opened_ms += gap;
    poll.ends_ms += gap;
  }
  book.emit('deadlines_postponed', { outage_ms: gap });
}
