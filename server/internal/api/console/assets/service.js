// One service: its instances, failing calls, timers, and parked and rejected inputs.

import { Causes, reasonOf } from './causes.js';
import { commandOf, Discovery, effectCommands, parkedCommands } from './discovery.js';
import { h, patch } from './dom.js';
import { clockTime } from './effects.js';
import { count, duration, plural, shorten } from './format.js';
import { link } from './page.js';
import { commandList, emptyState, figures } from './parts.js';
import {
  databaseProblems, grace, instancesBadge, isListed, isReported, itemsOf, lagBadge, lagCount, lagOf, problemCount,
  totalsOf,
} from './service_state.js';
import { lastReport } from './services.js';
import { badge, notice, section, table } from './widgets.js';

/** @import { Explanation } from './causes.js' */
/** @import { Instance } from './checkpoints.js' */
/** @import { Service } from './discovery.js' */
/** @import { Child } from './dom.js' */
/** @import { Page } from './page.js' */
/** @import { Kind, Lag, Listed } from './service_state.js' */
/** @import { Column } from './widgets.js' */

/** @typedef {Listed & Explanation} Row */
/** @typedef {{ title: string, label?: Child, detail: string, commands: string[] }} Entry */

/** @type {Kind[]} */
const kinds = ['calls', 'timers', 'parked', 'rejected'];
// Each row costs a request, and a service may have many instances.
const maxRows = 50;

/** @param {Page} page */
export function serviceView(page) {
  const name = page.parameter('name');
  const parent = link('services', {}, 'Services');
  page.setTitle(name, { parent });
  const discovery = new Discovery(page.signal, (other) => other === name);
  const causes = new Causes(discovery, page.signal);
  page.poll(2000, async () => {
    const { services, now } = await discovery.survey();
    const service = services.find((s) => s.name === name);
    if (!service) {
      page.setTitle(name, { parent });
      const advice = 'A service appears once it has run and reached its database, if you may read its topic NAME-checkpoints.';
      patch(page.body, emptyState(`There is no service with this name that you may see. ${advice}`));
      return;
    }
    const items = kinds.flatMap((kind) => inOrder(itemsOf(service, kind)).slice(0, maxRows));
    const [lag, rows] = await Promise.all([lagOf(service, discovery), causes.explain(items)]);
    const mayRead = await discovery.mayRead(service.topic);
    page.setTitle(name, {
      parent,
      badges: [[instancesBadge(service)].flat(), [!service.topic && badge('read model')]],
      actions: mayRead && link('streams', { topic: service.topic }, `Streams of ${shorten(service.topic, 60)}`),
    });
    patch(page.body, contentOf(service, lag, rows, now));
  });
}

/**
 * Puts the newest rejected inputs and the earliest timers first. The other lists keep the order of their instances.
 * @param {Listed[]} items of one kind
 */
function inOrder(items) {
  const sign = { calls: 0, parked: 0, timers: 1, rejected: -1 };
  return items.toSorted((a, b) => sign[a.kind] * (a.at - b.at));
}

/**
 * @param {Service} service
 * @param {Lag} lag
 * @param {Row[]} rows
 * @param {number} now
 */
