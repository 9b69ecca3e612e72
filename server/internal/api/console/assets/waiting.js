// The end of a story: what its services are waiting for, what has gone wrong, and what could not be checked.

import { reasonOf } from './causes.js';
import { positionOf } from './checkpoints.js';
import { commandOf, effectCommands, parkedCommands } from './discovery.js';
import { h } from './dom.js';
import { clockTime, hasEffects, pendingOf, whyGivenUp } from './effects.js';
import { count, duration, shorten } from './format.js';
import { link } from './page.js';
import { commandList } from './parts.js';
import { headerOf } from './record.js';
import { databaseProblems, isListed, isReported, itemsOf } from './service_state.js';
import { notice, section } from './widgets.js';

/** @import { Explanation } from './causes.js' */
/** @import { Service, Survey } from './discovery.js' */
/** @import { Pending } from './effects.js' */
/** @import { Listed } from './service_state.js' */
/** @import { Step } from './story.js' */
/** @import { QueueSummary, StoryPage, StoryRecord } from './types.js' */
/** @import { Tone } from './widgets.js' */

/** @typedef {{ tone: Tone, headline: string, detail?: string, commands?: string[], service?: Service }} Wait */
/** @typedef {Listed & Explanation & { service: Service }} Trouble A parked or rejected input of the story. */
/**
 * The services of a Situation are only those whose topics the user may read.
 * @typedef {Survey & { troubles: Trouble[], queues: QueueSummary[] }} Situation
 */

const tones = ['bad', 'warn', 'info', 'plain'];
const maxShown = 20;
// A running service reports on an input within this time. Until then, it has most likely handled it.
const reportDelay = 15_000;
// An instance names the parked events of at most this many streams.
const maxNamedParked = 100;

/**
 * Returns the parked and rejected inputs that the services list of a story.
 * @param {Step[]} steps
 * @param {Service[]} services
 */
export function troublesOf(steps, services) {
  const positions = new Set(steps.map(({ record }) => positionOf(record)));
  return services.flatMap((service) => [...itemsOf(service, 'parked'), ...itemsOf(service, 'rejected')]
    .filter((item) => positions.has(positionOf(item))).map((item) => ({ ...item, service })));
}

/**
 * @param {Step[]} all
 * @param {Situation | undefined} situation
 * @param {StoryPage} last is the newest page of the story
 */
export function ending(all, situation, last) {
  const steps = all.filter(({ record }) => record.transaction !== 'aborted' && record.transaction !== 'open');
  const { now = Date.now(), troubles: explained = [] } = situation ?? {};
  // A step that has arrived since the last survey has no explanation yet.
  const troubles = troublesOf(steps, situation?.services ?? []).map((t) => (
    explained.find((e) => e.service === t.service && e.kind === t.kind && e.at === t.at && positionOf(e) === positionOf(t))
      ?? { ...t, absence: 'it is being read' }
  ));
  const services = (situation?.services ?? []).filter((s) => (
    troubles.some((t) => t.service === s) || steps.some(({ record }) => s.topic === record.topic || isInput(s, record))
  ));
  const pending = pendingOf(steps);
  const reports = services.map((service) => check(service, steps, pending, troubles, now));
  const serviceOf = (/** @type {StoryRecord} */ record) => services.find((service) => service.topic === record.topic);
  const waits = [
    ...reports.flatMap((report) => report.waits),
    ...pending.map((p) => ({ ...waitForEffect(p, serviceOf(p.record), now), service: serviceOf(p.record) })),
    ...failedCalls(steps, pending, serviceOf),
  ].sort((a, b) => tones.indexOf(a.tone) - tones.indexOf(b.tone));
  if (waits.length === 0 && !(situation && (services.length > 0 || steps.some((step) => step.effects)))) return false;
  const unknown = [...reports.flatMap((report) => report.unknown), ...gapsOf(all, situation, last)];
  const names = shorten(services.map((service) => service.name).join(', '), 300);
  const checked = `The page has checked the calls, timers and inputs of ${names}, and the queues that you may see.`;
  return section('Waiting for', h(
    'div', { class: 'stack tight' },
    waits.slice(0, maxShown).map(waitNotice),
    waits.length > maxShown && h('p', {}, `And ${count(waits.length - maxShown)} more.`),
    unknown.length > 0 && notice('plain', 'Not known', unknown.slice(0, maxShown).map((text) => h('p', {}, text))),
    waits.length + unknown.length === 0 && notice('good', 'Nothing is pending', checked, ' It has not checked other consumers.'),
    services.length > 0 && h('p', {}, link('services', {}, 'All services')),
  ));
}

