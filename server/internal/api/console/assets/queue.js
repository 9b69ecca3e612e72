// One queue: its backlog in each partition, its dead letters, members and configs.

import { change, get, path } from './api.js';
import { chart } from './chart.js';
import { configValue } from './configs.js';
import { openDialog } from './dialog.js';
import { h, patch } from './dom.js';
import { count, plural, shorten } from './format.js';
import { jobsView } from './jobs.js';
import { href, link, navigate } from './page.js';
import { emptyState, figures, listing } from './parts.js';
import { backlogOf, delayedCount, givenUpBadge, oldestAge } from './queues.js';
import { redrive } from './redrive.js';
import { Trends } from './trend.js';
import { badge, button, notice, section } from './widgets.js';

/** @import { Page } from './page.js' */
/** @import { Queue, QueueConfig } from './types.js' */
/** @import { Column } from './widgets.js' */

/** @type {Column<Queue['partitions'][number]>[]} */
const partitionColumns = [
  { title: 'Partition', cell: (p) => link('topic', { name: p.topic, partition: p.partition, at: p.offset, order: 'oldest' }, `${shorten(p.topic, 60)} / ${p.partition}`) },
  { title: 'Offset', numeric: true, minor: true, cell: (p) => count(p.offset) },
  { title: 'Backlog', numeric: true, sort: (p) => p.backlog, cell: (p) => count(p.backlog) },
  { title: 'In flight', numeric: true, minor: true, cell: (p) => count(p.inFlight) },
  { title: 'Delayed', numeric: true, minor: true, cell: delayedCount },
  { title: 'Oldest', numeric: true, sort: (p) => p.oldestAgeMs, cell: oldestAge },
];

/** @type {Column<Queue['members'][number]>[]} */
const memberColumns = [
  { title: 'Client', cell: (m) => h('bdi', {}, shorten(m.clientId)) },
  { title: 'Member', minor: true, cell: (m) => h('code', {}, shorten(m.id)) },
  { title: 'Host', cell: (m) => m.host },
];

/** @type {Column<QueueConfig>[]} */
const configColumns = [
  { title: 'Name', wide: true, cell: (c) => [h('code', {}, c.name), h('div', { class: 'muted minor' }, c.documentation)] },
  { title: 'Value', cell: (c) => h('div', { class: 'setting' }, configValue(c), ' ', !c.default && badge('set', 'info')) },
];

/** @param {Page} page */
export function queueView(page) {
  if (page.parameter('topic')) jobsView(page);
  else overview(page);
}

/** @param {Page} page */
function overview(page) {
  const name = page.parameter('name');
  const parent = link('queues', {}, 'Queues');
  page.setTitle(name, { parent });
  const trends = new Trends();
  const summary = h('div', { class: 'stack' });
  const partitions = listing(page, partitionColumns, { empty: emptyState('The queue has no topics that you may see.') });
  const members = listing(page, memberColumns, { empty: emptyState('No Kafka client is running. Workers that use HTTP are not listed.') });
  const configs = listing(page, configColumns, { empty: emptyState('The configs need the permission DescribeConfigs on the group.') });

  page.poll(2000, async () => {
    /** @type {Queue} */
    const queue = await get(path`/queues/${name}`, {}, page.signal);
    trends.record([['Backlog', queue.backlog, queue.partitions.map(laneOf)], ['In flight', queue.inFlight], ['Delayed', queue.delayed]]);
    page.setTitle(name, {
      parent,
      actions: [
        page.mayChange(queue, 'Read') && queue.deadLetters > 0 && button('Redrive', () => redrive(page, name)),
        page.mayChange(queue, 'Delete') && button('Delete', () => deleteQueue(queue), 'danger'),
      ],
    });
    const series = ['Backlog', 'In flight', 'Delayed'].map((name) => ({ name, points: trends.points(name) }));
    patch(summary, warningsOf(queue), totalsOf(queue, trends), listsOf(queue), chart('Messages', series, count), outcomesOf(queue));
    partitions.update(queue.partitions);
    members.update(queue.members);
    configs.update(queue.configs?.toSorted((a, b) => Number(a.default) - Number(b.default)) ?? []);
    if (!summary.isConnected) page.show(summary, section('Partitions', partitions.element), section('Members', members.element), section('Configs', configs.element));
  });
}

