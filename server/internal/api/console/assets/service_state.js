// What the instances of a service report, added up. A figure that they do not report is undefined.

import { positionOf, unlisted } from './checkpoints.js';
import { h } from './dom.js';
import { count, duration } from './format.js';
import { link } from './page.js';
import { badge } from './widgets.js';

/** @import { Instance, Item } from './checkpoints.js' */
/** @import { Discovery, Service } from './discovery.js' */
/** @import { Topic } from './types.js' */

/**
 * @typedef {object} Lag
 * @property {number} [events]
 * @property {number} [ms] for which the oldest of them has waited
 * @property {number} [atMost] events, from offsets that are a second or two old
 */
/** @typedef {Item & { kind: Kind, instance?: Instance }} Listed */
/** @typedef {'calls' | 'timers' | 'parked' | 'rejected'} Kind */

// A timer that is late by less is about to fire, and an input that has waited for less is about to be handled.
export const grace = 5000;

/**
 * Reports whether the figures of the latest instances cover the whole service.
 * @param {Service} service
 */
export function isReported({ latest, unnamed }) {
  return latest.length > 0 && unnamed === 0;
}

/**
 * Reports whether all of those instances list their calls, timers and inputs.
 * @param {Service} service
 */
export function isListed(service) {
  return isReported(service) && service.latest.every((i) => i.listing);
}

/**
 * @param {Service} service
 * @param {number} now
 */
export function totalsOf({ latest, isDown }, now) {
  const sum = (/** @type {(instance: Instance) => number} */ of) => latest.reduce((total, i) => total + of(i), 0);
  // Each instance of an undivided service folds all events, and so parks the same ones.
  const parkedEvents = Math.max(sum((i) => (i.divided ? i.parkedEvents : 0)), ...latest.map((i) => i.parkedEvents));
  const late = latest.filter((i) => (isDown ? now : i.at) - i.timerDue > grace);
  return {
    parked: parkedEvents + sum((i) => i.parkedInputs), rejected: sum((i) => i.listing?.rejectedCount ?? 0),
    failingCalls: sum((i) => i.failingCalls), failingTimers: sum((i) => i.failingTimers),
    overdue: Math.max(0, ...late.map((i) => now - i.timerDue)),
  };
}

/**
 * Returns what keeps a read model's views in PostgreSQL from being current. Each headline continues "NAME has".
 * An instance writes no error into the log, so only its own status has the cause.
 * @param {Service} service
 */
export function databaseProblems({ live }) {
  /** @type {[string, Instance | undefined][]} */
  const problems = [
    ['an instance that waits for its database', live.find((i) => i.waitsForDatabase)],
    ['views that no instance is known to keep current', live.find((i) => i.viewsFrozen)],
    ['a version that cannot take over the views', live.find((i) => i.cannotTakeOver)],
  ];
  return problems.flatMap(([headline, instance]) => (instance ? [{ headline, instance }] : []));
}

/**
 * Returns one list of all the latest instances.
 * @param {Service} service
 * @param {Kind} kind
 * @returns {Listed[]}
 */
export function itemsOf(service, kind) {
  const items = service.latest.flatMap((instance) => {
    const positions = kind === 'parked' ? instance.parked.map(unlisted) : [];
    return (instance.listing?.[kind] ?? positions).map((item) => ({ ...item, kind, instance }));
  });
  const hasInputs = kind === 'parked' && !isListed(service);
  const inputs = hasInputs ? service.checkpoints.flatMap((c) => c.parked).map((p) => ({ ...unlisted(p), kind })) : [];
  // Several instances may list the same input, and one that has a listing knows more about it.
  const all = [...items, ...inputs].sort((a, b) => Number(a.isUnlisted) - Number(b.isUnlisted));
  const same = Map.groupBy(all, (item) => `${positionOf(item)} ${item.key} ${item.topic ? '' : item.at}`);
  return [...same.values()].flatMap((group) => group.slice(0, 1));
}

/**
 * Returns the lag that running instances report. Offsets in the log give it only while none runs, because a busy
 * service is always ahead of them.
 * @param {Service} service
 * @param {Discovery} discovery
 * @returns {Promise<Lag>}
 */
