// One topic: its messages, partitions and configs.

import { change, get, path } from './api.js';
import { configsTab } from './configs.js';
import { openDialog } from './dialog.js';
import { h } from './dom.js';
import { count, plural, shorten } from './format.js';
import { messagesTab } from './messages.js';
import { href, link, navigate, reload } from './page.js';
import { listing, tabs } from './parts.js';
import { produce } from './produce.js';
import { startOver } from './shown.js';
import { changeNotice, recordCount, topicBadges, topicSize } from './topics.js';
import { badge, button, field, notice } from './widgets.js';

/** @import { Page } from './page.js' */
/** @import { GroupSummary, Partition, Queue, QueueSummary, Topic } from './types.js' */
/** @import { Column } from './widgets.js' */
/** @typedef {{ element: Node, update?: (topic: Topic) => void }} Tab */

/** @param {Page} page */
export function topicView(page) {
  const name = page.parameter('name');
  const current = page.parameter('tab') || 'messages';
  const parent = link('topics', {}, 'Topics');
  page.setTitle(name, { parent });
  /** @type {Tab | undefined} */
  let tab;
  let id = '';
  page.poll(3000, async () => {
    /** @type {Topic} */
    const topic = await get(path`/topics/${name}`, {}, page.signal);
    if (id && id !== topic.id) {
      startOver(name);
      return;
    }
    id = topic.id;
    const { summary } = topic;
    const facts = `${plural(summary.partitions, 'partition')} · ${recordCount(summary)} record${summary.records === 1 ? '' : 's'} · ${topicSize(summary)}`;
    page.setTitle(name, {
      parent,
      badges: [topicBadges(summary), h('span', { class: 'muted' }, facts)],
      actions: !summary.internal && [
        !summary.closed && page.mayChange(topic, 'Write') && button('Produce', () => produce(topic), 'primary'),
        page.mayChange(topic, 'Delete') && button('Delete', () => deleteTopic(topic), 'danger'),
      ],
    });
    if (!tab) {
      tab = (current === 'partitions' ? partitionsTab : current === 'configs' ? configsTab : messagesTab)(page, topic);
      page.show(tabs('topic', { name }, ['Messages', 'Partitions', 'Configs'], current), tab.element);
    }
    tab.update?.(topic);
  });
}

/**
 * Says what each queue would lose with a topic.
 * @param {string} topic
 * @param {AbortSignal} signal
 */
async function queueLosses(topic, signal) {
  /** @type {{ queues: QueueSummary[] }} */
  const { queues } = await get('/queues', {}, signal);
  const texts = [];
  for (const { name, topics, deadLetterTopic, deadLetters } of queues) {
    if (deadLetterTopic === topic && deadLetters > 0) texts.push(`The queue ${shorten(name)} loses ${plural(deadLetters, 'dead letter')}.`);
    if (!topics.includes(topic)) continue;
    /** @type {Queue} */
    const { partitions } = await get(path`/queues/${name}`, {}, signal);
    const backlog = partitions.filter((p) => p.topic === topic).reduce((sum, p) => sum + p.backlog, 0);
    const loss = backlog > 0 ? `loses ${plural(backlog, 'unsettled message')}` : 'reads this topic';
    texts.push(`The queue ${shorten(name)} ${loss}.`);
  }
  return texts;
}

/**
 * Names the groups that read a topic, and those that have stopped.
 * @param {string} topic
 * @param {AbortSignal} signal
 */
async function groupLosses(topic, signal) {
  /** @type {{ groups: GroupSummary[] }} */
  const { groups } = await get('/groups', {}, signal);
  const readers = groups.filter((group) => group.topics?.includes(topic));
  /** @type {(label: string, some: GroupSummary[]) => string[]} */
  const name = (label, some) => (some.length > 0 ? [`${label}: ${shorten(some.map((g) => g.name).join(', '), 600)}.`] : []);
  return [
    ...name('Groups that are reading it', readers.filter((group) => group.members)),
    ...name('Stopped groups that lose their offsets', readers.filter((group) => !group.members)),
    ...name('Groups whose topics you may not see', groups.filter((group) => group.members === undefined)),
  ];
}

/** @param {Topic} topic */
function deleteTopic({ name }) {
  openDialog({
    title: `Delete ${name}`,
    content: h('p', {}, 'This deletes the topic, its records and the offsets of its groups. Queues lose the messages and dead letters in it. It cannot be undone.'),
    async preview(signal) {
      /** @type {Topic} */
      const { summary } = await get(path`/topics/${name}`, {}, signal);
      const losses = (await Promise.all([
        groupLosses(name, signal).catch(() => ['The groups that read it could not be listed.']),
        queueLosses(name, signal).catch(() => ['The unsettled messages of its queues could not be counted.']),
      ])).flat();
      return { content: [h('p', {}, `The topic has ${plural(summary.records, 'record')}.`), ...losses.map((text) => notice('warn', text))] };
    },
    confirm: name,
    action: 'Delete topic',
    async submit() {
      await change('DELETE', path`/topics/${name}`);
      navigate(href('topics'), notice('good', `The topic ${name} is deleted.`));
    },
  });
}

/**
 * @param {Page} page
 * @param {Topic} topic
 * @returns {Tab}
 */
function partitionsTab(page, topic) {
  /** @type {Column<Partition>[]} */
  const columns = [
    { title: 'Partition', sort: (p) => p.partition, cell: (p) => link('topic', { name: topic.name, partition: p.partition }, String(p.partition)) },
    { title: 'Leader', cell: (p) => (p.leader < 0 ? badge('none', 'bad') : `node ${p.leader}`) },
    { title: 'In sync', cell: (p) => badge(`${p.inSync.length} of ${p.replicas.length}`, p.inSync.length < p.replicas.length ? 'warn' : 'good') },
    { title: 'Shard', numeric: true, minor: true, cell: (p) => p.shard },
    { title: 'First offset', numeric: true, minor: true, sort: (p) => p.firstOffset, cell: (p) => count(p.firstOffset) },
    { title: 'Next offset', numeric: true, sort: (p) => p.nextOffset, cell: (p) => count(p.nextOffset) },
  ];
  const list = listing(page, columns, {});
  const mayAdd = page.mayChange(topic, 'Alter') && !topic.summary.eventStore && !topic.summary.internal;
  return {
    element: h('div', { class: 'stack tight' }, list.element, mayAdd && h('div', {}, button('Add partitions', () => addPartitions(topic)))),
    update: ({ partitions }) => list.update(partitions),
  };
}

/** @param {Topic} topic */
function addPartitions({ name, partitions }) {
  const total = h('input', { type: 'number', min: partitions.length + 1, value: partitions.length + 1, required: true });
  openDialog({
    title: `Add partitions to ${name}`,
    content: [
      field('Total number of partitions', total),
      h('p', {}, "Most keys then move to another partition, so a key's new records may overtake its old ones. Partitions cannot be removed."),
    ],
    confirm: name,
    action: 'Add partitions',
    submit: async () => reload(changeNotice('The partitions are added.', await change('PATCH', path`/topics/${name}`, { partitions: Number(total.value) }))),
  });
}