/** @param {Wait} wait */
function waitNotice({ tone, headline, detail, commands = [], service }) {
  const page = service && tone === 'bad' && link('service', { name: service.name }, `Open ${shorten(service.name, 60)}`);
  return notice(tone, shorten(headline, 700), detail && h('p', {}, shorten(detail, 1000)), commandList(commands), page);
}

/**
 * Says which parts of a story the page cannot see, apart from those of single services.
 * @param {Step[]} steps
 * @param {Situation | undefined} situation
 * @param {StoryPage} last
 */
function gapsOf(steps, situation, { follow, partial, topicsHidden }) {
  const { services = [], forbidden = [], queues = [] } = situation ?? {};
  const topics = new Set(steps.map(({ record }) => record.topic));
  const unowned = steps.filter(({ record, effects }) => effects && !services.some((s) => s.topic === record.topic));
  const busy = queues.filter((q) => q.backlog + q.deadLetters > 0 && q.topics.some((topic) => topics.has(topic)));
  const list = (/** @type {string[]} */ names) => shorten([...new Set(names)].join(', '), 300);
  return [
    (!follow.searched || partial || follow.topicsBehind + follow.topicsUnfollowed > 0) && 'The story may have more records.',
    steps.some(({ record }) => record.transaction === 'open') && 'An open transaction may add records to the story.',
    forbidden.length > 0 ? `A stopped service or a parked event may be missing here, because you may not read ${list(forbidden)}.`
      : topicsHidden && 'A service may be missing here, because there are topics that you may not read.',
    situation && unowned.length > 0 && `The state of the service that writes ${list(unowned.map(({ record }) => record.topic))} is unknown.`,
    ...busy.map((q) => `The queue ${shorten(q.name, 60)} has a backlog or dead letters, which may be of this story.`),
  ].filter((gap) => typeof gap === 'string');
}

/** @param {StoryRecord} record */
function typeOf(record) {
  return headerOf(record, /^ce_type$/);
}

/**
 * An entity reads its own topic only for the records of other writers.
 * @param {Service} service
 * @param {StoryRecord} record
 */
function isInput({ reads, topic, source }, record) {
  const types = reads.get(record.topic);
  const isOwn = record.topic === topic && headerOf(record, /^ce_source$/) === source;
  return types !== undefined && !isOwn && !hasEffects(record) && (types.length === 0 || types.includes(typeOf(record)));
}

/**
 * @param {StoryRecord} record
 * @param {Map<string, number[]>} offsets
 */
function isBelow({ topic, partition, offset }, offsets) {
  return offset < (offsets.get(topic)?.[partition] ?? 0);
}

/**
 * Reports whether a service has passed an input. Only an entity knows the stream that gets it, so all partitions count.
 * @param {Service} service
 * @param {StoryRecord} record
 */
function isPassed({ topic, checkpoints, latest }, record) {
  const added = checkpoints.filter((c) => c.topic === record.topic && c.type === typeOf(record));
  const general = topic ? checkpoints.filter((c) => !c.topic) : latest;
  const relevant = added.length > 0 ? added : general;
  return relevant.length > 0 && relevant.every(({ offsets }) => isBelow(record, offsets));
}

/**
 * A rejection leaves no record, so only the lists of the instances tell it from a decision to do nothing. This
 * returns why they do not cover an input that an entity has passed, or '' if they do.
 * @param {Service} service
 * @param {Step} step
 */
function whyUncovered(service, { record, at }) {
  if (!isListed(service)) return 'an instance does not report its rejected inputs';
  const owners = service.latest.filter((i) => i.partitions.length > 0);
  if (owners.some((i) => i.keptSince > at)) return 'an instance that may have handled it is gone';
  const written = Date.parse(headerOf(record, /^ce_time$/)) || at;
  const isTooOld = service.latest.some((i) => Math.min(at, written) <= (i.listing?.rejectedUntil ?? 0));
  if (isTooOld) return 'its instances list only their newest rejected inputs';
  const isReached = owners.length > 0 && owners.every((i) => isBelow(record, i.reached));
  return isReached ? '' : 'its instances have not reported on it yet';
}

/** @param {Step[]} steps */
function titlesOf(steps) {
  const events = steps.filter((step) => !step.effects);
  return shorten([...new Set((events.length > 0 ? events : steps).map((step) => step.title))].join(', '), 200);
}

