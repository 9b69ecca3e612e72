// The unsettled messages of a queue in one topic, or its dead letters.

import { change, get, path } from './api.js';
import { previewOf } from './decoded.js';
import { openDialog } from './dialog.js';
import { h, patch } from './dom.js';
import { count, shorten } from './format.js';
import { href, link, navigate, reload } from './page.js';
import { emptyState, listing } from './parts.js';
import { timeCell } from './record.js';
import { redriveOne } from './redrive.js';
import { button, field, form, notice } from './widgets.js';

/** @import { Page } from './page.js' */
/** @import { Job, Queue } from './types.js' */
/** @import { Column } from './widgets.js' */

const pageSize = 50;

/** @param {Page} page */
export function jobsView(page) {
  const [name, topic] = [page.parameter('name'), page.parameter('topic')];
  const parent = link('queue', { name }, shorten(name, 60));
  const start = { partition: page.parameter('partition') || '0', offset: page.parameter('offset') || '0' };
  const [partition, offset] = [h('input', { type: 'number', min: '0', value: start.partition }), h('input', { type: 'number', min: '0', value: start.offset })];
  const jump = () => navigate(href('queue', { name, topic, partition: partition.value, offset: offset.value }));
  const more = h('div');
  /** @type {{ element: Node, update: (jobs: Job[]) => void } | undefined} */
  let list;
  page.setTitle(topic, { parent });

  page.poll(5000, async () => {
    if (!list) {
      /** @type {Queue} */
      const queue = await get(path`/queues/${name}`, {}, page.signal);
      page.setTitle(`${queue.deadLetterTopic === topic ? 'Dead letters' : 'Messages'} in ${topic}`, { parent });
      list = listing(page, columnsOf(page, queue, topic), { empty: emptyState('Nothing is waiting here.') });
      page.show(form('card toolbar', jump, field('From partition', partition), field('From offset', offset), h('button', {}, 'Jump')), list.element, more);
    }
    /** @type {{ messages: Job[] }} */
    const { messages } = await get(path`/topics/${topic}/queues/${name}/messages`, { ...start, limit: pageSize + 1 }, page.signal);
    const next = messages[pageSize];
    list.update(messages.slice(0, pageSize));
    patch(more, next && link('queue', { name, topic, partition: next.partition, offset: next.offset }, 'Next page'));
  });
}

/**
 * @param {Page} page
 * @param {Queue} queue
 * @param {string} topic
 * @returns {Column<Job>[]}
 */
function columnsOf(page, queue, topic) {
  const areLetters = queue.deadLetterTopic === topic;
  /** @param {Job} job */
  const actionsOf = (job) => h('div', { class: 'row' },
    areLetters && button('Redrive', () => redriveOne(queue.name, job), 'small'),
    job.state !== 'in-flight' && button(areLetters ? 'Discard' : 'Cancel', () => cancel(queue.name, topic, job), 'small'));
  return [
    { title: 'Position', cell: (job) => link('topic', { name: topic, partition: job.partition, at: job.offset, order: 'oldest' }, `${job.partition} / ${count(job.offset)}`) },
    { title: 'Key', minor: true, cell: (job) => h('code', { class: 'job-key' }, previewOf(job, 'key', '')) },
    { title: 'Value', wide: true, cell: valueOf },
    { title: 'Failures', numeric: true, minor: true, cell: (job) => count(job.failures) },
    areLetters ? { title: 'Error', wide: true, cell: (job) => h('bdi', {}, shorten(job.error ?? '', 300)) } : { title: 'State', cell: (job) => [job.state, job.due && h('div', { class: 'muted' }, 'due ', timeCell(job.due))] },
    ...(page.mayChange(queue, 'Read') ? [{ title: 'Actions', cell: actionsOf }] : []),
  ];
}

/** @param {Job} job */
function valueOf(job) {
  return h('code', {}, previewOf(job, 'value', job.state === 'dead' && job.key === null ? 'no copy' : 'none'));
}

/**
 * @param {string} name
 * @param {string} topic
 * @param {Job} job
 */
function cancel(name, topic, job) {
  const isLetter = job.state === 'dead';
  const action = isLetter ? 'Discard dead letter' : 'Cancel message';
  const { partition, offset } = job;
  const route = path`/topics/${topic}/queues/${name}/messages`;
  const loss = job.state === 'dying' ? 'will not store a dead letter for' : 'will not deliver';
  const effect = isLetter ? 'No redrive will return this letter.' : `This queue ${loss} the message.`;
  openDialog({
    title: `${action} ${partition} / ${count(offset)}`,
    content: h('p', {}, effect, ' The topic keeps the record.'),
    // The message is read again, so that the dialog does not keep data that is erased while it is open.
    async preview(signal) {
      /** @type {{ messages: Job[] }} */
      const { messages: [current] } = await get(route, { partition, offset, limit: 1 }, signal);
      if (current?.partition === partition && current.offset === offset) return { content: h('pre', {}, valueOf(current)) };
      return { content: notice('info', 'This message has left the queue.'), isImpossible: true };
    },
    action,
    dismiss: 'Keep it',
    async submit() {
      await change('DELETE', route + path`/${String(partition)}/${String(offset)}`);
      reload(notice('good', isLetter ? 'The dead letter is discarded.' : 'The message is cancelled.'));
    },
  });
}
