// One consumer group: its lag in each partition, and its members.

import { change, get, path } from './api.js';
import { openDialog } from './dialog.js';
import { h, patch } from './dom.js';
import { count, duration, plural, shorten } from './format.js';
import { doubtOf, lagText, stateBadge } from './groups.js';
import { href, link, navigate } from './page.js';
import { emptyState, figures, listing } from './parts.js';
import { resetOffsets } from './reset.js';
import { Trends } from './trend.js';
import { button, notice, section } from './widgets.js';

/** @import { Page } from './page.js' */
/** @import { Lane } from './trend.js' */
/** @import { Group, GroupPartition } from './types.js' */
/** @import { Column } from './widgets.js' */

/** @param {GroupPartition} p */
const idOf = (p) => `${p.topic} ${p.partition}`;
/** @param {GroupPartition} p */
const laneOf = (p) => ({ done: p.offset, lag: p.lag, age: p.oldestAgeMs });
/** @param {GroupPartition} p */
const gapsOf = (p) => (p.offset < 0 ? { uncommitted: Number(p.nextOffset > 0) } : { missed: Math.max(0, p.firstOffset - p.offset) });

/** @param {Page} page */
export function groupView(page) {
  const name = page.parameter('name');
  const parent = link('groups', {}, 'Groups');
  page.setTitle(name, { parent });
  const trends = new Trends();
  const totals = h('div', { class: 'stack' });
  /** @type {Map<string | undefined, string>} */
  let clients = new Map();
  /** @type {Column<GroupPartition>[]} */
  const columns = [
    {
      title: 'Partition',
      cell: (p) => link('topic', { name: p.topic, partition: p.partition, at: Math.max(p.firstOffset, p.offset), order: 'oldest' }, `${shorten(p.topic, 60)} / ${p.partition}`),
    },
    { title: 'Client', minor: true, cell: (p) => shorten(clients.get(p.member) ?? '', 40) },
    { title: 'Offset', numeric: true, minor: true, cell: (p) => (p.offset < 0 ? 'none' : count(p.offset)) },
    { title: 'End', numeric: true, minor: true, cell: (p) => count(p.nextOffset) },
    { title: 'Lag', numeric: true, sort: (p) => p.lag, cell: (p) => count(p.lag) },
    { title: 'Oldest', numeric: true, minor: true, sort: (p) => p.oldestAgeMs, cell: (p) => (p.oldestAgeMs > 0 ? duration(p.oldestAgeMs) : '–') },
    { title: 'Trend', minor: true, cell: (p) => trends.sparkline(idOf(p)) },
    { title: 'Catches up', cell: (p) => trends.outlook(idOf(p), doubtOf(gapsOf(p), true)) },
  ];
  const partitions = listing(page, columns, { empty: emptyState('The group has no offsets in topics that you may see.') });
  /** @type {Column<Group['members'][number] & { partitions: number }>[]} */
  const memberColumns = [
    { title: 'Client', cell: (m) => h('bdi', {}, shorten(m.clientId)) },
    { title: 'Member', minor: true, cell: (m) => h('code', {}, shorten(m.instanceId ?? m.id)) },
    { title: 'Host', cell: (m) => m.host },
    { title: 'Partitions', numeric: true, cell: (m) => m.partitions },
  ];
  const members = listing(page, memberColumns, { empty: emptyState('No consumer is running.') });

  page.poll(2000, async () => {
    /** @type {Group} */
    const group = await get(path`/groups/${name}`, {}, page.signal);
    const lag = group.partitions.reduce((sum, p) => sum + p.lag, 0);
    trends.record([['', lag, group.partitions.map(laneOf)], ...group.partitions.map((p) => /** @type {[string, number, Lane[]]} */ ([idOf(p), p.lag, [laneOf(p)]]))]);
    clients = new Map(group.members.map((m) => [m.id, m.clientId]));
    page.setTitle(name || '(empty name)', {
      parent,
      badges: [stateBadge(group.state), group.displayOnly && link('services', {}, 'belongs to a service')],
      actions: [
        page.mayChange(group, 'Read') && !group.displayOnly && button('Reset offsets', () => resetOffsets(group).catch(page.report)),
        page.mayChange(group, 'Delete') && button('Delete', () => deleteGroup(name), 'danger'),
      ],
    });
    const hasPartitions = group.partitions.length > 0;
    patch(totals, warningsOf(group), figures(
      ['Lag', [lagText(lag, group, hasPartitions), hasPartitions && trends.sparkline('')]],
      ['Catches up', trends.outlook('', doubtOf(group, hasPartitions))],
      ['Members', group.members.length],
    ));
    partitions.update(group.partitions);
    const owned = Map.groupBy(group.partitions, (p) => p.member);
    members.update(group.members.map((m) => ({ ...m, partitions: owned.get(m.id)?.length ?? 0 })));
    if (!totals.isConnected) page.show(totals, section('Partitions', partitions.element), section('Members', members.element));
  });
}

/** @param {Group} group */
function warningsOf({ missed, topicsHidden, displayOnly }) {
  return [
    Boolean(missed) && notice(
      'warn', `Up to ${plural(missed ?? 0, 'record')} left the log before the group had read them.`,
      'Retention or a deletion has removed them, and the lag does not count them.',
    ),
    topicsHidden && notice('plain', 'The group also reads topics that you may not see.', 'Its lag there is unknown.'),
    displayOnly && h('p', { class: 'muted' }, 'These offsets are a second or two old. The page of the service has its current lag.'),
  ];
}

/** @param {string} name */
function deleteGroup(name) {
  openDialog({
    title: `Delete ${name}`,
    content: h('p', {}, 'This deletes the group with its offsets. A consumer that joins it again starts where its auto.offset.reset says.'),
    confirm: name,
    action: 'Delete group',
    async submit() {
      await change('DELETE', path`/groups/${name}`);
      navigate(href('groups'), notice('good', `The group ${shorten(name)} is deleted.`));
    },
  });
}
