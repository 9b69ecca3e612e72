// The list of services, with their instances and with what needs an operator.

import { path } from './api.js';
import { commandOf, Discovery } from './discovery.js';
import { h, patch } from './dom.js';
import { clockTime } from './effects.js';
import { count, duration, plural, shorten } from './format.js';
import { link } from './page.js';
import { emptyState, listing } from './parts.js';
import { storyForm } from './story.js';
import { Trends } from './trend.js';
import { badge, notice, section, table } from './widgets.js';

/** @import { Instance } from './checkpoints.js' */
/** @import { Service } from './discovery.js' */
/** @import { Page } from './page.js' */
/** @import { Topic } from './types.js' */
/** @import { Column } from './widgets.js' */

/** @typedef {Service & ReturnType<typeof totalsOf> & { lag: number }} Row The lag is -1 if it is unknown. */

// A timer that is late by less is about to fire.
const timerGrace = 5000;

/** @param {Page} page */
export function servicesView(page) {
  page.setTitle('Services');
  const [discovery, trends] = [new Discovery(page.signal, { withCheckpoints: false }), new Trends()];
  /** @type {Column<Row>[]} */
  const columns = [
    { title: 'Service', wide: true, sort: (s) => s.name, cell: (s) => [s.topic ? link('streams', { topic: s.topic }, s.name) : h('bdi', {}, shorten(s.name)), !s.topic && h('small', {}, ' read model')] },
    { title: 'Instances', sort: (s) => s.live.length + s.unnamed, cell: instancesBadge },
    { title: 'Release', minor: true, cell: (s) => h('code', {}, [...new Set([...s.latest.map((i) => i.build), s.unnamed > 0 && 'unknown'])].filter(Boolean).join(', ')) },
    { title: 'Lag', numeric: true, sort: (s) => s.lag, cell: (s) => [phoneLabel('lag'), s.lag < 0 ? 'unknown' : s.group ? link('group', { name: s.group.name }, count(s.lag)) : count(s.lag)] },
    { title: 'Catches up', minor: true, cell: (s) => !s.isDown && s.group && trends.outlook(s.name) },
    { title: 'Parked', numeric: true, minor: true, sort: (s) => s.parked, cell: (s) => figure(s, s.parked) },
    { title: 'Failing calls', numeric: true, minor: true, sort: (s) => s.failingCalls, cell: (s) => s.topic && figure(s, s.failingCalls) },
    { title: 'Overdue timers', numeric: true, minor: true, sort: (s) => s.overdue, cell: (s) => s.topic && (s.overdue > 0 ? badge(`by ${duration(s.overdue)}`, 'bad') : s.latest.length > 0 ? 'none' : '–') },
  ];
  const list = listing(page, columns, {
    empty: emptyState('There are no services that you may see. A service appears here once it has run, if you may read its topic NAME-checkpoints.'),
    search: { label: 'Filter by service or topic', textOf: (s) => `${s.name} ${s.topic}` },
  });
  const [problems, instances] = [h('div', { class: 'stack tight' }), h('div', { class: 'stack' })];
  page.show(problems, list.element, instances, storyForm(''));
  page.poll(2000, async () => {
    const { services, forbidden, now } = await discovery.survey();
    const rows = await Promise.all(services.map(async (s) => ({ ...s, ...totalsOf(s, now), lag: await lagOf(s, discovery) })));
    trends.record(rows.map(({ name, group: g }) => [name, g?.lag ?? -1, g?.lags?.map((lag, i) => ({ done: g.offsets?.[i] ?? -1, lag, age: g.oldestAgesMs?.[i] ?? 0 }))]));
    list.update(rows);
    patch(problems, rows.flatMap(problemsOf));
    const live = rows.flatMap((s) => s.live.toSorted((a, b) => a.id.localeCompare(b.id)));
    patch(
      instances,
      live.length > 0 && section('Instances', table(instanceColumns, live)),
      forbidden.length > 0 && h('p', { class: 'muted' }, `Services may be missing, because you may not read ${shorten(forbidden.join(', '), 300)}.`),
    );
  });
}

