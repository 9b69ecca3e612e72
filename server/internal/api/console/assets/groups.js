// The list of consumer groups.

import { get } from './api.js';
import { count, shorten } from './format.js';
import { link } from './page.js';
import { emptyState, listing } from './parts.js';
import { Trends } from './trend.js';
import { badge } from './widgets.js';

/** @import { Page } from './page.js' */
/** @import { GroupSummary } from './types.js' */
/** @import { Column } from './widgets.js' */

/** @param {string} state */
export function stateBadge(state) {
  return state === 'Stable' ? badge('stable', 'good') : state === 'Empty' ? badge('no members') : badge('rebalancing', 'warn');
}

/** @param {Page} page */
export function groupsView(page) {
  page.setTitle('Groups');
  const trends = new Trends();
  /** @type {Column<GroupSummary>[]} */
  const columns = [
    { title: 'Name', sort: (g) => g.name, cell: (g) => (g.lag === undefined ? shorten(g.name) : link('group', { name: g.name }, g.name)) },
    { title: 'State', sort: (g) => g.state, cell: (g) => stateBadge(g.state) },
    { title: 'Topics', minor: true, cell: (g) => shorten(g.topics?.join(', ') ?? '', 80) },
    { title: 'Members', numeric: true, minor: true, sort: (g) => g.members ?? -1, cell: (g) => g.members },
    { title: 'Lag', numeric: true, sort: (g) => g.lag ?? -1, cell: (g) => g.lag !== undefined && count(g.lag) },
    { title: 'Trend', minor: true, cell: (g) => trends.sparkline(g.name) },
    { title: 'Catches up', minor: true, cell: (g) => trends.outlook(g.name) },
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
