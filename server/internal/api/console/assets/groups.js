// The list of consumer groups.

import { get } from './api.js';
import { h } from './dom.js';
import { count, plural, shorten } from './format.js';
import { link } from './page.js';
import { emptyState, listing } from './parts.js';
import { Trends } from './trend.js';
import { badge } from './widgets.js';

/** @import { Page } from './page.js' */
/** @import { GroupSummary, LagGaps } from './types.js' */
/** @import { Column } from './widgets.js' */

/** @param {string} state */
export function stateBadge(state) {
  return state === 'Stable' ? badge('stable', 'good') : state === 'Empty' ? badge('no members') : badge('rebalancing', 'warn');
}

/**
 * Says why a small lag is no good news, or returns false.
 * @param {LagGaps} gaps
 * @param {boolean} hasPartitions
 */
export function doubtOf({ missed, topicsHidden, uncommitted }, hasPartitions) {
  if (missed) return badge(`up to ${plural(missed, 'record')} removed unread`, 'warn');
  if (topicsHidden) return badge('unknown: hidden topics');
  return (!hasPartitions || Boolean(uncommitted)) && badge('unknown: no offset');
}

/**
 * @param {number} lag
 * @param {LagGaps} gaps
 * @param {boolean} hasPartitions
 */
export function lagText(lag, { topicsHidden }, hasPartitions) {
  if (!hasPartitions || (topicsHidden && lag === 0)) return 'unknown';
  return topicsHidden ? `at least ${count(lag)}` : count(lag);
}

/** @param {Page} page */
export function groupsView(page) {
  page.setTitle('Groups');
  const trends = new Trends();
  /** @type {Column<GroupSummary>[]} */
  const columns = [
    { title: 'Name', wide: true, sort: (g) => g.name, cell: nameOf },
    { title: 'State', sort: (g) => g.state, cell: (g) => stateBadge(g.state) },
    { title: 'Topics', minor: true, cell: (g) => shorten(g.topics?.join(', ') ?? '', 80) },
    { title: 'Members', numeric: true, minor: true, sort: (g) => g.members ?? -1, cell: (g) => g.members },
    { title: 'Lag', numeric: true, sort: (g) => g.lag ?? -1, cell: lagOf },
    { title: 'Trend', minor: true, cell: (g) => trends.sparkline(g.name) },
    { title: 'Catches up', cell: (g) => trends.outlook(g.name, doubtOf(g, g.topics !== undefined)) },
  ];
  const list = listing(page, columns, {
    empty: emptyState('There are no consumer groups that you may see. Start one:', `stela consume orders --group billing${page.connectionFlags}`),
    search: { label: 'Filter by group or topic', textOf: (g) => `${g.name} ${g.topics?.join(' ') ?? ''}` },
  });
  page.show(list.element);
  page.poll(3000, async () => {
    /** @type {{ groups: GroupSummary[] }} */
    const { groups } = await get('/groups', {}, page.signal);
    trends.record(groups.map((g) => [g.name, g.lag ?? -1, g.lags?.map((lag, i) => ({ done: g.offsets?.[i] ?? -1, lag, age: g.oldestAgesMs?.[i] ?? 0 }))]));
    list.update(groups);
  });
}

/** @param {GroupSummary} group */
function nameOf({ name, lag, displayOnly }) {
  const service = displayOnly && h('small', {}, ' ', link('services', {}, 'of a service'));
  return [lag === undefined ? shorten(name) : link('group', { name }, name), service];
}

/** @param {GroupSummary} group */
function lagOf(group) {
  return [h('span', { class: 'muted phone' }, 'lag '), lagText(group.lag ?? 0, group, group.topics !== undefined)];
}