/** @type {Column<Instance>[]} */
const instanceColumns = [
  { title: 'Service', cell: (i) => h('bdi', {}, shorten(i.service, 60)) },
  { title: 'Host', minor: true, cell: (i) => h('bdi', {}, shorten(i.host, 60)) },
  { title: 'Address', cell: (i) => h('code', {}, shorten(i.address, 60)) },
  { title: 'Release', cell: (i) => h('code', {}, i.build) },
  { title: 'State', minor: true, cell: (i) => badge(shorten(i.state.replace('-', ' '), 20), i.state === 'ready' ? 'good' : 'warn') },
  { title: 'Partitions', numeric: true, minor: true, cell: (i) => i.topic && i.partitions.length },
  { title: 'Started', minor: true, cell: (i) => clockTime(i.startedAt) },
];

/** @param {string} text */
function phoneLabel(text) {
  return h('span', { class: 'muted phone' }, `${text} `);
}

/**
 * @param {Service} service
 * @param {number} n
 */
function figure(service, n) {
  return n > 0 ? badge(count(n), 'bad') : service.latest.length > 0 ? '0' : '–';
}

/** @param {Service} service */
function instancesBadge({ isDown, live, unnamed }) {
  if (isDown) return badge('no instance', 'bad');
  const ready = live.filter((i) => i.state === 'ready').length;
  const badges = [ready > 0 && badge(`${ready} ready`, 'good'), live.length > ready && badge(`${live.length - ready} catching up`, 'warn'), unnamed > 0 && badge(`${unnamed} without status`)];
  return live.length + unnamed > 0 ? badges.flatMap((each) => (each ? [each, ' '] : [])) : badge('unknown');
}

/**
 * @param {Service} service
 * @param {number} now
 */
function totalsOf({ latest, isDown }, now) {
  const sum = (/** @type {(instance: Instance) => number} */ of) => latest.reduce((total, instance) => total + of(instance), 0);
  // Each instance of an undivided service folds all events, and so parks the same ones.
  const parkedEvents = Math.max(sum((i) => (i.divided ? i.parkedEvents : 0)), ...latest.map((i) => i.parkedEvents));
  const late = latest.filter((i) => (isDown ? now : i.at) - i.timerDue > timerGrace);
  return {
    parked: parkedEvents + sum((i) => i.parkedInputs), failingCalls: sum((i) => i.failingCalls), failingTimers: sum((i) => i.failingTimers),
    overdue: Math.max(0, ...late.map((i) => now - i.timerDue)),
  };
}

/**
 * @param {Service} service
 * @param {Discovery} discovery
 */
async function lagOf({ topic, group, live, latest: [last] }, discovery) {
  if (topic) return last ? (group?.lag ?? -1) : -1; // Instances that write no status commit no input offsets either.
  if (live.length > 0) return Math.max(...live.map((i) => i.lag));
  if (!last || last.offsets.size === 0) return -1;
  let lag = 0;
  for (const [name, offsets] of last.offsets) {
    /** @type {Topic | undefined} */
    const read = await discovery.mayRead(name) ? await discovery.optional(path`/topics/${name}`) : undefined;
    if (!read) return -1;
    for (const p of read.partitions) lag += Math.max(0, p.nextOffset - Math.max(p.firstOffset, offsets[p.partition] ?? 0));
  }
  return lag;
}

/** @param {Row} s */
function problemsOf(s) {
  const name = shorten(s.name, 60);
  /** @type {(headline: string, hasNotes: boolean, ...words: string[]) => HTMLElement} */
  const problem = (headline, hasNotes, ...words) => notice(
    'bad', `${name} has ${headline}.`, hasNotes && h('p', {}, link('topic', { name: s.topic, field: 'notes' }, 'The newest failures, which lead to their stories')),
    !s.isDown && h('pre', {}, commandOf(s, ...words)),
  );
  return [
    s.isDown && notice('bad', `${name} has no instance.`, s.latest[0] && `The last one reported at ${clockTime(new Date(s.latest[0].at).toISOString())}, and its figures are shown.`),
    s.parked > 0 && problem(plural(s.parked, 'parked event'), false, 'parked'),
    s.failingCalls > 0 && problem(plural(s.failingCalls, 'failing call'), true, 'calls', '--state', 'failing'),
    s.failingTimers > 0 ? problem(plural(s.failingTimers, 'failing timer'), true, 'timers', '--state', 'failing')
      : s.overdue > 0 && problem(`a timer that is overdue by ${duration(s.overdue)}`, false, 'timers', '--state', 'overdue'),
  ];
}