/**
 * Checks the inputs of one service.
 * @param {Service} service
 * @param {Step[]} steps
 * @param {Pending[]} pending
 * @param {Trouble[]} troubles
 * @param {number} now
 * @returns {{ waits: Wait[], unknown: string[] }}
 */
function check(service, steps, pending, troubles, now) {
  const name = shorten(service.name, 60);
  const own = troubles.filter((trouble) => trouble.service === service);
  const listed = own.filter((trouble) => trouble.kind === 'parked');
  const positions = new Set([...service.latest, ...service.checkpoints].flatMap((each) => each.parked).concat(listed).map(positionOf));
  const parked = steps.filter(({ record }) => positions.has(positionOf(record)));
  const rejected = new Set(own.filter((trouble) => trouble.kind === 'rejected' && !trouble.ofStream).map(positionOf));
  const waits = [...waitForParked(service, parked, listed), ...rejections(service, steps, own)];

  // A decision shows that an input was handled before the next checkpoint does.
  const decisions = steps.filter(({ record }) => record.topic === service.topic);
  const handled = new Set(decisions.map(({ record }) => headerOf(record, /^ce_causationid$/)).filter(Boolean));
  const undecided = steps.filter((step) => isInput(service, step.record) && !parked.includes(step)
    && !handled.has(headerOf(step.record, /^ce_id$/)) && !rejected.has(positionOf(step.record)));
  const inputs = undecided.filter((step) => !isPassed(service, step.record));
  const effects = pending.filter((p) => p.record.topic === service.topic && !(Date.parse(p.due) > now));
  const list = [titlesOf(inputs), ...new Set(effects.map(({ start }) => `${start.kind} ${start.name}`))].filter(Boolean).join(', ');
  const isCatchingUp = service.unnamed === 0 && service.live.length > 0 && service.live.every((i) => i.state !== 'ready');
  const lagMs = Math.max(0, ...service.live.map((i) => (i.lagging ? i.lagMs ?? 0 : 0)));
  const unknown = [];
  if (list && (service.isDown || isCatchingUp)) {
    const headline = `${name} ${service.isDown ? 'has no instance' : 'is catching up'}`;
    waits.push({ tone: service.isDown ? 'bad' : 'warn', headline, detail: `It has yet to handle ${list}.`, service });
  } else if (inputs.some(({ at }) => lagMs > 0 || now - at > reportDelay)) {
    const detail = lagMs > 0 ? `Its oldest input has waited for ${duration(lagMs)}.` : '';
    waits.push({ tone: 'info', headline: `${name} has yet to handle ${titlesOf(inputs)}`, detail });
  } else if (inputs.length > 0) {
    unknown.push(`${name} has not reported on ${titlesOf(inputs)} yet.`);
  }

  if (steps.some((step) => isInput(service, step.record))) {
    for (const { headline } of databaseProblems(service)) {
      waits.push({ tone: 'bad', headline: `${name} has ${headline}`, detail: 'Its views may lack events of this story.', service });
    }
  }

  const passed = service.topic ? undecided.filter((step) => !inputs.includes(step)) : [];
  for (const [why, some] of Map.groupBy(passed, (step) => whyUncovered(service, step))) {
    if (why) unknown.push(`${name} may have rejected ${titlesOf(some)}: ${why}.`);
  }
  if (!isReported(service) || service.latest.some((i) => i.parked.length >= maxNamedParked)) {
    unknown.push(`${name} may have parked an event of this story: its instances do not name all.`);
  }
  return { waits, unknown };
}

/**
 * @param {Service} service
 * @param {Step[]} parked
 * @param {Trouble[]} listed
 * @returns {Wait[]}
 */
function waitForParked(service, parked, listed) {
  return [...Map.groupBy(parked, ({ record }) => record.key ?? '')].map(([key, steps]) => {
    const positions = steps.map(({ record }) => positionOf(record));
    const own = listed.filter((item) => positions.includes(positionOf(item)));
    const first = own.find((item) => item.state !== 'behind') ?? own[0];
    const instance = service.live.find((i) => i === first?.instance) ?? service.live[0];
    const reason = first ? reasonOf(first) : 'The reason is unknown: no instance reports it.';
    const list = first?.cause ? [] : [commandOf(instance, 'parked')];
    return {
      tone: 'bad', service, detail: reason, commands: [...list, ...(first ? parkedCommands(instance, first) : [])],
      headline: `${shorten(service.name, 60)} has parked ${titlesOf(steps)}${key && `, with the key ${shorten(key, 80)}`}`,
    };
  });
}

