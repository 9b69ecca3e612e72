// The list of services, with what needs an operator.

import { Causes, reasonOf } from './causes.js';
import { Discovery } from './discovery.js';
import { h, patch } from './dom.js';
import { clockTime } from './effects.js';
import { duration, plural, shorten } from './format.js';
import { link } from './page.js';
import { emptyState, listing } from './parts.js';
import {
  databaseProblems, instancesBadge, isListed, isReported, itemsOf, lagBadge, lagCount, lagOf, problemCount, totalsOf,
} from './service_state.js';
import { storyForm } from './story.js';
import { badge, notice } from './widgets.js';

/** @import { Explanation } from './causes.js' */
/** @import { Service } from './discovery.js' */
/** @import { Page } from './page.js' */
/** @import { Lag, Listed } from './service_state.js' */
/** @import { Column } from './widgets.js' */

/** @typedef {Service & ReturnType<typeof totalsOf> & { lag: Lag }} Row */

/** @type {Column<Row>[]} */
const columns = [
  {
    title: 'Service', wide: true, sort: (s) => s.name,
    cell: (s) => [link('service', { name: s.name }, s.name), !s.topic && h('small', {}, ' read model')],
  },
  { title: 'Instances', sort: (s) => s.live.length + s.unnamed, cell: instancesBadge },
  { title: 'Release', minor: true, cell: releasesOf },
  { title: 'Oldest input', sort: (s) => s.lag.ms ?? -1, cell: (s) => lagBadge(s, s.lag) },
  {
    title: 'Lag', numeric: true, sort: (s) => s.lag.events ?? -1,
    cell: (s) => [[h('span', { class: 'muted phone' }, 'lag ')], [lagCount(s, s.lag)].flat()],
  },
  {
    title: 'Parked', numeric: true, minor: true, sort: (s) => s.parked,
    cell: (s) => problemCount(s.parked, isReported(s)),
  },
  {
    title: 'Rejected', numeric: true, minor: true, sort: (s) => s.rejected,
    cell: (s) => s.topic && problemCount(s.rejected, isListed(s), 'warn'),
  },
  {
    title: 'Failing calls', numeric: true, minor: true, sort: (s) => s.failingCalls,
    cell: (s) => s.topic && problemCount(s.failingCalls, isReported(s)),
  },
  { title: 'Overdue timers', numeric: true, minor: true, sort: (s) => s.overdue, cell: overdueOf },
];

/** @param {Page} page */
export function servicesView(page) {
  page.setTitle('Services');
  const discovery = new Discovery(page.signal, () => false);
  const causes = new Causes(discovery, page.signal);
  const list = listing(page, columns, {
    empty: emptyState('There are no services that you may see. A service appears here once it has run, if you may read its topic NAME-checkpoints.'),
    search: { label: 'Filter by service or topic', textOf: (s) => `${s.name} ${s.topic}` },
  });
  const [problems, missing] = [h('div', { class: 'stack tight' }), h('div', { class: 'muted' })];
  page.show(problems, list.element, missing, storyForm(''));
  page.poll(2000, async () => {
    const { services, forbidden, now } = await discovery.survey();
    const lags = await Promise.all(services.map((s) => lagOf(s, discovery)));
    const rows = services.map((s, i) => ({ ...s, ...totalsOf(s, now), lag: lags[i] ?? {} }));
    const firstParked = rows.flatMap((row) => itemsOf(row, 'parked').slice(0, 1).map((item) => ({ ...item, row })));
    const parked = await causes.explain(firstParked);
    list.update(rows);
    patch(problems, rows.flatMap((row) => problemsOf(row, parked.find((item) => item.row === row))));
    const topics = shorten(forbidden.join(', '), 300);
    patch(missing, topics && `Services may be missing, because you may not read ${topics}.`);
  });
}

/** @param {Row} s */
function releasesOf({ latest, unnamed }) {
  const releases = new Set([...latest.map((i) => i.build), unnamed > 0 && 'unknown']);
  return h('code', {}, [...releases].filter(Boolean).join(', '));
}

/** @param {Row} s */
function overdueOf(s) {
  if (!s.topic) return '';
  return s.overdue > 0 ? badge(`by ${duration(s.overdue)}`, 'bad') : problemCount(0, isReported(s));
}

/**
 * @param {Row} s
 * @param {(Listed & Explanation) | undefined} parked is the first parked event
 */
function problemsOf(s, parked) {
  const name = shorten(s.name, 60);
  /** @type {(headline: string, detail?: string) => HTMLElement} */
  const problem = (headline, detail) => notice(
    'bad', `${name} has ${headline}.`,
    h('div', { class: 'row links' }, detail && h('span', {}, detail), link('service', { name: s.name }, `Open ${name}`)),
  );
  const key = parked?.stream === undefined ? '' : `Key ${shorten(parked.stream, 80)}: `;
  return [
    s.isDown && problem('no instance', lastReport(s)),
    ...databaseProblems(s).map(({ headline }) => problem(headline, "The service's status command says why.")),
    s.parked > 0 && problem(plural(s.parked, 'parked event'), parked && key + shorten(reasonOf(parked), 600)),
    s.failingCalls > 0 && problem(plural(s.failingCalls, 'failing call')),
    s.failingTimers > 0 ? problem(plural(s.failingTimers, 'failing timer'))
      : s.overdue > 0 && problem(`a timer that is overdue by ${duration(s.overdue)}`),
  ];
}

/** @param {Service} service that has no instance */
export function lastReport({ latest: [last] }) {
  return last && `The last one reported at ${clockTime(new Date(last.at).toISOString())}, and its figures are shown.`;
}