export async function lagOf(service, discovery) {
  const { topic, group, live, isDown, latest: [last] } = service;
  const isCommitted = group?.topics?.length && !group.topicsHidden && !group.uncommitted;
  // Instances that write no status commit no input offsets either.
  const committed = last && isCommitted ? group.lag : undefined;
  if (isDown) {
    return topic ? { events: committed, ms: Math.max(0, ...group?.oldestAgesMs ?? []) } : storedLagOf(last, discovery);
  }
  const working = live.some((i) => i.partitions.length > 0) ? live.filter((i) => i.partitions.length > 0) : live;
  const hasAges = working.every((i) => i.lagMs !== undefined);
  if (!isReported(service) || (topic && !hasAges) || working.some((i) => i.lag < 0)) return { atMost: committed };
  const worst = (/** @type {(instance: Instance) => number} */ of) => Math.max(0, ...working.map(of));
  return { events: worst((i) => i.lag), ms: hasAges ? worst((i) => i.lagMs ?? 0) : undefined };
}

/**
 * Returns the lag of a read model that has stopped.
 * @param {Instance | undefined} last
 * @param {Discovery} discovery
 * @returns {Promise<Lag>}
 */
async function storedLagOf(last, discovery) {
  if (!last || last.offsets.size === 0) return {};
  let events = 0;
  for (const [name, offsets] of last.offsets) {
    /** @type {Topic | undefined} */
    const read = await discovery.mayRead(name) ? await discovery.topic(name) : undefined;
    if (!read) return {};
    for (const p of read.partitions) events += Math.max(0, p.nextOffset - (offsets[p.partition] ?? 0));
  }
  return { events };
}

/**
 * @param {Service} service
 * @param {Lag} lag
 */
export function lagCount({ group, isDown }, { events, atMost }) {
  if (events === undefined) return [h('span', {}, 'unknown'), atMost !== undefined && h('small', {}, ` at most ${count(atMost)}`)];
  return isDown && group ? link('group', { name: group.name }, count(events)) : count(events);
}

/**
 * Says how long the oldest input has waited.
 * @param {Service} service
 * @param {Lag} lag
 */
export function lagBadge({ isDown, live }, { events, ms }) {
  if (ms !== undefined && ms >= grace) return badge(`${duration(ms)} behind`, isDown ? 'bad' : 'warn');
  if (events === undefined || (events > 0 && ms === undefined)) return badge('unknown');
  if (isDown) return badge('stopped');
  if (live.some((i) => i.waitsForDatabase)) return badge('no database', 'bad');
  if (live.some((i) => i.viewsFrozen)) return badge('views frozen', 'bad');
  if (live.some((i) => i.state !== 'ready')) return badge('catching up', 'warn');
  return badge(events === 0 ? 'caught up' : 'keeping up', 'good');
}

/** @param {Service} service */
export function instancesBadge({ isDown, live, unnamed }) {
  if (isDown) return badge('no instance', 'bad');
  if (live.length + unnamed === 0) return badge('unknown');
  const ready = live.filter((i) => i.state === 'ready').length;
  const waiting = live.filter((i) => i.state !== 'ready' && i.waitsForDatabase).length;
  const badges = [
    ready > 0 && badge(`${ready} ready`, 'good'),
    live.length > ready + waiting && badge(`${live.length - ready - waiting} catching up`, 'warn'),
    waiting > 0 && badge(`${waiting} without database`, 'bad'),
    unnamed > 0 && badge(`${unnamed} without status`),
  ];
  return badges.flatMap((each) => (each ? [each, ' '] : []));
}

/**
 * Shows a number of problems. Zero is good news, and so needs the report of every instance.
 * @param {number} n
 * @param {boolean} isComplete
 * @param {import('./widgets.js').Tone} tone
 */
export function problemCount(n, isComplete, tone = 'bad') {
  if (n > 0) return isComplete ? h('span', { class: `badge count ${tone}` }, count(n)) : badge(`at least ${count(n)}`, tone);
  return isComplete ? '0' : h('span', { class: 'muted' }, 'unknown');
}