/**
 * @param {Service} service
 * @param {Step[]} steps
 * @param {Trouble[]} troubles
 * @returns {Wait[]}
 */
function rejections(service, steps, troubles) {
  return troubles.filter((trouble) => trouble.kind === 'rejected').flatMap((trouble) => {
    const step = steps.find(({ record }) => positionOf(record) === positionOf(trouble));
    if (!step) return [];
    // The record itself has the refusal of a call or a timer, which failedCalls shows.
    if (step.effects?.changes.some((change) => change.state === 'refused')) return [];
    const input = trouble.ofStream ? `a timer of the stream ${shorten(step.record.key ?? '', 80)}` : step.title;
    return { tone: 'bad', service, headline: `${shorten(service.name, 60)} has rejected ${input}`, detail: reasonOf(trouble) };
  });
}

/**
 * Returns the calls and timers that have ended without success. Nothing waits for them, but their work is not done.
 * @param {Step[]} steps
 * @param {Pending[]} pending
 * @param {(record: StoryRecord) => Service | undefined} serviceOf
 * @returns {Wait[]}
 */
function failedCalls(steps, pending, serviceOf) {
  const notes = steps.flatMap(({ record, effects }) => (effects?.changes ?? []).map((note) => ({ record, note })))
    .filter(({ note }) => note.op === 'note' && !pending.some(({ start }) => start.key === note.key));
  return [...Map.groupBy(notes, ({ note }) => note.key).values()].flatMap((all) => {
    const givenUp = all.findLast(({ note }) => note.state === 'given-up')?.note;
    const last = all.at(-1);
    if (!last || !['refused', 'given-up'].includes(last.note.state)) return [];
    const { record, note: { kind, name, state, handlerError } } = last;
    const service = serviceOf(record);
    const refusal = kind === 'timer' ? `the timer ${name} was refused` : `the response to ${name} was refused`;
    const headline = givenUp ? `${name} was given up, ${whyGivenUp(givenUp)}` : refusal;
    const outcome = state === 'refused' ? `Its handler has refused to go on: ${handlerError}` : 'Its handler has decided what follows.';
    const detail = `${describe(kind, name, record, service)}, has ended. ${outcome}`;
    return { tone: state === 'refused' ? 'bad' : 'warn', headline, detail, service };
  });
}

/**
 * @param {string} kind
 * @param {string} name
 * @param {StoryRecord} record
 * @param {Service | undefined} service
 */
function describe(kind, name, record, service) {
  const owner = shorten(service?.name ?? record.topic, 60);
  return `The ${kind} ${name} of ${owner}, in the stream ${shorten(record.key ?? '', 80)}`;
}

/**
 * @param {Pending} pending
 * @param {Service | undefined} service
 * @param {number} now
 * @returns {Wait}
 */
function waitForEffect({ record, start: { kind, name, key }, due, note }, service, now) {
  const what = describe(kind, name, record, service);
  const commands = effectCommands(service?.live[0], kind, { stream: record.key ?? '', key });
  const since = clockTime(note?.since ?? '');
  switch (note?.state) {
    case 'failing': {
      const again = kind === 'timer' ? 'stays due, and its handler runs again' : 'is sent again';
      return { tone: 'bad', headline: `${name} has failed since ${since}: ${note.error || note.handlerError}`, detail: `${what}, ${again}.`, commands };
    }
    case 'responded':
      return { tone: 'bad', headline: `the handler of ${name} has failed since ${since}: ${note.handlerError}`, detail: `${what}, has its response, and is not sent again.`, commands };
    case 'given-up': {
      const handler = note.handlerError ? `The handler of the failure fails: ${note.handlerError}` : 'It stays pending until an OnFailure handler has decided on it.';
      return { tone: 'bad', headline: `${name} was given up, ${whyGivenUp(note)}`, detail: `${what}, is not sent again. ${handler}` };
    }
    case 'waiting':
      return { tone: 'warn', headline: `${name} waits for a parked input`, detail: `${what}, fires after it.`, commands: [commandOf(service?.live[0], 'parked')] };
  }
  if (kind !== 'timer') return { tone: 'info', headline: `${name} has no response yet`, detail: `${what}, started at ${clockTime(record.time ?? '')}.` };
  const left = Date.parse(due) - now;
  if (left > 0) return { tone: 'plain', headline: `${name} is due in ${duration(Math.max(1000, left))}`, detail: `${what}, fires at ${clockTime(due)}.` };
  return { tone: 'warn', headline: `${name} has been due since ${clockTime(due)}`, detail: `${what}, has not fired yet.` };
}