function contentOf(service, lag, rows, now) {
  const totals = totalsOf(service, now);
  const isEntity = service.topic !== '';
  const moreTimers = service.latest.some((i) => i.listing?.moreTimers) || itemsOf(service, 'timers').length > maxRows;
  /** @type {[string, Child][]} */
  const entityFigures = [
    ['Rejected', problemCount(totals.rejected, isListed(service), 'warn')],
    ['Failing calls', problemCount(totals.failingCalls, isReported(service))],
    ['Failing timers', problemCount(totals.failingTimers, isReported(service))],
  ];
  /** @type {(title: string, kind: Kind, total: number, ...words: string[]) => HTMLElement} */
  const list = (title, kind, total, ...words) => {
    const shown = rows.filter((row) => row.kind === kind);
    const entries = shown.map((row) => entryElement(row, entryOf(service, row, now)));
    const isCut = kind === 'timers' ? moreTimers : total > shown.length;
    const isKnown = isListed(service) || (isReported(service) && total === 0 && ['calls', 'parked'].includes(kind));
    return section(title, h(
      'div', { class: 'stack tight' },
      entries.length > 0 && h('ul', { class: 'entries card' }, entries),
      isKnown && !isCut ? entries.length === 0 && h('p', { class: 'muted' }, nothingIn(kind))
        : restOf(service, { isKnown, left: total - shown.length }, words),
    ));
  };
  const problems = databaseProblems(service).map(({ headline, instance }) => notice(
    'bad', `The service has ${headline}.`,
    h('p', {}, 'This command says why:'), commandList([commandOf(instance, 'status')]),
  ));
  const absence = service.isDown && notice('bad', 'The service has no instance.', lastReport(service));
  return [
    h('div', { class: 'stack tight' }, absence, problems),
    figures(
      ['Oldest input', lagBadge(service, lag)], ['Lag', lagCount(service, lag)],
      ['Parked', problemCount(totals.parked, isReported(service))], ...(isEntity ? entityFigures : []),
    ),
    section('Instances', instancesOf(service, now)),
    isEntity && list('Failing calls', 'calls', totals.failingCalls, 'calls', '--state', 'failing'),
    list('Parked inputs', 'parked', totals.parked, 'parked'),
    isEntity && list('Rejected inputs', 'rejected', totals.rejected),
    isEntity && list('Timers', 'timers', 0, 'timers'),
  ];
}

/** @param {Kind} kind */
function nothingIn(kind) {
  return {
    calls: 'The instances report no failing call.', timers: 'The instances report no timer.',
    parked: 'The instances report no parked input.', rejected: 'These instances have rejected no input.',
  }[kind];
}

/**
 * Says what a list leaves out, and where to find it.
 * @param {Service} service
 * @param {{ isKnown: boolean, left: number }} gap
 * @param {string[]} words of the command that lists all; none if only the instances' HTTP API does
 */
function restOf(service, { isKnown, left }, words) {
  const more = left > 0 ? `There ${left === 1 ? 'is' : 'are'} ${count(left)} more.` : isKnown && 'There are more.';
  const why = !isKnown && 'The whole list is unknown, because an instance is starting or does not report it.';
  const where = words.length > 0 ? 'This command lists all:' : 'Each instance lists its own at GET /ops/aside.';
  return [
    h('p', { class: 'muted' }, [more, why, where].filter(Boolean).join(' ')),
    words.length > 0 && commandList([commandOf(service.live[0], ...words)]),
  ];
}

/**
 * Returns what keeps an instance of a read model from making progress.
 * @param {Instance} instance
 */
function obstacleOf({ waitsForDatabase, viewsFrozen, cannotTakeOver }) {
  if (waitsForDatabase) return 'no database';
  if (viewsFrozen) return 'views frozen';
  return cannotTakeOver ? 'blocked' : undefined;
}

/**
 * @param {Service} service
 * @param {number} now
 */
