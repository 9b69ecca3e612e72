// The calls and timers of services, as their records in a stream describe them. Any writer of a topic can imitate
// such a record, so nothing here relies on its shape.

import { localTime, plural, shorten } from './format.js';
import { headerOf } from './record.js';
import { arrayOf, numberOf, objectOf, parseObject, textOf } from './untrusted.js';

/** @import { StoryRecord } from './types.js' */

/**
 * A Change is one thing that a record says about a call or a timer. A note has the op "note", and a state.
 * @typedef {Record<'op' | 'kind' | 'name' | 'key' | 'due' | 'data' | 'state' | 'since' | 'error' | 'handlerError' | 'cause', string>
 *   & { attempts: number, hasResponse: boolean, mayHaveActed: boolean }} Change
 */

/**
 * @typedef {object} Effects
 * @property {Change[]} changes
 * @property {Record<'op' | 'effect' | 'operator' | 'reason', string>} [action] of an operator
 */

/**
 * A Pending is a call or a timer that has not ended.
 * @typedef {object} Pending
 * @property {StoryRecord} record is the first that mentions it
 * @property {Change} start
 * @property {string} due
 * @property {Change} [note]
 */

/** @param {StoryRecord} record */
export function hasEffects(record) {
  return headerOf(record, /^ce_type$/) === 'stela.call.started' && headerOf(record, /^ce_source$/) === '/stela';
}

/**
 * @param {string | null | undefined} value of a record that has effects
 * @returns {Effects}
 */
export function parseEffects(value) {
  const { changes, notes, action } = parseObject(value);
  const { op, effect, operator, reason } = objectOf(action);
  return {
    changes: [...arrayOf(changes).map(objectOf), ...arrayOf(notes).map((note) => ({ ...objectOf(note), op: 'note' }))].map(changeOf).filter((c) => c.key),
    action: op ? { op: textOf(op), effect: textOf(effect).replace(':', ' '), operator: textOf(operator), reason: textOf(reason) } : undefined,
  };
}

/**
 * @param {Record<string, unknown>} c
 * @returns {Change}
 */
function changeOf(c) {
  const [kind = '', ...name] = textOf(c.effect).split(':');
  return {
    op: textOf(c.op), kind: shorten(kind, 10), name: shorten(name.join(':'), 60), key: textOf(c.key), due: textOf(c.due), data: JSON.stringify(c.data) ?? '',
    state: textOf(c.state), since: textOf(c.since), error: textOf(c.error), handlerError: textOf(c.handlerError), cause: textOf(c.cause),
    attempts: numberOf(c.attempts), hasResponse: 'response' in c, mayHaveActed: c.mayHaveActed === true,
  };
}

/**
 * Returns a time to the second, and without its date if that is today.
 * @param {string} time
 */
export function clockTime(time) {
  const today = localTime(new Date().toISOString()).slice(0, 11);
  return shorten(localTime(time).replace(/\.\d+/, '').replace(today, ''), 40);
}

const causes = new Map([
  ['permanent', 'its error is permanent'], ['forgotten', 'its personal data was forgotten'], ['expired', 'it has failed for too long'],
  ['response-lost', 'its response was lost'], ['operator', 'an operator decided so'],
]);

/**
 * Explains a note that says that a call was given up.
 * @param {Change} note
 */
export function whyGivenUp({ cause, error, mayHaveActed }) {
  return `because ${causes.get(cause) ?? cause}${error && ` (${error})`}${mayHaveActed ? '; it may have taken effect' : ''}`;
}

/**
 * @param {Change} c
 * @returns {[what: string, detail: string]}
 */
function describe(c) {
  const isTimer = c.kind === 'timer';
  switch (c.op === 'note' ? c.state : c.op) {
    case 'start': return isTimer ? ['set', `due ${clockTime(c.due)}`] : ['started', shorten(c.data, 240)];
    case 'move': return ['moved', `due ${clockTime(c.due)}`];
    case 'cancel': return ['cancelled', ''];
    case 'end': return [isTimer ? 'fired' : c.kind === 'backfill' ? 'done' : 'ended', ''];
    case 'failing': return ['failed', isTimer ? c.handlerError : `${c.error} (${plural(c.attempts, 'attempt')})`];
    case 'responded': return ['responded', `its handler failed: ${c.handlerError}`];
    case 'given-up': return ['given up', whyGivenUp(c) + (c.handlerError && `; its handler failed: ${c.handlerError}`)];
    case 'refused': return ['refused', `by its handler: ${c.handlerError}`];
    case 'waiting': return ['held', 'behind a parked input'];
    default: return [shorten(c.state || c.op, 20), ''];
  }
}

const actions = new Map([['retry', 'retried'], ['give-up', 'given up'], ['cancel', 'cancelled'], ['move', 'moved']]);

/**
 * Says what a record with effects means.
 * @param {StoryRecord} record
 * @param {Effects} effects
 */
export function inWords(record, { changes, action }) {
  if (action) {
    const due = changes.filter((c) => c.op === 'move').map((c) => `; due ${clockTime(c.due)}`).join('');
    return { title: `${action.effect} ${actions.get(action.op) ?? action.op}`, detail: `by ${action.operator}: ${action.reason}${due}` };
  }
  if (changes.length === 0) return { title: headerOf(record, /^ce_causationid$/).match(/^backfill:.*/)?.[0].replace(':', ' ') ?? 'service record', detail: 'no call or timer changed' };
  const words = changes.map((c) => ({ title: `${c.kind} ${c.name} ${describe(c)[0]}`, detail: describe(c)[1] }));
  const titles = [...Map.groupBy(words, (w) => w.title)].map(([title, all]) => (all.length > 1 ? `${title} ${all.length} times` : title));
  return { title: titles.join(', '), detail: words.map((w) => w.detail).filter(Boolean).join('; ') };
}

/**
 * Returns the calls and timers that have not ended.
 * @param {{ record: StoryRecord, effects?: Effects }[]} steps
 */
export function pendingOf(steps) {
  const streams = Map.groupBy(steps, ({ record }) => JSON.stringify([record.topic, record.key, record.keyBase64]));
  return [...streams.values()].flatMap((stream) => {
    /** @type {Map<string, Pending | undefined>} An ended one stays as undefined. */
    const all = new Map();
    for (const { record, effects } of stream.sort((a, b) => a.record.offset - b.record.offset)) {
      if (endsStream(record)) all.clear();
      for (const change of effects?.changes ?? []) all.set(change.key, apply(all, record, change));
    }
    return [...all.values()].filter((pending) => pending !== undefined);
  });
}

/** @param {StoryRecord} record */
function endsStream(record) {
  return headerOf(record, /^ce_type$/) === 'stela.stream.truncated' && parseObject(record.value).erase === true;
}

/**
 * @param {Map<string, Pending | undefined>} all
 * @param {StoryRecord} record
 * @param {Change} change
 * @returns {Pending | undefined}
 */
function apply(all, record, change) {
  const [before, first] = [all.get(change.key), { record, start: change, due: change.due }];
  switch (change.op) {
    case 'start': return before ?? first;
    case 'move': return before && { ...before, due: change.due, note: undefined };
    case 'cancel': return before?.note?.hasResponse ? before : undefined; // The response still needs its handler.
    case 'end': return undefined;
    case 'note': return before || !all.has(change.key) || change.hasResponse ? { ...(before ?? first), note: change } : undefined;
    default: return before;
  }
}
