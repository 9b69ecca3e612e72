// The end of a story: what its entities are waiting for, and why.

import { positionOf } from './checkpoints.js';
import { commandOf } from './discovery.js';
import { h } from './dom.js';
import { clockTime, hasEffects, pendingOf, whyGivenUp } from './effects.js';
import { count, duration, plural, shorten } from './format.js';
import { link } from './page.js';
import { headerOf } from './record.js';
import { notice, section } from './widgets.js';

/** @import { Service, Survey } from './discovery.js' */
/** @import { Pending } from './effects.js' */
/** @import { Step } from './story.js' */
/** @import { StoryRecord } from './types.js' */
/** @import { Tone } from './widgets.js' */

/** @typedef {{ tone: Tone, headline: string, detail?: string, commands?: string[] }} Wait */

const tones = ['bad', 'warn', 'info', 'plain'];
const maxShown = 20;

/**
 * @param {Step[]} all
 * @param {Survey | undefined} survey has only services whose topics the user may read
 * @param {boolean} isComplete whether the steps are the whole story
 */
export function ending(all, survey, isComplete) {
  const steps = all.filter(({ record }) => record.transaction !== 'aborted' && record.transaction !== 'open');
  const { services = [], forbidden = [], now = Date.now() } = survey ?? {};
  const pending = pendingOf(steps);
  const waits = [
    ...services.flatMap((service) => waitsForService(service, steps, pending, now)),
    ...pending.map((p) => waitForEffect(p, services.find((service) => service.topic === p.record.topic), now)),
  ].sort((a, b) => tones.indexOf(a.tone) - tones.indexOf(b.tone));
  const concernsService = steps.some(({ record, effects }) => effects || services.some((s) => s.topic === record.topic || isInput(s, record)));
  if (waits.length === 0 && !(concernsService && survey && isComplete)) return false;
  return section('Waiting for', h(
    'div', { class: 'stack tight' },
    waits.slice(0, maxShown).map((w) => notice(w.tone, shorten(w.headline, 700), w.detail && h('p', {}, w.detail), w.commands && h('pre', {}, w.commands.join('\n')))),
    waits.length > maxShown && h('p', {}, `And ${count(waits.length - maxShown)} more.`),
    waits.length === 0 && (services.length > 0 ? notice('good', 'Nothing is pending', 'in the services that you may see.') : notice('plain', 'No call or timer is pending', 'in the topics that you may read.')),
    forbidden.length > 0 && h('p', { class: 'muted' }, `A stopped service or a parked event may be missing here, because you may not read ${shorten(forbidden.join(', '), 300)}.`),
    services.length > 0 && h('p', {}, link('services', {}, 'All services')),
  ));
}

/** @param {StoryRecord} record */
function typeOf(record) {
  return headerOf(record, /^ce_type$/);
}

/**
 * @param {Service} service
 * @param {StoryRecord} record
 */
function isInput({ reads }, record) {
  const types = reads.get(record.topic);
  return types !== undefined && !hasEffects(record) && (types.length === 0 || types.includes(typeOf(record)));
}

/**
 * Reports whether an entity's checkpoints have passed an input. Only the entity knows the stream that gets it, so all
 * partitions count.
 * @param {Service} service
 * @param {StoryRecord} record
 */
function isPassed({ checkpoints }, record) {
  const added = checkpoints.filter((c) => c.topic === record.topic && c.type === typeOf(record));
  const relevant = added.length > 0 ? added : checkpoints.filter((c) => !c.topic);
  return relevant.length > 0 && relevant.every((c) => record.offset < (c.offsets.get(record.topic)?.[record.partition] ?? 0));
}

/** @param {Step[]} steps */
function titlesOf(steps) {
  const events = steps.filter((step) => !step.effects);
  return shorten([...new Set((events.length > 0 ? events : steps).map((step) => step.title))].join(', '), 200);
}

/**
 * @param {Service} service
 * @param {Step[]} steps
 * @param {Pending[]} pending
 * @param {number} now
 * @returns {Wait[]}
 */
function waitsForService(service, steps, pending, now) {
  const name = shorten(service.name, 60);
  const positions = new Set([...service.latest, ...service.checkpoints].flatMap((each) => each.parked));
  const parked = steps.filter(({ record }) => positions.has(positionOf(record)));
  /** @type {Wait[]} */
  const waits = parked.length === 0 ? [] : [{
    tone: 'bad', headline: `${name} has parked ${titlesOf(parked)}`, commands: [commandOf(service, 'parked')],
    detail: 'Later events of the stream wait behind it. The command shows the reason, and can replay or drop it.',
  }];
  if (!service.topic) return waits;
  // A decision shows that an input was handled before the next checkpoint does.
  const handled = new Set(steps.filter(({ record }) => record.topic === service.topic).map(({ record }) => headerOf(record, /^ce_causationid$/)));
  handled.delete('');
  const inputs = steps.filter((step) => isInput(service, step.record) && !parked.includes(step) && !handled.has(headerOf(step.record, /^ce_id$/)) && !isPassed(service, step.record));
  const effects = pending.filter((p) => p.record.topic === service.topic && !(Date.parse(p.due) > now));
  const list = [titlesOf(inputs), ...new Set(effects.map(({ start }) => `${start.kind} ${start.name}`))].filter(Boolean).join(', ');
  const isCatchingUp = service.unnamed === 0 && service.live.length > 0 && service.live.every((i) => i.state !== 'ready');
  if (list && (service.isDown || isCatchingUp)) {
    waits.push({ tone: service.isDown ? 'bad' : 'warn', headline: `${name} ${service.isDown ? 'has no instance' : 'is catching up'}`, detail: `It has yet to handle ${list}.` });
  } else if (inputs.length > 0) {
    const lag = service.latest.length > 0 && service.group?.lag;
    waits.push({ tone: 'info', headline: `${name} has yet to handle ${titlesOf(inputs)}`, detail: lag ? `Its lag is ${plural(lag, 'record')}.` : '' });
  }
  return waits;
}

/**
 * @param {Pending} pending
 * @param {Service | undefined} service
 * @param {number} now
 * @returns {Wait}
 */
function waitForEffect({ record, start: { kind, name, key }, due, note }, service, now) {
  const what = `The ${kind} ${name} of ${shorten(service?.name ?? record.topic, 60)}, in the stream ${shorten(record.key ?? '', 80)}`;
  const act = (/** @type {string[]} */ ...words) => commandOf(service, `${kind}s`, ...words, '--stream', record.key ?? '', '--key', key, '--reason', 'TEXT');
  const commands = kind === 'timer' ? [act('move', '--to', '+1h'), act('cancel')] : [act('retry'), act('give-up')];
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
      return { tone: 'warn', headline: `${name} waits for a parked input`, detail: `${what}, fires after it.`, commands: [commandOf(service, 'parked')] };
  }
  if (kind !== 'timer') return { tone: 'info', headline: `${name} has no response yet`, detail: `${what}, started at ${clockTime(record.time ?? '')}.` };
  const left = Date.parse(due) - now;
  if (left > 0) return { tone: 'plain', headline: `${name} is due in ${duration(Math.max(1000, left))}`, detail: `${what}, fires at ${clockTime(due)}.` };
  return { tone: 'warn', headline: `${name} has been due since ${clockTime(due)}`, detail: `${what}, has not fired yet.` };
}