function instancesOf({ live, latest, unnamed }, now) {
  const stateOf = (/** @type {Instance} */ i) => (live.includes(i) ? obstacleOf(i) ?? i.state : 'stopped');
  const toneOf = (/** @type {string} */ state) => {
    if (state === 'ready') return 'good';
    return state === 'catching-up' ? 'warn' : 'bad';
  };
  /** @type {Column<Instance>[]} */
  const columns = [
    { title: 'Host', minor: true, cell: (i) => h('bdi', {}, shorten(i.host, 60)) },
    { title: 'Address', cell: (i) => h('code', {}, shorten(i.address, 60)) },
    { title: 'Release', cell: (i) => h('code', {}, i.build) },
    { title: 'State', cell: (i) => badge(shorten(stateOf(i).replace('-', ' '), 20), toneOf(stateOf(i))) },
    { title: 'Partitions', numeric: true, minor: true, cell: (i) => i.topic && i.partitions.length },
    { title: 'Pending calls', numeric: true, minor: true, cell: (i) => i.topic && count(i.pendingCalls) },
    { title: 'Started', minor: true, cell: (i) => clockTime(i.startedAt) },
    { title: 'Reported', numeric: true, minor: true, cell: (i) => `${duration(Math.max(1000, now - i.at))} ago` },
  ];
  return h(
    'div', { class: 'stack tight' },
    latest.length > 0 && table(columns, latest.toSorted((a, b) => a.id.localeCompare(b.id))),
    unnamed > 0 && h('p', { class: 'muted' }, `The group also has ${plural(unnamed, 'instance')} without a status.`),
    latest.length + unnamed === 0 && h('p', { class: 'muted' }, 'No instance has reported a status.'),
  );
}

/**
 * @param {Service} service
 * @param {Row} row
 * @param {number} now
 * @returns {Entry}
 */
function entryOf(service, row, now) {
  const instance = service.live.find((i) => i === row.instance) ?? service.live[0];
  const time = row.at > 0 ? clockTime(new Date(row.at).toISOString()) : '';
  const input = row.ofStream ? 'response, timer or backfill' : row.type || 'record';
  const place = row.ofStream ? '' : `${shorten(row.topic, 60)} / ${row.partition} / ${count(row.offset)}`;
  const cause = row.sealed || row.state === 'failing' ? reasonOf(row) : '';
  switch (row.kind) {
    case 'parked':
    case 'rejected': {
      const label = h('span', { class: 'muted' }, [place, time].filter(Boolean).join(', '));
      const commands = row.kind === 'parked' ? parkedCommands(instance, row) : [];
      return { title: input, label, detail: reasonOf(row), commands };
    }
    case 'calls': {
      const since = h('span', { class: 'muted' }, `since ${time}`);
      const state = badge(shorten(row.state === 'responded' ? 'handler fails' : row.state.replace('-', ' '), 20), 'bad');
      const detail = cause || (row.state === 'given-up' ? 'It waits for an OnFailure handler.' : reasonOf(row));
      return { title: row.name, label: [state, since], detail, commands: effectCommands(instance, 'call', row) };
    }
    case 'timers': {
      const label = [timerBadge(row, now), h('span', { class: 'muted' }, `due ${time}`)];
      const detail = cause || (row.state === 'waiting' ? 'It waits for a parked input of its stream.' : '');
      return { title: row.name, label, detail, commands: effectCommands(instance, 'timer', row) };
    }
  }
}

/**
 * @param {Row} timer
 * @param {number} now
 */
function timerBadge({ state, at, instance }, now) {
  if (state === 'failing' || state === 'waiting') return badge(state, state === 'failing' ? 'bad' : 'warn');
  if (at > now) return badge(`in ${duration(Math.max(1000, at - now))}`);
  // The timer may have fired since the instance has listed it.
  const isOverdue = instance && now - instance.timerDue > grace && instance.timerDue <= at;
  return isOverdue ? badge(`overdue by ${duration(now - at)}`, 'bad') : badge('due', 'info');
}

/**
 * @param {Row} row
 * @param {Entry} entry
 */
function entryElement(row, { title, label, detail, commands }) {
  return h(
    'li', { class: 'stack tight' },
    h('div', { class: 'row' }, h('b', {}, h('bdi', {}, shorten(title, 80))), storyOf(row), label),
    detail && h('p', {}, h('bdi', {}, shorten(detail, 600))),
    commandList(commands),
  );
}

/** @param {Row} row */
function storyOf({ stream, absence, type, topic, partition, offset }) {
  if (stream) return link('story', { id: stream }, stream);
  // A record without a key that is text has no story.
  if (type !== undefined) return link('topic', { name: topic, partition, at: offset, order: 'oldest' }, 'no key');
  return h('span', { class: 'muted', title: absence }, 'unknown key');
}