/**
 * Messages that are delayed or in flight do not wait for a worker.
 * @param {Queue['partitions'][number]} p
 */
function laneOf(p) {
  const lag = Math.max(0, p.backlog - p.delayed - p.inFlight);
  return { done: p.accepted + p.failed + p.cancelled + p.inFlight, lag, age: lag > 0 ? p.oldestAgeMs : -1 };
}

/** @param {Queue} queue */
function warningsOf({ problem, dying, expired, failed, deadLetterTopic, deadLetters }) {
  return [
    problem && notice('bad', `Dead letters cannot be stored (${count(dying)} waiting).`, shorten(problem, 600)),
    deadLetters > 0 && notice('warn', `The queue has given up ${plural(deadLetters, 'message')}.`, 'Remove the cause of the errors, and then redrive the dead letters.'),
    failed > 0 && !deadLetterTopic && notice('bad', `The queue has given up ${plural(failed, 'message')}.`, 'Either you lack Read on its dead-letter topic, or it has none. If it has none, keep the next ones with stela queue alter --dead-letters.'),
    expired > 0 && notice('warn', `Retention has removed records before they were settled (${count(expired)}).`, 'Add workers, raise the retention of the topic, or set share.retention.hold.enable.'),
  ];
}

/**
 * @param {Queue} queue
 * @param {Trends} trends
 */
function totalsOf(queue, trends) {
  const topic = queue.deadLetterTopic;
  return figures(
    ['Backlog', backlogOf(queue)],
    ['In flight', count(queue.inFlight)],
    ['Delayed', delayedCount(queue)],
    ['Oldest', oldestAge(queue)],
    ['Catches up', (queue.backlog === 0 && givenUpBadge(queue)) || trends.outlook('Backlog', doubtOf(queue))],
    ['Dead letters', topic ? [count(queue.deadLetters), h('span', { class: 'muted' }, link('topic', { name: topic }, 'Browse'))] : '–'],
  );
}

/**
 * Says why a small backlog is no good news, or returns false.
 * @param {Queue} queue
 */
function doubtOf({ topicsHidden, topics, expired }) {
  if (expired > 0) return badge(`${plural(expired, 'record')} removed unread`, 'warn');
  if (topicsHidden) return badge('unknown: hidden topics');
  return topics.length === 0 && badge('no topic');
}

/** @param {Queue} queue */
function listsOf({ name, topics, deadLetterTopic }) {
  const lists = topics.map((topic) => link('queue', { name, topic }, `Waiting in ${shorten(topic, 60)}`));
  return h('div', { class: 'row links' }, lists, deadLetterTopic && link('queue', { name, topic: deadLetterTopic }, 'Dead letters and their errors'));
}

/** @param {Queue} queue */
function outcomesOf({ accepted, retried, failed, cancelled, removed }) {
  return h('div', { class: 'muted' }, `Since the queue was created or reset: ${count(accepted)} accepted, ${count(retried)} retried, ${count(failed)} given up, ${count(cancelled)} cancelled, ${count(removed)} removed by compaction or erasure.`);
}

/** @param {Queue} queue */
function deleteQueue({ name }) {
  openDialog({
    title: `Delete ${name}`,
    content: h('p', {}, 'This deletes the queue with its configs. Its topics and dead letters stay. If a worker declares it again, it continues where it was.'),
    async preview(signal) {
      /** @type {Queue} */
      const { backlog } = await get(path`/queues/${name}`, {}, signal);
      return { content: h('p', {}, `It abandons its backlog of ${plural(backlog, 'message')}.`) };
    },
    confirm: name,
    action: 'Delete queue',
    async submit() {
      await change('DELETE', path`/queues/${name}`);
      navigate(href('queues'), notice('good', `The queue ${shorten(name)} is deleted.`));
    },
  });
}
