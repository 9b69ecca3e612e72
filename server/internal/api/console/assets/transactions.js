// The open transactions, and what they hold back.

import { get } from './api.js';
import { h, patch } from './dom.js';
import { count, duration, plural, shorten } from './format.js';
import { link } from './page.js';
import { emptyState, listing } from './parts.js';
import { badge, notice } from './widgets.js';

/** @import { Page } from './page.js' */
/** @import { HeldPartition, Transaction } from './types.js' */
/** @import { Column } from './widgets.js' */

const maxPartitions = 20;

/** @type {Column<Transaction>[]} */
const columns = [
  { title: 'Transactional id', sort: (t) => t.id, cell: (t) => h('bdi', {}, shorten(t.id)) },
  { title: 'State', minor: true, cell: (t) => (t.state === 'Ongoing' ? badge('open', 'info') : badge(t.state === 'PrepareCommit' ? 'committing' : 'aborting', 'warn')) },
  { title: 'Age', numeric: true, sort: (t) => t.ageMs, cell: (t) => duration(t.ageMs) },
  { title: 'Aborted in', numeric: true, minor: true, cell: (t) => t.state === 'Ongoing' && duration(Math.max(0, t.timeoutMs - t.ageMs)) },
  { title: 'Holds back', cell: (t) => heldBack(t.partitions) },
];

/** @param {HeldPartition[]} partitions */
function heldBack(partitions) {
  const held = partitions.filter((p) => p.openOffset >= 0);
  const lines = held.slice(0, maxPartitions).map((p) => h(
    'div',
    {},
    link('topic', { name: p.topic, partition: p.partition, at: p.openOffset, order: 'oldest' }, `${shorten(p.topic, 60)} / ${p.partition}`),
    h('span', { class: 'muted' }, `: ${plural(p.nextOffset - p.openOffset, 'record')} from offset ${count(p.openOffset)}`),
  ));
  return held.length === 0 ? 'no topic that you may see' : [...lines, held.length > maxPartitions && `and ${plural(held.length - maxPartitions, 'more partition')}`];
}

/** @param {Page} page */
export function transactionsView(page) {
  page.setTitle('Transactions');
  const list = listing(page, columns, {
    search: { label: 'Filter by id or topic', textOf: (t) => `${t.id} ${t.partitions.map((p) => p.topic).join(' ')}` },
  });
  const rest = h('div');
  const command = `kafka-transactions.sh --bootstrap-server ${page.viewer.kafka ?? '127.0.0.1:9092'} list`;
  page.show(h('p', { class: 'muted' }, "Consumers with read_committed wait at an open transaction's first record, even for the records of other producers."), list.element, rest);
  page.poll(2000, async () => {
    /** @type {{ transactions: Transaction[], heldByOthers: HeldPartition[] }} */
    const { transactions, heldByOthers } = await get('/transactions', {}, page.signal);
    list.update(transactions);
    list.element.hidden = transactions.length === 0;
    if (heldByOthers.length > 0) {
      patch(rest, notice('warn', 'Transactions that you may not see hold back these partitions.', heldBack(heldByOthers)));
    } else {
      const none = 'No transaction is open in the topics that you may see. This lists the ended ones too:';
      patch(rest, transactions.length === 0 && emptyState(none, command));
    }
  });
}
