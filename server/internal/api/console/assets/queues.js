// The list of queues.

import { get, root } from './api.js';
import { count, duration, shorten } from './format.js';
import { link } from './page.js';
import { emptyState, listing } from './parts.js';
import { Trends } from './trend.js';
import { badge } from './widgets.js';

/** @import { Page } from './page.js' */
/** @import { QueueCounts, QueueSummary } from './types.js' */
/** @import { Column } from './widgets.js' */

/** @param {QueueCounts} counts */
export function oldestAge(counts) {
  return counts.backlog > 0 ? duration(counts.oldestAgeMs) : '–';
}

/** @param {QueueSummary} queue */
export function backlogOf({ backlog, topicsHidden }) {
  if (!topicsHidden) return count(backlog);
  return backlog > 0 ? `at least ${count(backlog)}` : 'unknown';
}

/** @param {QueueCounts} counts */
export function delayedCount({ delayed, delayedIncomplete }) {
  if (!delayedIncomplete) return count(delayed);
  return delayed > 0 ? `at least ${count(delayed)}` : 'unknown';
}

/**
 * Marks a queue whose failed messages wait for a redrive, or were not kept.
 * @param {QueueSummary} queue
 */
export function givenUpBadge({ deadLetterTopic, deadLetters, failed }) {
  const messages = deadLetterTopic ? deadLetters : failed;
  return messages > 0 && badge(`${count(messages)} given up`, deadLetterTopic ? 'warn' : 'bad');
}

/** @param {QueueSummary} queue */
function nameOf(queue) {
  const warning = queue.problem ? badge('stuck', 'bad') : queue.expired > 0 && badge('expired', 'warn');
  return [link('queue', { name: queue.name }, queue.name), ' ', warning, ' ', givenUpBadge(queue)];
}

/** @param {Page} page */
export function queuesView(page) {
  page.setTitle('Queues');
  const trends = new Trends();
  /** @type {Column<QueueSummary>[]} */
  const columns = [
    { title: 'Name', sort: (q) => q.name, cell: nameOf },
    { title: 'Topics', minor: true, cell: (q) => shorten(q.topics.join(', '), 80) },
    { title: 'Backlog', numeric: true, sort: (q) => q.backlog, cell: backlogOf },
    { title: 'Trend', minor: true, cell: (q) => trends.sparkline(q.name) },
    { title: 'In flight', numeric: true, minor: true, sort: (q) => q.inFlight, cell: (q) => count(q.inFlight) },
    { title: 'Delayed', numeric: true, minor: true, sort: (q) => q.delayed, cell: delayedCount },
    { title: 'Oldest', numeric: true, minor: true, sort: (q) => q.oldestAgeMs, cell: oldestAge },
    { title: 'Dead letters', numeric: true, sort: (q) => q.deadLetters, cell: (q) => (q.deadLetterTopic ? count(q.deadLetters) : '–') },
  ];
  const list = listing(page, columns, {
    empty: emptyState('There are no queues that you may see. Create one:', `stela queue create mailer --topic mail --http ${location.origin}${root.replace(/\/console$/, '')}${page.connectionFlags}`),
    search: { label: 'Filter by queue or topic', textOf: (q) => `${q.name} ${q.topics.join(' ')}` },
  });
  page.show(list.element);
  page.poll(3000, async () => {
    /** @type {{ queues: QueueSummary[] }} */
    const { queues } = await get('/queues', {}, page.signal);
    trends.record(queues.map((q) => [q.name, q.backlog]));
    list.update(queues);
  });
}
